//! Requests to one server.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use eventstore::json::MAX_DEPTH;
use http::header::{ACCEPT, CONTENT_TYPE, USER_AGENT};
use http::{Method, Request, Response};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy;
use hyper_util::rt::TokioExecutor;
use kube::Config;
use outbound::proxy::{self, Connector};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::error::RequestError;
use super::identity::Identity;

/// The time allowed until the response headers arrive.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The limit for a buffered response. The largest object is 3 MiB, and a long history is many times that.
const MAX_RESPONSE_BYTES: usize = 256 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone)]
pub struct Server {
    pub name: String,
    url: String,
    pub(super) timeout: Duration,
    identity: Identity,
    http: legacy::Client<HttpsConnector<Connector>, Full<Bytes>>,
}

impl Server {
    pub(super) fn new(name: &str, config: &Config, identity: &Identity) -> Result<Self> {
        let url = config.cluster_url.to_string();
        let url = url.trim_end_matches('/').to_owned();
        if config.cluster_url.scheme_str() != Some("https") {
            bail!("the server URL {url} in the kubeconfig must use https");
        }
        let proxy_url = config.proxy_url.as_ref().map(ToString::to_string);
        let tcp = proxy::connector(
            &config.cluster_url,
            proxy_url.as_deref(),
            Some(CONNECT_TIMEOUT),
        )
        .context("proxy-url in the kubeconfig must start with http:// or socks5://")?;
        let builder = HttpsConnectorBuilder::new()
            .with_tls_config(identity.tls.clone())
            .https_only();
        let builder = match &config.tls_server_name {
            Some(name) => {
                builder.with_server_name_resolver(hyper_rustls::FixedServerNameResolver::new(
                    rustls_pki_types::ServerName::try_from(name.clone())
                        .context("invalid tls-server-name in the kubeconfig")?,
                ))
            }
            None => builder,
        };
        let http = legacy::Client::builder(TokioExecutor::new())
            .build(builder.enable_all_versions().wrap_connector(tcp));
        Ok(Self {
            name: name.to_string(),
            timeout: RESPONSE_TIMEOUT,
            url,
            identity: identity.clone(),
            http,
        })
    }

    pub fn url(&self) -> &str {
        &self.url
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
        let mut request = Request::builder()
            .method(&method)
            .uri(format!("{}{path}", self.url))
            .header(USER_AGENT, concat!("reckon/", env!("CARGO_PKG_VERSION")))
            .header(ACCEPT, accept);
        if method == Method::POST {
            request = request.header(CONTENT_TYPE, "application/json");
        }
        let identity = self.identity.headers().await;
        let identity = identity.map_err(|error| self.unreachable(false, error))?;
        for (name, value) in &identity {
            request = request.header(name, value);
        }
        let request = request
            .body(Full::new(body))
            .map_err(|error| self.unreachable(false, error))?;
        let answer = match tokio::time::timeout(self.timeout, self.http.request(request)).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(error)) => {
                return Err(self.unreachable(!error.is_connect(), RootCause(&error)));
            }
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

    pub fn unreachable(&self, connected: bool, reason: impl ToString) -> RequestError {
        RequestError::Unreachable {
            server: self.name.clone(),
            url: self.url.clone(),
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

/// Displays an error's root cause, because hyper itself only reports "client error (Connect)".
struct RootCause<'a>(&'a (dyn std::error::Error + 'static));

impl std::fmt::Display for RootCause<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut last = self.0;
        while let Some(source) = last.source() {
            last = source;
        }
        // rustls describes a closed connection at length, with a link to its manual.
        let ended = last
            .downcast_ref::<std::io::Error>()
            .is_some_and(|error| error.kind() == std::io::ErrorKind::UnexpectedEof);
        if ended {
            return f.write_str("connection closed by the server");
        }
        std::fmt::Display::fmt(last, f)
    }
}
