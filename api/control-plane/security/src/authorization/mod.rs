//! Builds the chain of authorizers from a list of modes, or from an AuthorizationConfiguration.

mod file;

use super::remote::Remote;
use apiserver::authorizers::webhook::{ReviewClient, Settings, Webhook};
use apiserver::authorizers::{Authorizer, Chain};
use async_trait::async_trait;
use bytes::Bytes;
use settings::table;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

/// Kubernetes' defaults. The timeout is also the longest that can be configured.
const TIMEOUT: Duration = Duration::from_secs(30);
const AUTHORIZED_TTL: Duration = Duration::from_secs(300);
const UNAUTHORIZED_TTL: Duration = Duration::from_secs(30);
const MAX_ANSWER_BYTES: usize = 1 << 20;

/// An error names the flag and the field.
pub(super) fn chain(settings: &settings::Settings) -> Result<Chain, String> {
    match settings.get(&table::AUTHORIZATION_CONFIG) {
        Some(document) => {
            file::parse(document).map_err(|why| format!("--authorization-config: {why}"))
        }
        None => from_modes(settings),
    }
}

fn from_modes(values: &settings::Settings) -> Result<Chain, String> {
    let (listed, webhook_file) = (
        values.list(&table::AUTHORIZATION_MODE),
        values.path(&table::ACCESS_WEBHOOK_FILE),
    );
    let mut modes = Vec::from_iter(listed.iter().map(String::as_str));
    if modes.is_empty() {
        modes.extend(["Node", "RBAC"]);
        modes.extend(webhook_file.as_ref().map(|_| "Webhook"));
    }
    if webhook_file.is_some() != modes.contains(&"Webhook") {
        return Err("--authorization-webhook-config-file and Webhook in --authorization-mode need each other".into());
    }

    let mut seen = BTreeSet::new();
    let chain = modes.into_iter().map(|mode| match (mode, &webhook_file) {
        _ if !seen.insert(mode) => Err(format!("--authorization-mode: {mode} is listed twice")),
        ("Webhook", Some(kubeconfig)) => {
            let settings = Settings {
                name: "default".into(),
                version: values
                    .text(&table::ACCESS_WEBHOOK_VERSION)
                    .unwrap_or_default(),
                timeout: TIMEOUT,
                authorized_ttl: values.duration(&table::AUTHORIZED_TTL),
                unauthorized_ttl: values.duration(&table::UNAUTHORIZED_TTL),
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
