//! The flags of the authenticators and of the aggregator's client certificate, with kube-apiserver's names.

use std::path::PathBuf;
use std::time::Duration;

use security::config::{AuthenticationConfig, FrontProxyConfig, TokenWebhookConfig};

use client::input::duration;

const FRONT_PROXY_CA: &str = "requestheader_client_ca_file";
const WEBHOOK: &str = "authentication_token_webhook_config_file";

#[derive(clap::Args)]
pub struct AuthenticationArgs {
    /// An AuthenticationConfiguration with OIDC issuers and the paths that anonymous requests may reach. Changes to the issuers apply
    /// without a restart
    #[arg(long, value_name = "FILE", value_parser = absolute)]
    authentication_config: Option<PathBuf>,
    /// Accept the bootstrap tokens that are stored as Secrets in kube-system [default: true]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    enable_bootstrap_token_auth: Option<bool>,
    /// A kubeconfig that names a webhook, which is asked about bearer tokens that nothing else accepts
    #[arg(long, value_name = "FILE", value_parser = absolute)]
    authentication_token_webhook_config_file: Option<PathBuf>,
    /// The version of the TokenReviews that the webhook gets [default: v1beta1]
    #[arg(long, value_name = "VERSION", value_parser = ["v1", "v1beta1"], requires = WEBHOOK)]
    authentication_token_webhook_version: Option<String>,
    /// How long the webhook's answers are cached [default: 2m]
    #[arg(long, value_name = "DURATION", value_parser = duration::seconds, requires = WEBHOOK)]
    authentication_token_webhook_cache_ttl: Option<u64>,
    /// The CA of an authenticating proxy, whose requests name their user in headers. It must not be the cluster's CA
    #[arg(long, value_name = "FILE", value_parser = absolute, requires = "requestheader_username_headers")]
    requestheader_client_ca_file: Option<PathBuf>,
    /// The common names that the proxy's certificate may have [default: any]
    #[arg(long, value_name = "NAMES", value_delimiter = ',', requires = FRONT_PROXY_CA)]
    requestheader_allowed_names: Vec<String>,
    /// The headers in which the proxy names the user, such as X-Remote-User
    #[arg(long, value_name = "HEADERS", value_delimiter = ',', requires = FRONT_PROXY_CA)]
    requestheader_username_headers: Vec<String>,
    /// The headers with the user's uid, such as X-Remote-Uid
    #[arg(long, value_name = "HEADERS", value_delimiter = ',', requires = FRONT_PROXY_CA)]
    requestheader_uid_headers: Vec<String>,
    /// The headers with the user's groups, such as X-Remote-Group
    #[arg(long, value_name = "HEADERS", value_delimiter = ',', requires = FRONT_PROXY_CA)]
    requestheader_group_headers: Vec<String>,
    /// The prefixes of the headers with the user's extra values, such as X-Remote-Extra-
    #[arg(long, value_name = "PREFIXES", value_delimiter = ',', requires = FRONT_PROXY_CA)]
    requestheader_extra_headers_prefix: Vec<String>,
    /// The client certificate for extension API servers, signed by --requestheader-client-ca-file [default: one that the server makes]
    #[arg(long, value_name = "FILE", value_parser = absolute, requires_all = ["proxy_client_key_file", FRONT_PROXY_CA])]
    proxy_client_cert_file: Option<PathBuf>,
    /// The key of --proxy-client-cert-file
    #[arg(long, value_name = "FILE", value_parser = absolute, requires = "proxy_client_cert_file")]
    proxy_client_key_file: Option<PathBuf>,
}

/// `reckon up` starts its servers in another directory.
pub(super) fn absolute(text: &str) -> std::io::Result<PathBuf> {
    std::path::absolute(text)
}

impl AuthenticationArgs {
    pub fn config(&self) -> AuthenticationConfig {
        let webhook = |kubeconfig| TokenWebhookConfig {
            kubeconfig,
            version: (self.authentication_token_webhook_version.clone())
                .unwrap_or_else(|| "v1beta1".to_owned()),
            cache_ttl: Duration::from_secs(
                self.authentication_token_webhook_cache_ttl.unwrap_or(120),
            ),
        };
        let mut allowed_names = self.requestheader_allowed_names.clone();
        // `--requestheader-allowed-names=` is the common way to write "any".
        allowed_names.retain(|name| !name.is_empty());
        let front_proxy = |ca| FrontProxyConfig {
            ca,
            allowed_names,
            username_headers: self.requestheader_username_headers.clone(),
            uid_headers: self.requestheader_uid_headers.clone(),
            group_headers: self.requestheader_group_headers.clone(),
            extra_prefixes: self.requestheader_extra_headers_prefix.clone(),
        };
        AuthenticationConfig {
            file: self.authentication_config.clone(),
            refuses_bootstrap_tokens: self.enable_bootstrap_token_auth == Some(false),
            token_webhook: (self.authentication_token_webhook_config_file.clone()).map(webhook),
            front_proxy: self.requestheader_client_ca_file.clone().map(front_proxy),
            proxy_client: (self.proxy_client_cert_file.clone())
                .zip(self.proxy_client_key_file.clone()),
        }
    }

    pub fn flags(&self) -> Vec<(&'static str, Option<String>)> {
        let file = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
        let list = |items: &[String]| (!items.is_empty()).then(|| items.join(","));
        #[rustfmt::skip]
        let flags = [
            ("--authentication-config", file(&self.authentication_config)),
            ("--enable-bootstrap-token-auth", self.enable_bootstrap_token_auth.map(|is| is.to_string())),
            ("--authentication-token-webhook-config-file", file(&self.authentication_token_webhook_config_file)),
            ("--authentication-token-webhook-version", self.authentication_token_webhook_version.clone()),
            ("--authentication-token-webhook-cache-ttl", self.authentication_token_webhook_cache_ttl.map(|ttl| ttl.to_string())),
            ("--requestheader-client-ca-file", file(&self.requestheader_client_ca_file)),
            ("--requestheader-allowed-names", list(&self.requestheader_allowed_names)),
            ("--requestheader-username-headers", list(&self.requestheader_username_headers)),
            ("--requestheader-uid-headers", list(&self.requestheader_uid_headers)),
            ("--requestheader-group-headers", list(&self.requestheader_group_headers)),
            ("--requestheader-extra-headers-prefix", list(&self.requestheader_extra_headers_prefix)),
            ("--proxy-client-cert-file", file(&self.proxy_client_cert_file)),
            ("--proxy-client-key-file", file(&self.proxy_client_key_file)),
        ];
        Vec::from_iter(flags.into_iter().filter(|(_, value)| value.is_some()))
    }
}
