//! Builds the authenticators of bootstrap tokens, OIDC and the token webhook, and the rules for anonymous requests and a front proxy.

mod bootstrap_token;
mod id_token;
mod key_set;
pub(crate) mod oidc;
pub mod sign_in;
mod token_upkeep;
pub(crate) mod token_webhook;

use crate::config::{FrontProxyConfig, SecurityConfig};
use apiserver::Security;
use apiserver::authentication_settings::{AuthenticationSettings, FrontProxyHeaders};
use apiserver::registry::Registry;
use bootstrap_token::BootstrapTokens;
use http::HeaderName;
use oidc::Oidc;
use std::sync::Arc;
use token_webhook::TokenWebhook;
use tokio::task::AbortHandle;

/// Appends to `security.tokens`, which must have the authenticator of service accounts already.
pub(super) fn start(
    config: &SecurityConfig,
    registry: &Registry,
    security: &mut Security,
    background: &mut Vec<AbortHandle>,
) -> Result<(), String> {
    let own = &config.authentication;
    let accounts = &config.service_accounts;
    let mut settings = AuthenticationSettings::default();
    if !own.refuses_bootstrap_tokens {
        let tokens = BootstrapTokens(registry.clone());
        security.tokens.push(Arc::new(tokens));
        let upkeep = token_upkeep::TokenUpkeep(registry.clone());
        background.push(apiserver::control_loop::spawn(registry.replica(), upkeep));
    }
    if let Some(path) = &own.file {
        let oidc = Oidc::start(path, accounts.issuers.clone(), background)?;
        if let Some(anonymous) = oidc.anonymous() {
            settings.refuses_anonymous = !anonymous.enabled;
            let conditions = anonymous.conditions.into_iter();
            settings.anonymous_paths = conditions.map(|condition| condition.path).collect();
        }
        security.tokens.push(Arc::new(oidc));
    }
    if let Some(webhook) = &own.token_webhook {
        let webhook = TokenWebhook::new(webhook, accounts.audiences())?;
        security.tokens.push(Arc::new(webhook));
    }
    if let Some(front_proxy) = &own.front_proxy {
        settings.front_proxy = headers(front_proxy)?;
    }
    security.authentication = Arc::new(settings);
    Ok(())
}

fn headers(config: &FrontProxyConfig) -> Result<FrontProxyHeaders, String> {
    let names = |flag: &str, names: &[String]| {
        let parsed = names.iter().map(|name| {
            HeaderName::try_from(name)
                .map_err(|_| format!("--requestheader-{flag}: {name:?} is not a header name"))
        });
        parsed.collect::<Result<Vec<_>, _>>()
    };
    Ok(FrontProxyHeaders {
        allowed_names: config.allowed_names.clone(),
        username: names("username-headers", &config.username_headers)?,
        uid: names("uid-headers", &config.uid_headers)?,
        group: names("group-headers", &config.group_headers)?,
        extra_prefixes: names("extra-headers-prefix", &config.extra_prefixes)?,
    })
}
