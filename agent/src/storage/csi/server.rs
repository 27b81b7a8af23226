//! The calls to a server that CSI needs: the objects behind a volume, service account tokens, and reports.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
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
use crate::{WallClock, rfc3339};

const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const DEFAULT_TOKEN_LIFETIME_S: i64 = 3_600;

#[derive(Debug, Error)]
pub(super) enum ServerError {
    #[error("the server does not support CSI; upgrade it")]
    TooOld,
    #[error("{0}")]
    Failed(String),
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
pub(super) struct Server(OnceLock<(Arc<dyn Dialer>, WallClock)>);

impl Server {
    pub fn connect(&self, dialer: Arc<dyn Dialer>, clock: WallClock) {
        self.0.get_or_init(|| (dialer, clock));
    }

    fn connected(&self) -> Result<&(Arc<dyn Dialer>, WallClock), ServerError> {
        let unconnected = || ServerError::Failed("the agent is not connected".to_owned());
        self.0.get().ok_or_else(unconnected)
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

    /// The JSON that a driver gets for the `tokenRequests` of its CSIDriver. None if it has none.
    pub async fn tokens(&self, pod: &Pod, driver: &Value) -> Result<Option<String>, ServerError> {
        let (dialer, clock) = self.connected()?;
        let mut tokens = Map::new();
        for wanted in items(&driver["spec"]["tokenRequests"]) {
            let (audience, lifetime_s) = (text(&wanted["audience"]), &wanted["expirationSeconds"]);
            let request = TokenRequest {
                namespace: pod.metadata.namespace.clone(),
                pod: pod.metadata.name.clone(),
                uid: pod.metadata.uid.clone(),
                audience: audience.to_owned(),
                expiration_seconds: lifetime_s.as_i64().unwrap_or(DEFAULT_TOKEN_LIFETIME_S),
            };
            let token = answer(dialer.issue_token(request)).await?;
            let expires = clock() + TimeDelta::seconds(token.expiration_seconds);
            let status = json!({"token": token.token, "expirationTimestamp": rfc3339(expires)});
            tokens.insert(audience.to_owned(), status);
        }
        Ok((!tokens.is_empty()).then(|| Value::Object(tokens).to_string()))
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

async fn answer<T>(
    call: impl Future<Output = Result<Option<T>, DialError>>,
) -> Result<T, ServerError> {
    match timeout(CALL_TIMEOUT, call).await {
        Ok(Ok(answer)) => answer.ok_or(ServerError::TooOld),
        Ok(Err(error)) => Err(ServerError::Failed(error.to_string())),
        Err(_) => Err(ServerError::Failed(
            "the server did not answer in time".to_owned(),
        )),
    }
}
