//! The signing keys of one OIDC issuer, found by discovery and fetched again when they are old or a token names an unknown one.

use super::id_token::Key;
use crate::authentication_config::Issuer;
use crate::remote::Remote;
use serde_json::Value;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;
use types::json::{items, text};

/// A key that the issuer has withdrawn works for this long.
const MAX_AGE: Duration = Duration::from_secs(300);
/// The same while the issuer does not answer.
const MAX_AGE_UNREACHABLE: Duration = Duration::from_hours(24);
/// Between two fetches, because anyone can send a token that names an unknown key.
const MIN_INTERVAL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_DOCUMENT_BYTES: usize = 1 << 20;
const MAX_KEYS: usize = 256;
const MAX_REDIRECTS: usize = 10;

pub(super) struct KeySet {
    issuer: Issuer,
    discovery: Remote,
    state: Mutex<State>,
    /// When the last fetch ended. Locked during a fetch.
    attempted: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

#[derive(Clone, Default)]
struct State {
    keys: Arc<[Key]>,
    discovery: Arc<Value>,
    fetched: Option<Instant>,
    /// Of the last fetch.
    error: Option<String>,
}

impl KeySet {
    pub fn new(issuer: &Issuer) -> Result<Self, String> {
        let url = match issuer.discovery_url.as_str() {
            "" => {
                let base = issuer.url.trim_end_matches('/');
                format!("{base}/.well-known/openid-configuration")
            }
            url => url.to_owned(),
        };
        Ok(Self {
            discovery: Remote::from_url(&url, issuer.certificate_authority.as_bytes())?,
            issuer: issuer.clone(),
            state: Mutex::default(),
            attempted: Arc::default(),
        })
    }

    /// Whether `issuer` gets its keys in the same way.
    pub fn is_for(&self, issuer: &Issuer) -> bool {
        self.issuer.url == issuer.url
            && self.issuer.discovery_url == issuer.discovery_url
            && self.issuer.certificate_authority == issuer.certificate_authority
    }

    /// `lacks_key`: the keys that it gave before did not verify a token.
    pub async fn keys(self: &Arc<Self>, lacks_key: bool) -> Result<Arc<[Key]>, String> {
        let state = self.state().clone();
        if !lacks_key && state.is_within(MAX_AGE) {
            return Ok(state.keys);
        }
        if !lacks_key && state.error.is_some() && state.is_within(MAX_AGE_UNREACHABLE) {
            // Requests do not wait for an issuer that is known to be down.
            if self.attempted.try_lock().is_ok() {
                tokio::spawn(self.clone().refresh());
            }
            return Ok(state.keys);
        }
        self.clone().refresh().await;
        let state = self.state().clone();
        if state.is_within(MAX_AGE_UNREACHABLE) {
            Ok(state.keys)
        } else {
            Err(format!(
                "failed to fetch the issuer's keys: {}",
                state.error.unwrap_or_default()
            ))
        }
    }

    /// The discovery document, which is as old as the keys.
    pub async fn discovery(self: &Arc<Self>) -> Result<Arc<Value>, String> {
        self.keys(false).await?;
        Ok(self.state().discovery.clone())
    }

    pub fn certificate_authority(&self) -> &[u8] {
        self.issuer.certificate_authority.as_bytes()
    }

    /// Waits for a fetch that is under way, or starts one if the rate limit allows.
    pub async fn refresh(self: Arc<Self>) {
        let mut attempted = self.attempted.clone().lock_owned().await;
        if attempted.is_some_and(|at| at.elapsed() < MIN_INTERVAL) {
            return;
        }
        // A task, so that a client cannot cancel the fetch by leaving.
        let fetching = tokio::spawn(async move {
            let fetched = self.fetch().await;
            *attempted = Some(Instant::now());
            let mut state = self.state();
            match fetched {
                Ok(new) => {
                    *state = new;
                    state.fetched = *attempted;
                }
                Err(error) => {
                    if state.error.as_ref() != Some(&error) {
                        let issuer = &self.issuer.url;
                        tracing::warn!(issuer, error, "failed to fetch an OIDC issuer's keys");
                    }
                    state.error = Some(error);
                }
            }
        });
        drop(fetching.await);
    }

    async fn fetch(&self) -> Result<State, String> {
        let ca = self.certificate_authority();
        let discovery = document(&self.discovery, ca).await?;
        if discovery["issuer"] != self.issuer.url {
            let named = &discovery["issuer"];
            return Err(format!("the discovery document names the issuer {named}"));
        }
        let remote = Remote::from_url(text(&discovery["jwks_uri"]), ca);
        let set = document(&remote.map_err(|why| format!("jwks_uri: {why}"))?, ca).await?;
        if !set["keys"].is_array() {
            return Err("jwks_uri does not serve a JSON Web Key Set".to_owned());
        }
        let keys = items(&set["keys"]).iter().filter_map(Key::from_jwk);
        Ok(State {
            keys: keys.take(MAX_KEYS).collect(),
            discovery: Arc::new(discovery),
            ..State::default()
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn is_within(&self, age: Duration) -> bool {
        self.fetched.is_some_and(|at| at.elapsed() < age)
    }
}

/// Follows redirects, but not to plain HTTP.
async fn document(remote: &Remote, ca: &[u8]) -> Result<Value, String> {
    let deadline = Instant::now() + TIMEOUT;
    let mut body = remote.get(TIMEOUT, MAX_DOCUMENT_BYTES).await;
    for _ in 0..MAX_REDIRECTS {
        let Some(url) = body
            .as_ref()
            .err()
            .and_then(|error| error.location.as_ref())
        else {
            break;
        };
        let next = Remote::from_url(url, ca).map_err(|why| format!("redirect: {why}"))?;
        body = next
            .get(deadline - Instant::now(), MAX_DOCUMENT_BYTES)
            .await;
    }
    let body = body.map_err(|error| error.message)?;
    serde_json::from_slice(&body).map_err(|error| format!("the answer is not JSON: {error}"))
}
