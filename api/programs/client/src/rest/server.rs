//! Requests to one server.

use std::future::pending;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use bytes::Bytes;
use eventstore::json::MAX_DEPTH;
use futures::FutureExt;
use http::header::{ACCEPT, CONTENT_TYPE};
use http::{Method, Request, Response};
use http_body_util::{BodyExt, Limited};
use hyper_util::client::legacy::connect::capture_connection;
use kube::Config;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::body::ResponseBody;
use super::error::{RequestError, RequestKind};
use super::identity::Identity;
use super::liveness::Liveness;
use super::order;
use super::transport::{Transport, TransportError};

/// The time allowed until the response headers arrive.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The limit for a buffered response. The largest object is 3 MiB, and a long history is many times that.
const MAX_RESPONSE_BYTES: usize = 256 << 20;
/// On a slow link, a larger request body may keep a probe waiting for so long that a healthy server would look frozen.
const SMALL_BODY_BYTES: usize = 16 << 10;
/// A server whose failure took this long is tried last from then on. A quicker failure costs little to repeat.
const SLOW_FAILURE: Duration = Duration::from_secs(1);

pub const AUDIT_ID: &str = "audit-id";
pub(super) const FROZEN: &str = "it is silent while another server answers";

#[derive(Clone)]
pub struct Server {
    pub name: String,
    pub(super) timeout: Duration,
    pub(super) liveness: Liveness,
    transport: Transport,
    audit_id: Option<Uuid>,
}

impl Server {
    pub(super) fn new(name: &str, config: &Config, identity: &Identity) -> Result<Self> {
        let url = config.cluster_url.to_string();
        let url = url.trim_end_matches('/').to_owned();
        if config.cluster_url.scheme_str() != Some("https") {
            bail!("the server URL {url} in the kubeconfig must use https");
        }

        let transport = Transport::new(config, identity, true)?;
        Ok(Self {
            name: name.to_string(),
            timeout: RESPONSE_TIMEOUT,
            liveness: Liveness::new(transport.clone()),
            transport,
            audit_id: None,
        })
    }

    /// The same server, for a request whose outcome can be looked up by this id if its answer is lost.
    #[must_use]
    pub fn with_audit_id(&self, audit_id: Option<Uuid>) -> Self {
        Self {
            audit_id,
            ..self.clone()
        }
    }

    /// From now on, a request fails if this server is silent while one of `servers` answers.
    pub(super) fn compare_with(&mut self, servers: &[Self]) {
        for other in servers {
            self.liveness.compare_with(&other.liveness);
        }
    }

    pub fn url(&self) -> &str {
        self.transport.url()
    }

    pub(super) async fn bytes(&self, path: &str) -> Result<Bytes, RequestError> {
        let answer = self.send(Method::GET, path).await?;
        self.body(answer).await
    }

    pub async fn get(&self, path: &str) -> Result<Value, RequestError> {
        self.get_as(path, "application/json").await
    }

    pub(super) async fn get_as(&self, path: &str, accept: &str) -> Result<Value, RequestError> {
        let body = self
            .body(
                self.exchange_as(Method::GET, path, accept, Bytes::new())
                    .await?,
            )
            .await?;
        eventstore::json::parse(&body, MAX_DEPTH).map_err(|error| self.invalid_response(error))
    }

    /// Whether a GET succeeds.
    pub async fn is_ok(&self, path: &str) -> bool {
        self.send(Method::GET, path).await.is_ok()
    }

    pub(super) async fn ask<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<T, RequestError> {
        let answer = self.exchange(method, path, body).await?;
        self.decode(&self.body(answer).await?)
    }

    /// Reads a message of Reckon's own API.
    pub async fn read<T: DeserializeOwned>(&self, path: &str) -> Result<T, RequestError> {
        self.decode(&self.bytes(path).await?)
    }

    pub(super) fn decode<T: DeserializeOwned>(&self, json: &[u8]) -> Result<T, RequestError> {
        serde_json::from_slice(json).map_err(|error| self.invalid_response(error))
    }

    /// Returns a 2xx response with its body unread. No timeout applies to the body.
    pub async fn send(
        &self,
        method: Method,
        path: &str,
    ) -> Result<Response<ResponseBody>, RequestError> {
        self.exchange(method, path, Bytes::new()).await
    }

    /// Like `send`, with a request body.
    pub async fn exchange(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Response<ResponseBody>, RequestError> {
        self.exchange_as(method, path, "application/json", body)
            .await
    }

    /// Like `exchange`, with the media types to accept.
    pub(super) async fn exchange_as(
        &self,
        method: Method,
        path: &str,
        accept: &str,
        body: Bytes,
    ) -> Result<Response<ResponseBody>, RequestError> {
        let answer = self.attempt(method, path, accept, body).await;
        let code = answer.as_ref().err().and_then(RequestError::code);
        if matches!(code, Some(403 | 404))
            && (path.starts_with(protocol::routes::PREFIX) || path.starts_with("/at/"))
            && let Some(message) = Box::pin(super::not_reckon::describe(self)).await
        {
            return Err(RequestError::Rejected {
                code: http::StatusCode::NOT_IMPLEMENTED,
                reason: "NotReckon".to_owned(),
                message,
                cause: None,
            });
        }
        answer
    }

    /// One request to the Kubernetes API. A `PATCH` is a JSON patch, and a null body is none.
    pub async fn call(
        &self,
        method: Method,
        path: &str,
        body: &Value,
    ) -> Result<Value, RequestError> {
        let body = if body.is_null() {
            Bytes::new()
        } else {
            body.to_string().into()
        };
        let kind = RequestKind::of(&method);
        let answer = match self.attempt(method, path, "application/json", body).await {
            Ok(response) => self.body(response).await,
            Err(failure) => Err(failure),
        };
        let answer = answer.map_err(|failure| failure.with_outcome(kind))?;
        eventstore::json::parse(&answer, MAX_DEPTH).map_err(|error| self.invalid_response(error))
    }

    async fn attempt(
        &self,
        method: Method,
        path: &str,
        accept: &str,
        body: Bytes,
    ) -> Result<Response<ResponseBody>, RequestError> {
        let head = Request::builder().method(&method).header(ACCEPT, accept);
        let head = match method {
            Method::PATCH => head.header(CONTENT_TYPE, "application/json-patch+json"),
            Method::POST | Method::DELETE => head.header(CONTENT_TYPE, "application/json"),
            _ => head,
        };
        let head = match self.audit_id {
            Some(id) => head.header(AUDIT_ID, id.to_string()),
            None => head,
        };

        let answer = self.response(head, path, body).await?;
        super::warnings::print(answer.headers());
        if answer.status().is_success() {
            return Ok(answer);
        }
        let code = answer.status();
        let body = self.body(answer).await?;
        let status: Value = serde_json::from_slice(&body).unwrap_or_default();
        Err(RequestError::from_status(code, &status, &body))
    }

    /// Waits for the response's headers, whatever its status.
    async fn response(
        &self,
        head: http::request::Builder,
        path: &str,
        body: Bytes,
    ) -> Result<Response<ResponseBody>, RequestError> {
        let is_upload = body.len() > SMALL_BODY_BYTES;
        let mut request = timeout(self.timeout, self.transport.prepare(head, path, body))
            .await
            .map_err(|_| self.unreachable(false, "timed out waiting for the credentials"))?
            .map_err(|error| self.transport_error(error))?;

        // Nothing is sent until the request has a connection whose TLS handshake is complete.
        let connection = capture_connection(&mut request);
        let is_connected = || connection.connection_metadata().is_some();
        let frozen = async {
            self.liveness.clone().until_frozen().boxed().await;
            if is_upload && is_connected() {
                pending::<()>().await;
            }
        };

        let started = Instant::now();
        let failure = tokio::select! {
            biased;
            answer = self.transport.dispatch(request) => match answer {
                Ok(response) => {
                    self.liveness.note_heard();
                    return Ok(response.map(|body| ResponseBody::new(body, self.clone())));
                }
                Err(error) => self.transport_error(error),
            },
            () = frozen => self.unreachable(is_connected(), FROZEN),
            () = sleep(self.timeout) => {
                let waited = format!("timed out after {} s", self.timeout.as_secs());
                self.unreachable(is_connected(), waited)
            }
        };
        if started.elapsed() >= SLOW_FAILURE {
            order::try_last(self.url());
        }
        Err(failure)
    }

    fn transport_error(&self, error: TransportError) -> RequestError {
        match error {
            TransportError::Credentials(why) | TransportError::Connect(why) => {
                self.unreachable(false, why)
            }
            TransportError::Exchange(why) => self.unreachable(true, why),
        }
    }

    async fn body(&self, answer: Response<ResponseBody>) -> Result<Bytes, RequestError> {
        match Limited::new(answer.into_body(), MAX_RESPONSE_BYTES)
            .collect()
            .await
        {
            Ok(body) => Ok(body.to_bytes()),
            Err(error) => Err(match error.downcast::<RequestError>() {
                Ok(failure) => *failure,
                Err(too_large) => self.invalid_response(too_large),
            }),
        }
    }

    /// Limits the time of a whole call to this server, its body included.
    pub async fn within<T>(
        &self,
        limit: Duration,
        call: impl Future<Output = Result<T, RequestError>>,
    ) -> Result<T, RequestError> {
        match tokio::time::timeout(limit, call).await {
            Ok(answer) => answer,
            Err(_) => {
                super::order::try_last(self.url());
                Err(self.unreachable(true, format!("timed out after {} s", limit.as_secs())))
            }
        }
    }

    pub fn unreachable(&self, connected: bool, reason: impl ToString) -> RequestError {
        RequestError::Unreachable {
            server: self.name.clone(),
            url: self.url().to_owned(),
            reason: reason.to_string(),
            connected,
        }
    }

    pub fn invalid_response(&self, reason: impl ToString) -> RequestError {
        RequestError::InvalidResponse {
            server: self.name.clone(),
            reason: reason.to_string(),
        }
    }
}
