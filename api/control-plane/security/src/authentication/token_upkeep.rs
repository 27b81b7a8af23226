//! The leader's work on bootstrap tokens: it deletes expired ones, and signs the ConfigMap `kube-public/cluster-info` with the others.
//!
//! This is not a reconciler, because the Secrets may be encrypted.

use super::bootstrap_token::{BootstrapToken, NAME_PREFIX, NAMESPACE};
use apiserver::control_loop::{ControlLoop, RESYNC_INTERVAL, RunsOn, Schedule, Trigger};
use apiserver::registry::{Plan, Registry};
use apiserver::server_write;
use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use eventstore::{Intent, Key, Time, View};
use jsonwebtoken::{Algorithm, EncodingKey};
use serde_json::json;
use std::time::Duration;
use types::deletion::DeleteOptions;
use types::write::Operation;

const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// In one event.
const MAX_DELETIONS: usize = 100;
const SIGNATURE_PREFIX: &str = "jws-kubeconfig-";

type Writes = Vec<(Key, Operation)>;
type Step = fn(&Registry, &View) -> Writes;

pub(super) struct TokenUpkeep(pub Registry);

#[async_trait]
impl ControlLoop for TokenUpkeep {
    fn schedule(&self) -> Schedule {
        Schedule {
            name: "bootstrap-tokens",
            runs_on: RunsOn::Leader,
            triggers: vec![
                Trigger::Resource("secrets"),
                Trigger::Object(cluster_info()),
            ],
            min_interval: MIN_INTERVAL,
        }
    }

    async fn pass(&mut self, view: View, _: bool) -> Duration {
        let steps: [(&str, Step); 2] = [
            ("delete expired bootstrap tokens", expired),
            ("sign cluster-info", signatures),
        ];
        let registry = &self.0;
        let mut wait = until_next_expiry(registry, &view).unwrap_or(RESYNC_INTERVAL);
        for (what, step) in steps {
            if step(registry, &view).is_empty() {
                continue;
            }
            let mut planner = |view: &View| {
                let writes = step(registry, view).into_iter();
                let writes = writes.map(|(key, operation)| registry.resolve(key, operation));
                let intent = Intent::Reconcile { what: what.into() };
                Ok(Plan::new(intent, writes.collect::<Result<_, _>>()?))
            };
            if let Err(error) = server_write::objects(registry, &mut planner).await {
                tracing::debug!(%error, "failed to {what}; retrying");
                wait = MIN_INTERVAL;
            }
        }
        wait
    }
}

fn cluster_info() -> Key {
    Key::new("configmaps", "kube-public", "cluster-info")
}

fn until_next_expiry(registry: &Registry, view: &View) -> Option<Duration> {
    let tokens = tokens(registry, view).into_iter();
    let first = tokens
        .filter_map(|(_, token)| Time::parse(&token.field("expiration")))
        .min()?;
    let left_ms = first.since_ms(registry.replica().now());
    Some(Duration::from_millis(left_ms.try_into().unwrap_or(0)))
}

/// Secrets that cannot be decrypted are left out.
fn tokens(registry: &Registry, view: &View) -> Vec<(Key, BootstrapToken)> {
    let secrets = view.list("secrets", Some(NAMESPACE));
    let secrets = secrets.filter(|secret| secret.key.name.starts_with(NAME_PREFIX));
    Vec::from_iter(secrets.filter_map(|secret| {
        let token = BootstrapToken::read(registry, secret).ok()??;
        Some((secret.key.clone(), token))
    }))
}

fn expired(registry: &Registry, view: &View) -> Writes {
    let now = registry.replica().now();
    let tokens = tokens(registry, view).into_iter();
    let expired = tokens.filter(|(_, token)| token.has_expired(now));
    let deletions = expired.map(|(key, _)| (key, Operation::Delete(DeleteOptions::default())));
    deletions.take(MAX_DELETIONS).collect()
}

fn signatures(registry: &Registry, view: &View) -> Writes {
    let key = cluster_info();
    let Some(stored) = view.get(&key).map(|object| object.to_value()) else {
        return Vec::new();
    };
    let (Some(content), Some(data)) = (
        stored["data"]["kubeconfig"].as_str(),
        stored["data"].as_object(),
    ) else {
        return Vec::new();
    };
    let mut signed = data.clone();
    signed.retain(|name, _| !name.starts_with(SIGNATURE_PREFIX));
    let now = registry.replica().now();
    for (_, token) in tokens(registry, view) {
        let (id, secret) = (token.field("token-id"), token.field("token-secret"));
        if token.is_valid_for("signing", now)
            && let Ok(signature) = detached_signature(content, &id, &secret)
        {
            signed.insert(format!("{SIGNATURE_PREFIX}{id}"), json!(signature));
        }
    }
    if signed == *data {
        return Vec::new();
    }
    let mut updated = stored.clone();
    updated["data"] = signed.into();
    vec![(key, Operation::Update(updated))]
}

/// A JWS without its payload (RFC 7515, appendix F). Clients compare it as text, so the header must be exactly this.
fn detached_signature(
    content: &str,
    id: &str,
    secret: &str,
) -> jsonwebtoken::errors::Result<String> {
    let header = URL_SAFE_NO_PAD.encode(json!({"alg": "HS256", "kid": id}).to_string());
    let message = format!("{header}.{}", URL_SAFE_NO_PAD.encode(content));
    let key = EncodingKey::from_secret(secret.as_bytes())?;
    let signature = jsonwebtoken::crypto::sign(message.as_bytes(), &key, Algorithm::HS256)?;
    Ok(format!("{header}..{signature}"))
}
