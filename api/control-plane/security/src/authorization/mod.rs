//! Builds the chain of authorizers from the flags, or from an AuthorizationConfiguration that is reloaded when it changes.

mod file;

use super::reload::Reloaded;
use super::remote::Remote;
use crate::config::AuthorizationConfig;
use apiserver::authorizers::webhook::{ReviewClient, Settings, Webhook};
use apiserver::authorizers::{Authorizer, Authorizers, Chain};
use async_trait::async_trait;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::mem::discriminant;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::AbortHandle;

/// Kubernetes' defaults. The timeout is also the longest that can be configured.
const TIMEOUT: Duration = Duration::from_secs(30);
const AUTHORIZED_TTL: Duration = Duration::from_secs(300);
const UNAUTHORIZED_TTL: Duration = Duration::from_secs(30);
const MAX_ANSWER_BYTES: usize = 1 << 20;

pub(super) fn start(
    config: &AuthorizationConfig,
    background: &mut Vec<AbortHandle>,
) -> Result<Authorizers, String> {
    let Some(path) = &config.file else {
        let chain = Arc::new(from_flags(config)?);
        return Ok(Authorizers::new(Box::new(move || chain.clone())));
    };
    let mut first = None;
    let reloaded = Reloaded::start(path, background, move |content| {
        let chain = file::parse(content)?;
        let built_in = chain
            .0
            .iter()
            .filter(|one| !matches!(one, Authorizer::Webhook(_)));
        let types = Vec::from_iter(built_in.map(discriminant));
        let first = first.get_or_insert_with(|| types.clone());
        if types.len() == first.len() && types.iter().all(|one| first.contains(one)) {
            Ok(chain)
        } else {
            Err("authorizers: only webhooks can be added or removed without a restart".into())
        }
    })?;
    Ok(Authorizers::new(Box::new(move || reloaded.current())))
}

fn from_flags(config: &AuthorizationConfig) -> Result<Chain, String> {
    let mut modes = Vec::from_iter(config.modes.iter().map(String::as_str));
    if modes.is_empty() {
        modes.extend(["Node", "RBAC"]);
        modes.extend(config.webhook_file.as_ref().map(|_| "Webhook"));
    }
    if config.webhook_file.is_some() != modes.contains(&"Webhook") {
        return Err("--authorization-webhook-config-file and Webhook in --authorization-mode need each other".into());
    }
    let mut seen = BTreeSet::new();
    let chain = modes
        .into_iter()
        .map(|mode| match (mode, &config.webhook_file) {
            _ if !seen.insert(mode) => Err(format!("--authorization-mode: {mode} is listed twice")),
            ("Webhook", Some(kubeconfig)) => {
                let settings = Settings {
                    name: "default".into(),
                    version: config.webhook_version.clone().unwrap_or("v1beta1".into()),
                    timeout: TIMEOUT,
                    authorized_ttl: config.authorized_ttl.unwrap_or(AUTHORIZED_TTL),
                    unauthorized_ttl: config.unauthorized_ttl.unwrap_or(UNAUTHORIZED_TTL),
                    denies_on_failure: false,
                    conditions: Vec::new(),
                };
                webhook(settings, kubeconfig)
                    .map_err(|why| format!("--authorization-webhook-config-file: {why}"))
            }
            _ => built_in(mode).map_err(|why| format!("--authorization-mode: {why}")),
        });
    chain.collect::<Result<_, _>>().map(Chain)
}

fn built_in(name: &str) -> Result<Authorizer, String> {
    match name {
        "Node" => Ok(Authorizer::Node),
        "RBAC" => Ok(Authorizer::Rbac),
        "AlwaysAllow" => Ok(Authorizer::AlwaysAllow),
        "AlwaysDeny" => Ok(Authorizer::AlwaysDeny),
        _ => Err(format!(
            "{name:?} is not supported; use Node, RBAC, Webhook, AlwaysAllow or AlwaysDeny"
        )),
    }
}

fn webhook(settings: Settings, kubeconfig: &Path) -> Result<Authorizer, String> {
    let client = Box::new(Client(Remote::from_kubeconfig(kubeconfig)?));
    Ok(Authorizer::Webhook(Box::new(Webhook::new(
        settings, client,
    ))))
}

struct Client(Remote);

#[async_trait]
impl ReviewClient for Client {
    async fn post(&self, review: Bytes) -> Result<Bytes, String> {
        let answer = self
            .0
            .post_with_retries(review, TIMEOUT, MAX_ANSWER_BYTES)
            .await;
        answer.map_err(|error| error.to_string())
    }
}
