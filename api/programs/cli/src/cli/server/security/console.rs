//! The flags with which the web console signs users in.

use std::path::PathBuf;
use std::sync::Arc;

use apiserver::console::Pages;
use bytes::Bytes;
use http::{HeaderMap, Method, Response};
use security::config::SignInConfig;
use url::Url;
use web::{Provider, Site};

use super::authentication::absolute;

#[derive(clap::Args)]
pub struct ConsoleArgs {
    /// The OIDC issuer at which the web console signs users in; --authentication-config must accept its ID tokens
    #[arg(long, value_name = "URL", value_parser = issuer, requires_all = ["console_oidc_client_id", "authentication_config"])]
    console_oidc_issuer: Option<Url>,
    /// The console's client id at that issuer, which must know the redirect URI https://SERVER/console/callback
    #[arg(long, value_name = "ID", requires = "console_oidc_issuer")]
    console_oidc_client_id: Option<String>,
    /// A file with that client's secret, which stays on the server [default: a public client]
    #[arg(long, value_name = "FILE", value_parser = absolute, requires = "console_oidc_issuer")]
    console_oidc_client_secret_file: Option<PathBuf>,
    /// The scopes that the console asks for, separated by spaces [default: openid email profile, and groups if the issuer offers it]
    #[arg(long, value_name = "SCOPES", value_parser = scopes, requires = "console_oidc_issuer")]
    console_oidc_scopes: Option<String>,
}

fn issuer(text: &str) -> Result<Url, String> {
    let url = Url::parse(text).ok().filter(|url| url.scheme() == "https");
    url.ok_or_else(|| "expected an https URL, such as https://id.example.com".to_owned())
}

fn scopes(text: &str) -> Result<String, String> {
    if text.split(' ').any(|scope| scope == "openid") {
        Ok(text.to_owned())
    } else {
        Err("expected scopes that are separated by spaces and include openid".to_owned())
    }
}

#[derive(Debug)]
struct Console(Site);

impl Pages for Console {
    fn respond(&self, method: &Method, path: &str, headers: &HeaderMap) -> Option<Response<Bytes>> {
        self.0.respond(method, path, headers)
    }
}

impl ConsoleArgs {
    pub fn pages(&self) -> Arc<dyn Pages> {
        let provider = self.console_oidc_issuer.clone().map(|issuer| Provider {
            issuer,
            client_id: self.console_oidc_client_id.clone().unwrap_or_default(),
            scopes: self.console_oidc_scopes.clone(),
        });
        Arc::new(Console(Site::of_server(provider.as_ref())))
    }

    pub fn sign_in(&self) -> Option<SignInConfig> {
        Some(SignInConfig {
            issuer: self.console_oidc_issuer.as_ref()?.to_string(),
            client_id: self.console_oidc_client_id.clone()?,
            client_secret_file: self.console_oidc_client_secret_file.clone(),
        })
    }

    pub fn flags(&self) -> Vec<(&'static str, Option<String>)> {
        let issuer = self.console_oidc_issuer.as_ref().map(Url::to_string);
        let secret_file = self.console_oidc_client_secret_file.as_ref();
        let secret_file = secret_file.map(|path| path.display().to_string());
        let mut flags = vec![
            ("--console-oidc-client-secret-file", secret_file),
            ("--console-oidc-issuer", issuer),
            (
                "--console-oidc-client-id",
                self.console_oidc_client_id.clone(),
            ),
            ("--console-oidc-scopes", self.console_oidc_scopes.clone()),
        ];
        flags.retain(|(_, value)| value.is_some());
        flags
    }
}
