//! The calls to a server that CSI needs: the objects behind a volume, service account tokens, and reports.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use chrono::TimeDelta;
use serde_json::{Map, Value, json};
use thiserror::Error;
use tokio::time::timeout;
use types::json::{items, text};
use types::pod::Pod;

use crate::proto::storage_request::Kind;
use crate::proto::{CsiSecret, PodVolume, StorageRequest, StorageResponse, TokenRequest};
use crate::session::dial::{DialError, Dialer};
use crate::{Timestamp, WallClock, rfc3339};

const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// A token is renewed after four fifths of its life, and after this at the latest, as in the kubelet.
const MAX_TOKEN_AGE: TimeDelta = TimeDelta::hours(24);
const DEFAULT_TOKEN_LIFETIME_S: i64 = 3_600;

#[derive(Debug, Error)]
pub(super) enum ServerError {
    #[error("the agent is not connected")]
    Unconnected,
    #[error("the server did not answer in time")]
    TimedOut,
    #[error(transparent)]
    Failed(#[from] DialError),
}

/// The objects behind a volume of a pod. One that does not exist is null.
#[derive(Default)]
pub(super) struct Details {
    pub claim: Value,
    pub volume: Value,
    pub driver: Value,
    pub attachment: Value,
    pub attachment_name: String,
    pub is_in_use: bool,
    pub secrets: HashMap<String, CsiSecret>,
}

impl Details {
    /// Empty if the volume's source lacks this field.
    pub fn secret(&self, field: &str) -> Result<HashMap<String, String>, String> {
        match self.secrets.get(field) {
            None => Ok(HashMap::new()),
            Some(secret) if secret.error.is_empty() => Ok(secret.data.clone()),
            Some(secret) => Err(format!("fetching {field} failed: {}", secret.error)),
        }
    }
}

#[derive(Default)]
pub(super) struct Server {
    link: OnceLock<(Arc<dyn Dialer>, WallClock)>,
    /// By pod uid, so that republishing needs no server.
    cache: Mutex<HashMap<String, PodCache>>,
}

#[derive(Default)]
struct PodCache {
    /// By volume name.
    details: HashMap<String, Arc<Details>>,
    /// By audience and lifetime.
    tokens: HashMap<(String, i64), Token>,
}

#[derive(Clone)]
struct Token {
    text: String,
    renew_at: Timestamp,
    expires: Timestamp,
}

impl Server {
    pub fn connect(&self, dialer: Arc<dyn Dialer>, clock: WallClock) {
        self.link.get_or_init(|| (dialer, clock));
    }

    fn connected(&self) -> Result<&(Arc<dyn Dialer>, WallClock), ServerError> {
        self.link.get().ok_or(ServerError::Unconnected)
    }

    pub async fn call(&self, kind: Kind) -> Result<StorageResponse, ServerError> {
        let (dialer, _) = self.connected()?;
        answer(dialer.storage(StorageRequest { kind: Some(kind) })).await
    }

    pub async fn details(&self, pod: &Pod, name: &str) -> Result<Details, String> {
        let response = self.call(Kind::Volume(pod_volume(pod, name))).await;
        let response = response.map_err(|error| error.to_string())?;
        let found = response.volume.unwrap_or_default();
        let parse = |json: &[u8]| match json {
            [] => Ok(Value::Null),
            json => serde_json::from_slice(json).map_err(|error| error.to_string()),
        };
        Ok(Details {
            claim: parse(&found.claim)?,
            volume: parse(&found.persistent_volume)?,
            driver: parse(&found.driver)?,
            attachment: parse(&found.attachment)?,
            attachment_name: found.attachment_name,
            is_in_use: found.is_in_use,
            secrets: found.secrets,
        })
    }

    /// Like `details`, but falls back to the last ones while no server answers.
    pub async fn recent_details(&self, pod: &Pod, name: &str) -> Result<Arc<Details>, String> {
        let fresh = self.details(pod, name).await.map(Arc::new);
        let last = || {
            self.cache()
                .get(&pod.metadata.uid)?
                .details
                .get(name)
                .cloned()
        };
        fresh
            .inspect(|details| self.remember(pod, name, details.clone()))
            .or_else(|error| last().ok_or(error))
    }

    pub fn remember(&self, pod: &Pod, name: &str, details: Arc<Details>) {
        self.cache()
            .entry(pod.metadata.uid.clone())
            .or_default()
            .details
            .insert(name.to_owned(), details);
    }

    pub fn forget(&self, pod_uid: &str) {
        self.cache().remove(pod_uid);
    }

    /// After a driver's refusal, because a token's key may have been retired.
    pub fn renew_tokens(&self, pod: &Pod) {
        for token in self
            .cache()
            .get_mut(&pod.metadata.uid)
            .into_iter()
            .flat_map(|it| it.tokens.values_mut())
        {
            token.renew_at = Timestamp::MIN_UTC;
        }
    }

    /// The JSON that a driver gets for the `tokenRequests` of its CSIDriver. None if it has none.
    pub async fn tokens(&self, pod: &Pod, driver: &Value) -> Result<Option<String>, ServerError> {
        let mut tokens = Map::new();
        for wanted in items(&driver["spec"]["tokenRequests"]) {
            let (audience, lifetime_s) = (
                text(&wanted["audience"]),
                wanted["expirationSeconds"].as_i64(),
            );
            let token = self
                .token(
                    pod,
                    audience,
                    lifetime_s.unwrap_or(DEFAULT_TOKEN_LIFETIME_S),
                )
                .await?;
            let status =
                json!({"token": token.text, "expirationTimestamp": rfc3339(token.expires)});
            tokens.insert(audience.to_owned(), status);
        }
        Ok((!tokens.is_empty()).then(|| Value::Object(tokens).to_string()))
    }

    /// A token that cannot be renewed is used until it expires.
    async fn token(
        &self,
        pod: &Pod,
        audience: &str,
        lifetime_s: i64,
    ) -> Result<Token, ServerError> {
        let (dialer, clock) = self.connected()?;
        let (meta, key) = (&pod.metadata, (audience.to_owned(), lifetime_s));
        let cached = self
            .cache()
            .get(&meta.uid)
            .and_then(|it| it.tokens.get(&key).cloned());
        if let Some(fresh) = cached.clone().filter(|token| clock() < token.renew_at) {
            return Ok(fresh);
        }
        let request = TokenRequest {
            namespace: meta.namespace.clone(),
            pod: meta.name.clone(),
            uid: meta.uid.clone(),
            audience: audience.to_owned(),
            expiration_seconds: lifetime_s,
        };
        let issued = match answer(dialer.issue_token(request)).await {
            Ok(issued) => issued,
            Err(error) => return cached.filter(|token| clock() < token.expires).ok_or(error),
        };
        let life = TimeDelta::seconds(issued.expiration_seconds);
        let token = Token {
            text: issued.token,
            renew_at: clock() + (life * 4 / 5).min(MAX_TOKEN_AGE),
            expires: clock() + life,
        };
        self.cache()
            .entry(meta.uid.clone())
            .or_default()
            .tokens
            .insert(key, token.clone());
        Ok(token)
    }

    fn cache(&self) -> MutexGuard<'_, HashMap<String, PodCache>> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) fn pod_volume(pod: &Pod, name: &str) -> PodVolume {
    PodVolume {
        namespace: pod.metadata.namespace.clone(),
        pod: pod.metadata.name.clone(),
        uid: pod.metadata.uid.clone(),
        volume: name.to_owned(),
    }
}

async fn answer<T>(call: impl Future<Output = Result<T, DialError>>) -> Result<T, ServerError> {
    let answer = timeout(CALL_TIMEOUT, call).await;
    Ok(answer.map_err(|_| ServerError::TimedOut)??)
}
