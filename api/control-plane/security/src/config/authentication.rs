//! The settings of the authenticators, and the aggregator's client certificate.

use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Debug, Default)]
pub struct AuthenticationConfig {
    /// An AuthenticationConfiguration.
    pub file: Option<PathBuf>,
    pub refuses_bootstrap_tokens: bool,
    pub token_webhook: Option<TokenWebhookConfig>,
    pub front_proxy: Option<FrontProxyConfig>,
    /// The certificate and key that extension API servers are shown. Without them the server makes its own.
    pub proxy_client: Option<(PathBuf, PathBuf)>,
}

/// The console's registration at one of the issuers in `AuthenticationConfig::file`.
#[derive(Clone, Debug)]
pub struct SignInConfig {
    pub issuer: String,
    pub client_id: String,
    /// None for a public client.
    pub client_secret_file: Option<PathBuf>,
}

#[derive(Clone, Debug)]
pub struct TokenWebhookConfig {
    pub kubeconfig: PathBuf,
    /// Of the TokenReviews: `v1` or `v1beta1`.
    pub version: String,
    pub cache_ttl: Duration,
}

#[derive(Clone, Debug, Default)]
pub struct FrontProxyConfig {
    pub ca: PathBuf,
    /// Empty for any common name.
    pub allowed_names: Vec<String>,
    pub username_headers: Vec<String>,
    pub uid_headers: Vec<String>,
    pub group_headers: Vec<String>,
    pub extra_prefixes: Vec<String>,
}
