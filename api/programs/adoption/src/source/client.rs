//! The connection to a source. It can only read, and ask for reviews, which store nothing.

use std::sync::Arc;
use std::time::Duration;

use apiserver::authorizers::webhook::ReviewClient;
use async_trait::async_trait;
use bytes::Bytes;
use client::rest::transport::{Transport, TransportError};
use eventstore::json::{MAX_DEPTH, parse};
use futures::{AsyncBufReadExt, Stream, StreamExt, TryStreamExt};
use http::{Request, header};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use security::delegated::Reviewers;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};
use types::json::text;

pub(super) const JSON: &str = "application/json";
const TIMEOUT: Duration = Duration::from_secs(65);
/// A list adds two levels to its items.
const MAX_LIST_DEPTH: usize = MAX_DEPTH + 3;
const MAX_MESSAGE_CHARS: usize = 500;

#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct SourceError {
    /// The HTTP status, if the source answered.
    pub code: Option<u16>,
    pub message: String,
}

impl SourceError {
    pub(crate) fn new(message: impl ToString) -> Self {
        Self {
            code: None,
            message: message.to_string(),
        }
    }

    /// Without a credential plugin's output, because the text is recorded.
    fn of_credentials() -> Self {
        Self {
            code: Some(401),
            ..Self::new("failed to obtain the kubeconfig's credentials; try it with kubectl")
        }
    }
}

#[derive(Clone)]
pub struct Source {
    transport: Arc<Transport>,
    config: Arc<kube::Config>,
}

impl std::fmt::Debug for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.url())
    }
}

impl Source {
    pub fn new(config: kube::Config) -> Result<Self, SourceError> {
        let transport = Transport::for_watches(&config)
            .map_err(|error| SourceError::new(format!("{error:#}")))?;
        Ok(Self {
            transport: transport.into(),
            config: config.into(),
        })
    }

    /// The cluster that this process is a pod of.
    pub fn in_cluster() -> Result<Self, SourceError> {
        Self::new(kube::Config::incluster().map_err(SourceError::new)?)
    }

    /// With new connections and credentials.
    pub(crate) fn reconnect(&self) -> Result<Self, SourceError> {
        seams::blocking(|| Self::new(kube::Config::clone(&self.config)))
            .map_err(|_| SourceError::of_credentials())
    }

    pub(crate) fn anonymous(&self) -> Result<Self, SourceError> {
        let mut config = kube::Config::clone(&self.config);
        config.auth_info = Default::default();
        Self::new(config)
    }

    pub fn url(&self) -> String {
        self.transport.url().to_owned()
    }

    /// That of the context, or of the pod.
    pub(crate) fn namespace(&self) -> &str {
        &self.config.default_namespace
    }

    /// None if it is absent, or may not be read. That of `kube-system` tells clusters apart.
    pub(crate) async fn namespace_uid(&self, name: &str) -> Result<Option<String>, SourceError> {
        match self.get(&format!("/api/v1/namespaces/{name}")).await {
            Err(SourceError {
                code: Some(403 | 404),
                ..
            }) => Ok(None),
            answer => Ok(Some(text(&answer?["metadata"]["uid"]).to_owned())),
        }
    }

    pub async fn get(&self, path: &str) -> Result<Value, SourceError> {
        self.get_as(path, "application/json, */*").await
    }

    /// None for a 404.
    pub async fn find(&self, path: &str) -> Result<Option<Value>, SourceError> {
        match self.get(path).await {
            Err(error) if error.code == Some(404) => Ok(None),
            answer => answer.map(Some),
        }
    }

    /// The HTTP status of a `GET`.
    pub(crate) async fn code(&self, path: &str) -> Result<u16, SourceError> {
        in_time(self.open(path, "*/*", None))
            .await
            .map(|_| 200)
            .or_else(|error| error.code.ok_or(error))
    }

    /// `spec` is that of a SubjectAccessReview. Without a user it is about the caller.
    pub(crate) async fn allows(&self, spec: Value) -> Result<bool, SourceError> {
        let kind = if spec["user"].is_null() {
            "SelfSubjectAccessReview"
        } else {
            "SubjectAccessReview"
        };
        let review = json!({"apiVersion": "authorization.k8s.io/v1", "kind": kind, "spec": spec})
            .to_string();
        let answer = self
            .read(
                &format!("/apis/authorization.k8s.io/v1/{}s", kind.to_lowercase()),
                JSON,
                Some(review.into()),
            )
            .await?;
        Ok(decode(&answer)?["status"]["allowed"] == true)
    }

    pub(super) async fn get_as(&self, path: &str, accept: &str) -> Result<Value, SourceError> {
        decode(&self.read(path, accept, None).await?)
    }

    pub(super) async fn lines(
        &self,
        path: &str,
        accept: &str,
    ) -> Result<impl Stream<Item = Result<Value, SourceError>> + use<>, SourceError> {
        let stream = in_time(self.open(path, accept, None))
            .await?
            .into_data_stream()
            .map_err(std::io::Error::other);
        Ok(stream
            .into_async_read()
            .lines()
            .map(|line| decode(line.map_err(SourceError::new)?.as_bytes())))
    }

    async fn read(
        &self,
        path: &str,
        accept: &str,
        review: Option<Bytes>,
    ) -> Result<Bytes, SourceError> {
        in_time(async { collect(self.open(path, accept, review).await?).await }).await
    }

    /// Repeats the request for as long as the source is too busy.
    async fn open(
        &self,
        path: &str,
        accept: &str,
        review: Option<Bytes>,
    ) -> Result<Incoming, SourceError> {
        loop {
            let head = Request::builder().header(header::ACCEPT, accept);
            let head = if review.is_some() {
                head.method("POST").header(header::CONTENT_TYPE, JSON)
            } else {
                head
            };
            let (head, body) = match self
                .transport
                .send(head, path, review.clone().unwrap_or_default())
                .await
            {
                Ok(answer) => answer.into_parts(),
                Err(TransportError::Credentials(_)) => return Err(SourceError::of_credentials()),
                Err(TransportError::Connect(why) | TransportError::Exchange(why)) => {
                    return Err(SourceError::new(why));
                }
            };
            match head.status.as_u16() {
                200..300 => return Ok(body),
                429 => {
                    let seconds = head
                        .headers
                        .get(header::RETRY_AFTER)
                        .and_then(|it| it.to_str().ok()?.parse().ok());
                    sleep(Duration::from_secs(seconds.unwrap_or(1).max(1))).await;
                }
                code => {
                    let status = decode(&collect(body).await?).unwrap_or_default();
                    let message = status["message"]
                        .as_str()
                        .map_or(head.status.to_string(), |it| {
                            it.chars().take(MAX_MESSAGE_CHARS).collect()
                        });
                    return Err(SourceError {
                        code: Some(code),
                        message,
                    });
                }
            }
        }
    }

    pub fn reviewers(&self) -> Reviewers {
        let at = |path| Box::new(Review(self.clone(), path));
        Reviewers {
            tokens: at("/apis/authentication.k8s.io/v1/tokenreviews"),
            access: at("/apis/authorization.k8s.io/v1/subjectaccessreviews"),
        }
    }
}

async fn collect(body: Incoming) -> Result<Bytes, SourceError> {
    Ok(body.collect().await.map_err(SourceError::new)?.to_bytes())
}

fn decode(json: &[u8]) -> Result<Value, SourceError> {
    parse(json, MAX_LIST_DEPTH)
        .map_err(|error| SourceError::new(format!("the answer is not JSON: {error}")))
}

async fn in_time<T>(call: impl Future<Output = Result<T, SourceError>>) -> Result<T, SourceError> {
    timeout(TIMEOUT, call)
        .await
        .map_err(|_| SourceError::new(format!("no answer within {TIMEOUT:?}")))?
}

struct Review(Source, &'static str);

#[async_trait]
impl ReviewClient for Review {
    async fn post(&self, review: Bytes) -> Result<Bytes, String> {
        self.0
            .read(self.1, JSON, Some(review))
            .await
            .map_err(|error| error.message)
    }
}
