//! The flags that choose the authorizers.

use client::input::duration;
use security::config::AuthorizationConfig;
use std::path::PathBuf;
use std::time::Duration;

#[derive(clap::Args)]
pub struct AuthorizationArgs {
    /// An AuthorizationConfiguration with the authorizers in order; reloaded when it changes
    #[arg(long, value_name = "FILE", value_parser = absolute, conflicts_with_all = ["authorization_mode", "authorization_webhook_config_file"])]
    authorization_config: Option<PathBuf>,
    /// The authorizers in order: Node, RBAC, Webhook, AlwaysAllow, AlwaysDeny [default: Node,RBAC, and Webhook if it is configured]
    #[arg(long, value_name = "MODES", value_delimiter = ',')]
    authorization_mode: Vec<String>,
    /// A kubeconfig that names an authorization webhook
    #[arg(long, value_name = "FILE", value_parser = absolute)]
    authorization_webhook_config_file: Option<PathBuf>,
    /// The version of SubjectAccessReview that the webhook is sent [default: v1beta1]
    #[arg(long, value_name = "VERSION", value_parser = ["v1", "v1beta1"], requires = "authorization_webhook_config_file")]
    authorization_webhook_version: Option<String>,
    /// How long the webhook's allows are cached [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = duration::seconds, requires = "authorization_webhook_config_file")]
    authorization_webhook_cache_authorized_ttl: Option<u64>,
    /// How long the webhook's other answers are cached [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = duration::seconds, requires = "authorization_webhook_config_file")]
    authorization_webhook_cache_unauthorized_ttl: Option<u64>,
}

/// The servers of `reckon up` may run in another directory.
fn absolute(path: &str) -> std::io::Result<PathBuf> {
    std::path::absolute(path)
}

impl AuthorizationArgs {
    pub fn config(&self) -> AuthorizationConfig {
        AuthorizationConfig {
            file: self.authorization_config.clone(),
            modes: self.authorization_mode.clone(),
            webhook_file: self.authorization_webhook_config_file.clone(),
            webhook_version: self.authorization_webhook_version.clone(),
            authorized_ttl: (self.authorization_webhook_cache_authorized_ttl)
                .map(Duration::from_secs),
            unauthorized_ttl: (self.authorization_webhook_cache_unauthorized_ttl)
                .map(Duration::from_secs),
        }
    }

    pub fn flags(&self) -> Vec<(&'static str, Option<String>)> {
        let config = self.config();
        let path = |path: Option<PathBuf>| path.map(|path| path.display().to_string());
        let seconds = |ttl: Option<Duration>| ttl.map(|ttl| format!("{}s", ttl.as_secs()));
        let modes = (!config.modes.is_empty()).then(|| config.modes.join(","));
        let flags = [
            ("--authorization-config", path(config.file)),
            ("--authorization-mode", modes),
            (
                "--authorization-webhook-config-file",
                path(config.webhook_file),
            ),
            ("--authorization-webhook-version", config.webhook_version),
            (
                "--authorization-webhook-cache-authorized-ttl",
                seconds(config.authorized_ttl),
            ),
            (
                "--authorization-webhook-cache-unauthorized-ttl",
                seconds(config.unauthorized_ttl),
            ),
        ];
        (flags.into_iter().filter(|(_, value)| value.is_some())).collect()
    }
}
