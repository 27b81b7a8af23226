//! Requests the service account tokens that a pod projects, and replaces them before they expire.
//!
//! A token is replaced after 80 % of its lifetime or a day, when its signing key is retired, or when the cluster's clock is stepped.
//! Until the new one arrives the old one stays. Tokens are kept only in memory and in the volume's tmpfs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::join_all;
use serde_json::Value;
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};
use types::json::text;
use types::pod::{Pod, Volume};

use crate::proto::{Token, TokenKeys, TokenRequest};
use crate::session::dial::Dialer;
use crate::session::jitter::Jitter;

const DEFAULT_LIFETIME_S: i64 = 3_600;
const AGE_MAX: Duration = Duration::from_secs(86_400);
const JITTER_MAX: Duration = Duration::from_secs(30);
const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_LONGEST: Duration = Duration::from_secs(10);
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
const KEY_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Requests of one node in flight.
const CALLS_MAX: usize = 4;

/// What a `serviceAccountToken` source asks for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TokenSource {
    audience: String,
    lifetime_s: i64,
}

impl TokenSource {
    /// Each with the path of its file.
    pub fn of(volume: &Volume) -> impl Iterator<Item = (&str, Self)> {
        let sources = volume.projected.iter().flat_map(|it| &it.sources);
        let tokens = sources.filter_map(|source| source.service_account_token.as_ref());
        tokens.map(|token: &Value| {
            let lifetime_s = token["expirationSeconds"].as_i64();
            let source = Self {
                audience: text(&token["audience"]).to_owned(),
                lifetime_s: lifetime_s.unwrap_or(DEFAULT_LIFETIME_S),
            };
            (text(&token["path"]), source)
        })
    }

    pub fn all(pod: &Pod) -> BTreeSet<Self> {
        let sources = pod.spec.volumes.iter().flat_map(Self::of);
        sources.map(|(_, source)| source).collect()
    }
}

#[derive(Clone, PartialEq, Eq)]
pub enum TokenState {
    Issued(String),
    /// The server is of a release without tokens.
    Unsupported,
    Failed(String),
}

/// A source is absent until its first request has ended.
pub type PodTokens = BTreeMap<TokenSource, TokenState>;

/// A node's way to ask for tokens.
pub struct TokenClient {
    dialer: OnceLock<Arc<dyn Dialer>>,
    calls: Semaphore,
    /// The keys that the cluster accepts, and the last step of its clock.
    keys: watch::Sender<TokenKeys>,
}

impl Default for TokenClient {
    fn default() -> Self {
        Self {
            dialer: OnceLock::new(),
            calls: Semaphore::new(CALLS_MAX),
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
        let mut has_warned = false;
        loop {
            sleep(KEY_CHECK_INTERVAL).await;
            let Some(dialer) = self.dialer.get() else {
                continue;
            };
            match timeout(CALL_TIMEOUT, dialer.token_keys()).await {
                Ok(Ok(Some(keys))) => drop(self.keys.send_replace(keys)),
                Ok(Ok(None)) if !has_warned => {
                    has_warned = true;
                    tracing::warn!(
                        "the server is too old to issue service account tokens; pods get none until it is upgraded"
                    );
                }
                _ => {}
            }
        }
    }

    /// Keeps `tokens` up to date and calls `changed` after each change, until it is dropped.
    pub async fn keep(
        &self,
        pod: &Pod,
        tokens: &watch::Sender<PodTokens>,
        changed: &(dyn Fn() + Sync),
    ) {
        let sources = TokenSource::all(pod).into_iter();
        join_all(sources.map(|source| self.keep_one(pod, source, tokens, changed))).await;
    }

    async fn keep_one(
        &self,
        pod: &Pod,
        source: TokenSource,
        tokens: &watch::Sender<PodTokens>,
        changed: &(dyn Fn() + Sync),
    ) {
        let set = |state: TokenState| {
            let is_modified = tokens.send_if_modified(|tokens| {
                let held = tokens.get(&source);
                let is_issued = |state: &TokenState| matches!(state, TokenState::Issued(_));
                if held
                    .is_some_and(|held| *held == state || (is_issued(held) && !is_issued(&state)))
                {
                    return false;
                }
                tokens.insert(source.clone(), state);
                true
            });
            if is_modified {
                changed();
            }
        };
        let (mut jitter, mut retry) = (Jitter::of(0, &pod.metadata.uid), RETRY_FIRST);
        loop {
            match self.request(pod, &source).await {
                Ok(Some(token)) => {
                    set(TokenState::Issued(token.token.clone()));
                    let lifetime = Duration::from_secs(token.expiration_seconds.unsigned_abs());
                    let age = (lifetime / 5 * 4).min(AGE_MAX);
                    let age = age.saturating_sub(jitter.spread(JITTER_MAX));
                    let _ = timeout(age.max(RETRY_LONGEST), self.outdated(&token)).await;
                    retry = RETRY_FIRST;
                    continue;
                }
                Ok(None) => set(TokenState::Unsupported),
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
            retry = (retry * 2).min(RETRY_LONGEST);
        }
    }

    async fn request(&self, pod: &Pod, source: &TokenSource) -> Result<Option<Token>, String> {
        let dialer = self.dialer.get().ok_or("the agent is not connected")?;
        let request = TokenRequest {
            namespace: pod.metadata.namespace.clone(),
            pod: pod.metadata.name.clone(),
            uid: pod.metadata.uid.clone(),
            audience: source.audience.clone(),
            expiration_seconds: source.lifetime_s,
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
