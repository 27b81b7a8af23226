//! Asks a webhook about a bearer token with a TokenReview, and caches its answers. A failure is not cached.

use crate::remote::Remote;
use apiserver::authorizers::webhook::ReviewClient;
use apiserver::filters::bearer::{Authenticated, TokenAuthenticator, TokenError};
use async_trait::async_trait;
use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;
use settings::{Settings, table};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;
use types::access::User;
use types::json::or_default;

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_ANSWER_BYTES: usize = 1 << 20;
const MAX_CACHED: usize = 8_192;

type Answer = Option<Authenticated>;
/// By the digest of the review, so that no token is kept. Each answer has the time when it expires.
type Cache = BTreeMap<Vec<u8>, (Instant, Answer)>;

pub(crate) struct TokenWebhook {
    client: Box<dyn ReviewClient>,
    api_version: String,
    api_audiences: Vec<String>,
    cache_ttl: Duration,
    cache: Mutex<Cache>,
}

#[derive(Deserialize)]
struct Review {
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    authenticated: bool,
    #[serde(deserialize_with = "or_default")]
    user: UserInfo,
    #[serde(deserialize_with = "or_default")]
    audiences: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct UserInfo {
    username: String,
    #[serde(deserialize_with = "or_default")]
    uid: String,
    #[serde(deserialize_with = "or_default")]
    groups: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    extra: BTreeMap<String, Vec<String>>,
}

impl TokenWebhook {
    /// None if the settings name no webhook.
    pub fn of(settings: &Settings, api_audiences: Vec<String>) -> Result<Option<Self>, String> {
        let Some(kubeconfig) = settings.path(&table::TOKEN_WEBHOOK_FILE) else {
            return Ok(None);
        };
        let version = settings
            .text(&table::TOKEN_WEBHOOK_VERSION)
            .unwrap_or_default();
        Ok(Some(Self {
            client: Box::new(Client(Remote::from_kubeconfig(&kubeconfig)?)),
            api_version: format!("authentication.k8s.io/{version}"),
            api_audiences,
            cache_ttl: settings.duration(&table::TOKEN_WEBHOOK_TTL),
            cache: Mutex::default(),
        }))
    }

    /// Asks another cluster, which checks the token against its own audiences.
    pub fn of_cluster(client: Box<dyn ReviewClient>, cache_ttl: Duration) -> Self {
        Self {
            client,
            api_version: "authentication.k8s.io/v1".to_owned(),
            api_audiences: Vec::new(),
            cache_ttl,
            cache: Mutex::default(),
        }
    }

    async fn ask(&self, review: Bytes, audiences: &[String]) -> Result<Answer, String> {
        let answer = self.client.post(review).await?;
        let Review { status } =
            serde_json::from_slice(&answer).map_err(|_| "its answer is not a TokenReview")?;
        // A webhook that names no audiences vouches for the API server's own.
        let mut valid_for = if status.audiences.is_empty() {
            self.api_audiences.clone()
        } else {
            status.audiences
        };
        valid_for.retain(|audience| audiences.contains(audience));
        if !status.authenticated || (valid_for.is_empty() && !audiences.is_empty()) {
            return Ok(None);
        }
        if status.user.username.is_empty() {
            return Err("its answer has no username".to_owned());
        }
        Ok(Some(Authenticated {
            user: User {
                name: status.user.username,
                uid: status.user.uid,
                groups: status.user.groups,
                extra: status.user.extra,
                impersonator: None,
            },
            audiences: valid_for,
        }))
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// In a full cache, refusals give way to users, so that a flood of invalid tokens evicts no valid one.
    fn remember(&self, key: Vec<u8>, expires: Instant, answer: &Answer) {
        let mut cache = self.cache();
        if cache.len() >= MAX_CACHED {
            let now = Instant::now();
            cache.retain(|_, (expires, answer)| *expires > now && answer.is_some());
        }
        if cache.len() >= MAX_CACHED {
            if answer.is_none() {
                return;
            }
            cache.pop_first();
        }
        cache.insert(key, (expires, answer.clone()));
    }
}

#[async_trait]
impl TokenAuthenticator for TokenWebhook {
    async fn authenticate(&self, token: &str, audiences: &[String]) -> Result<Answer, TokenError> {
        let audiences = if audiences.is_empty() {
            &self.api_audiences
        } else {
            audiences
        };
        let review = json!({
            "kind": "TokenReview", "apiVersion": self.api_version, "metadata": {},
            "spec": {"token": token, "audiences": audiences},
        });
        let review = Bytes::from(review.to_string());
        let (key, now) = (digest(&SHA256, &review).as_ref().to_vec(), Instant::now());
        if let Some((expires, answer)) = self.cache().get(&key)
            && *expires > now
        {
            return Ok(answer.clone());
        }
        let answer = self.ask(review, audiences).await;
        let answer = answer.map_err(|why| format!("the token webhook failed: {why}"))?;
        if let Some(expires) = now.checked_add(self.cache_ttl) {
            self.remember(key, expires, &answer);
        }
        Ok(answer)
    }
}

struct Client(Remote);

#[async_trait]
impl ReviewClient for Client {
    async fn post(&self, review: Bytes) -> Result<Bytes, String> {
        let answer = self
            .0
            .post_with_retries(review, TIMEOUT, MAX_ANSWER_BYTES)
            .await;
        // No error quotes the answer, which may repeat the token.
        answer.map_err(|error| match error.status {
            Some(status) => format!("it answered {status}"),
            None => error.message,
        })
    }
}
