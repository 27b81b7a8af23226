//! Requests to one server.

use std::time::Duration;

use anyhow::{Result, bail};
use bytes::Bytes;
use eventstore::json::MAX_DEPTH;
use http::header::{ACCEPT, CONTENT_TYPE};
use http::{Method, Request, Response};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;

use kube::Config;

use serde::de::DeserializeOwned;
use serde_json::Value;

use super::error::RequestError;
use super::identity::Identity;
use super::transport::{Transport, TransportError};

/// The time allowed until the response headers arrive.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The limit for a buffered response. The largest object is 3 MiB, and a long history is many times that.
const MAX_RESPONSE_BYTES: usize = 256 << 20;

#[derive(Clone)]
pub struct Server {
    pub name: String,
    pub(super) timeout: Duration,
    transport: Transport,
}

impl Server {
    pub(super) fn new(name: &str, config: &Config, identity: &Identity) -> Result<Self> {
        let url = config.cluster_url.to_string();
        let url = url.trim_end_matches('/').to_owned();
        if config.cluster_url.scheme_str() != Some("https") {
            bail!("the server URL {url} in the kubeconfig must use https");
        }
        Ok(Self {
            name: name.to_string(),
            timeout: RESPONSE_TIMEOUT,
            transport: Transport::new(config, identity, true)?,
        })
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
    ) -> Result<Response<Incoming>, RequestError> {
        self.exchange(method, path, Bytes::new()).await
    }

    /// Like `send`, with a request body.
    pub async fn exchange(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Response<Incoming>, RequestError> {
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
    ) -> Result<Response<Incoming>, RequestError> {
        let answer = self.attempt(method, path, accept, body).await;
        if let Err(RequestError::Rejected { code, .. }) = &answer
            && matches!(code.as_u16(), 403 | 404)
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
        let answer = self
            .body(self.attempt(method, path, "application/json", body).await?)
            .await?;
        eventstore::json::parse(&answer, MAX_DEPTH).map_err(|error| self.invalid_response(error))
    }

    async fn attempt(
        &self,
        method: Method,
        path: &str,
        accept: &str,
        body: Bytes,
    ) -> Result<Response<Incoming>, RequestError> {
        let head = Request::builder().method(&method).header(ACCEPT, accept);
        let head = match method {
            Method::PATCH => head.header(CONTENT_TYPE, "application/json-patch+json"),
            Method::POST | Method::DELETE => head.header(CONTENT_TYPE, "application/json"),
            _ => head,
        };
        let answer =
            match tokio::time::timeout(self.timeout, self.transport.send(head, path, body)).await {
                Ok(Ok(answer)) => answer,
                Ok(Err(TransportError::Credentials(why) | TransportError::Connect(why))) => {
                    return Err(self.unreachable(false, why));
                }
                Ok(Err(TransportError::Exchange(why))) => return Err(self.unreachable(true, why)),
                Err(_) => {
                    let waited = format!("timed out after {} s", self.timeout.as_secs());
                    return Err(self.unreachable(true, waited));
                }
            };
        super::warnings::print(answer.headers());
        if answer.status().is_success() {
            return Ok(answer);
        }
        let code = answer.status();
        let body = self.body(answer).await?;
        let status: Value = serde_json::from_slice(&body).unwrap_or_default();
        Err(RequestError::from_status(code, &status, &body))
    }

    async fn body(&self, answer: Response<Incoming>) -> Result<Bytes, RequestError> {
        match Limited::new(answer.into_body(), MAX_RESPONSE_BYTES)
            .collect()
            .await
        {
            Ok(body) => Ok(body.to_bytes()),
            Err(error) => Err(self.invalid_response(error)),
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
            Err(_) => Err(self.unreachable(true, format!("timed out after {} s", limit.as_secs()))),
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
