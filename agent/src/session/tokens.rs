//! Requests the service account tokens that a pod projects, and replaces them before they expire.
//!
//! A token is replaced after 80 % of its lifetime or a day, when its signing key is retired, or when the cluster's clock is stepped.
//! Until the new one arrives the old one stays. Tokens are kept only in memory and in the volume's tmpfs.
//! `certificates` keeps a pod's certificates and trust bundles in the same way.

mod certificates;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use futures::future::join_all;
use serde_json::Value;
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};
use types::certificates::PATH_FIELDS;
use types::json::text;
use types::pod::{Pod, ProjectedSource};

use crate::proto::{Token, TokenKeys, TokenRequest};
use crate::session::dial::Dialer;
use crate::session::jitter::Jitter;

const DEFAULT_LIFETIME_S: i64 = 3_600;
const AGE_MAX: Duration = Duration::from_hours(24);
const JITTER_MAX: Duration = Duration::from_secs(30);
const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_LONGEST: Duration = Duration::from_secs(10);
const RETRY_BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(RETRY_FIRST)
    .with_max_delay(RETRY_LONGEST)
    .without_max_times();
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
const KEY_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Requests of one node in flight.
const CALLS_MAX: usize = 4;

/// A projected file whose content comes from a server.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TokenSource {
    /// The audience, and the lifetime in seconds.
    Account(String, i64),
    /// A file of a `podCertificate` or a `clusterTrustBundle`.
    Pem { volume: String, path: String },
}

impl TokenSource {
    /// Each with the path of its file.
    pub fn of<'a>(
        volume: &'a str,
        source: &'a ProjectedSource,
    ) -> impl Iterator<Item = (&'a str, Self)> {
        let token = source.service_account_token.iter().map(|it| {
            (
                text(&it["path"]),
                Self::Account(
                    text(&it["audience"]).to_owned(),
                    it["expirationSeconds"]
                        .as_i64()
                        .unwrap_or(DEFAULT_LIFETIME_S),
                ),
            )
        });
        let paths = source
            .pod_certificate
            .iter()
            .flat_map(|it| PATH_FIELDS.map(|field| &it[field]))
            .chain(source.cluster_trust_bundle.iter().map(|it| &it["path"]));
        token.chain(
            paths
                .filter_map(Value::as_str)
                .map(move |path| (path, Self::pem(volume, path))),
        )
    }

    fn pem(volume: &str, path: &str) -> Self {
        Self::Pem {
            volume: volume.to_owned(),
            path: path.to_owned(),
        }
    }

    pub fn all(pod: &Pod) -> BTreeSet<Self> {
        let sources = pod.spec.volumes.iter().flat_map(|volume| {
            let parts = volume.projections();
            parts.flat_map(move |part| Self::of(&volume.name, part))
        });
        sources.map(|(_, source)| source).collect()
    }
}

#[derive(Clone, PartialEq, Eq)]
pub enum TokenState {
    Issued(String),
    Failed(String),
}

/// A source is absent until its first request has ended.
pub type PodTokens = BTreeMap<TokenSource, TokenState>;

/// Sets the states of several files at once. A failure does not replace what was issued.
type Publish<'a> = &'a (dyn Fn(Vec<(TokenSource, TokenState)>) + Sync);

/// Records a warning about the pod, with this reason and message.
type Warn<'a> = &'a (dyn Fn(&str, String) + Sync);

/// A node's way to ask for tokens.
pub struct TokenClient {
    dialer: OnceLock<Arc<dyn Dialer>>,
    calls: Semaphore,
    /// One private key is generated at a time.
    key_generation: Semaphore,
    /// The keys that the cluster accepts, and the last step of its clock.
    keys: watch::Sender<TokenKeys>,
}

impl Default for TokenClient {
    fn default() -> Self {
        Self {
            dialer: OnceLock::new(),
            calls: Semaphore::new(CALLS_MAX),
            key_generation: Semaphore::new(1),
            keys: watch::Sender::default(),
        }
    }
}

impl TokenClient {
    /// Only the first call has an effect.
    pub fn connect(&self, dialer: Arc<dyn Dialer>) {
        self.dialer.get_or_init(|| dialer);
    }

    /// Never returns.
    pub async fn follow_keys(&self) {
        loop {
            sleep(KEY_CHECK_INTERVAL).await;
            let Some(dialer) = self.dialer.get() else {
                continue;
            };
            if let Ok(Ok(keys)) = timeout(CALL_TIMEOUT, dialer.token_keys()).await {
                self.keys.send_replace(keys);
            }
        }
    }

    /// Keeps `tokens` up to date and calls `changed` after each change, until it is dropped.
    pub async fn keep(
        &self,
        pod: &Pod,
        tokens: &watch::Sender<PodTokens>,
        changed: &(dyn Fn() + Sync),
        warn: Warn<'_>,
    ) {
        let publish = |states: Vec<(TokenSource, TokenState)>| {
            let is_issued = |state: &TokenState| matches!(state, TokenState::Issued(_));
            let is_modified = tokens.send_if_modified(|tokens| {
                let mut states = states;
                states.retain(|(source, new)| {
                    tokens
                        .get(source)
                        .is_none_or(|held| held != new && (is_issued(new) || !is_issued(held)))
                });
                let is_modified = !states.is_empty();
                tokens.extend(states);
                is_modified
            });
            if is_modified {
                changed();
            }
        };
        let accounts = join_all(
            TokenSource::all(pod)
                .into_iter()
                .map(|source| self.keep_token(pod, source, &publish)),
        );
        tokio::join!(
            accounts,
            self.keep_trust_bundles(pod, &publish),
            self.keep_certificates(pod, &publish, warn)
        );
    }

    async fn keep_token(&self, pod: &Pod, source: TokenSource, publish: Publish<'_>) {
        let TokenSource::Account(audience, lifetime_s) = &source else {
            return;
        };
        let set = |state| publish(vec![(source.clone(), state)]);
        let mut jitter = Jitter::of(0, &pod.metadata.uid);
        let mut backoff = RETRY_BACKOFF.build();
        loop {
            let retry = backoff.next().expect("the back-off is endless");
            match self.request(pod, audience, *lifetime_s).await {
                Ok(token) => {
                    set(TokenState::Issued(token.token.clone()));
                    let lifetime = Duration::from_secs(token.expiration_seconds.unsigned_abs());
                    let age = (lifetime / 5 * 4).min(AGE_MAX);
                    let age = age.saturating_sub(jitter.spread(JITTER_MAX));
                    let _ = timeout(age.max(RETRY_LONGEST), self.outdated(&token)).await;
                    backoff = RETRY_BACKOFF.build();
                    continue;
                }
                Err(error) => {
                    if retry == RETRY_FIRST {
                        tracing::warn!(
                            pod = pod.path(),
                            error,
                            "failed to request a service account token; retrying"
                        );
                    }
                    set(TokenState::Failed(error));
                }
            }
            sleep(jitter.spread(retry)).await;
        }
    }

    async fn request(&self, pod: &Pod, audience: &str, lifetime_s: i64) -> Result<Token, String> {
        let dialer = self.dialer.get().ok_or("the agent is not connected")?;
        let request = TokenRequest {
            namespace: pod.metadata.namespace.clone(),
            pod: pod.metadata.name.clone(),
            uid: pod.metadata.uid.clone(),
            audience: audience.to_owned(),
            expiration_seconds: lifetime_s,
        };
        let _turn = self.calls.acquire().await;
        let answer = timeout(CALL_TIMEOUT, dialer.issue_token(request)).await;
        let answer = answer.map_err(|_| "the server did not answer in time")?;
        answer.map_err(|error| error.to_string())
    }

    /// Resolves when a later list of keys lacks the token's, or reports a later step of the clock.
    async fn outdated(&self, token: &Token) {
        let is_valid = |keys: &TokenKeys| {
            keys.ids.contains(&token.key_id) && keys.clock_step <= token.clock_step
        };
        let mut keys = self.keys.subscribe();
        while keys.changed().await.is_ok() && is_valid(&keys.borrow()) {}
    }
}

#[cfg(test)]
mod tests;
