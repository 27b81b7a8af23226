//! Gives a server the web console's pages.

use std::sync::Arc;

use apiserver::console::Pages;
use bytes::Bytes;
use http::{HeaderMap, Method, Response};
use security::config::SignInConfig;
use web::{Provider, Site};

#[derive(Debug)]
struct Console(Site);

impl Pages for Console {
    fn respond(&self, method: &Method, path: &str, headers: &HeaderMap) -> Option<Response<Bytes>> {
        self.0.respond(method, path, headers)
    }
}

pub fn pages(sign_in: Option<&SignInConfig>) -> Arc<dyn Pages> {
    let provider = sign_in.map(|it| Provider {
        issuer: it.issuer.clone(),
        client_id: it.client_id.clone(),
        scopes: it.scopes.clone(),
    });
    Arc::new(Console(Site::of_server(provider.as_ref())))
}
