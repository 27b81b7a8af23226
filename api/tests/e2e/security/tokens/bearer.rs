//! A client without a certificate, whose requests share one HTTP/2 connection.

use std::sync::Arc;
use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{Client, connect::HttpConnector};
use hyper_util::rt::TokioExecutor;
use rustls_pki_types::{CertificateDer, pem::PemObject};
use serde_json::Value;
use tokio::runtime::Runtime;

use crate::harness::cluster::Cluster;

pub struct Bearer {
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    runtime: Runtime,
    url: String,
}

impl Bearer {
    pub fn new(cluster: &Cluster, server: u16) -> Self {
        let config = std::fs::read_to_string(cluster.kubeconfig()).unwrap();
        let config: Value = encoding::yaml::file::value(config.as_bytes()).unwrap();
        let authority = &config["clusters"][0]["cluster"]["certificate-authority-data"];
        let authority = STANDARD.decode(authority.as_str().unwrap()).unwrap();
        let authority = CertificateDer::from_pem_slice(&authority).unwrap();
        let mut roots = rustls::RootCertStore::empty();
        roots.add(authority).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let tls = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let connector = HttpsConnectorBuilder::new().with_tls_config(tls);
        let connector = connector.https_only().enable_http2().build();
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        Self {
            client: Client::builder(TokioExecutor::new())
                .http2_only(true)
                .build(connector),
            runtime: runtime.enable_all().build().unwrap(),
            url: format!("https://127.0.0.1:{}", cluster.port + server - 1),
        }
    }

    /// A POST if there is a body, and anonymous if the token is empty. None if no response begins in time.
    pub fn send(
        &self,
        token: &str,
        path: &str,
        body: Option<Value>,
        limit_s: u64,
    ) -> Option<Response<Incoming>> {
        let mut request = Request::builder()
            .method(if body.is_some() { "POST" } else { "GET" })
            .uri(format!("{}{path}", self.url))
            .header("content-type", "application/json");
        if !token.is_empty() {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        let body = Full::from(body.map_or_default(|body| body.to_string()));
        let answer = self.client.request(request.body(body).unwrap());
        let answer = async { tokio::time::timeout(Duration::from_secs(limit_s), answer).await };
        self.runtime.block_on(answer).ok().map(Result::unwrap)
    }

    pub fn code(&self, token: &str, path: &str, body: Option<Value>) -> u16 {
        self.send(token, path, body, 30).unwrap().status().as_u16()
    }
}
