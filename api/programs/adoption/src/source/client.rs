//! The connection to a source. It can only read, and ask for reviews, which store nothing.

use apiserver::authorizers::webhook::ReviewClient;
use async_trait::async_trait;
use bytes::Bytes;
use eventstore::json::{MAX_DEPTH, parse};
use futures::{AsyncBufReadExt, Stream, StreamExt};
use http::{Request, header};
use security::delegated::Reviewers;
use serde_json::Value;
use std::error::Error;
use std::time::Duration;
use tokio::time::timeout;
use types::json::text;

pub(super) const JSON: &str = "application/json";
const TIMEOUT: Duration = Duration::from_secs(65);
/// A list adds two levels to its items.
const MAX_LIST_DEPTH: usize = MAX_DEPTH + 3;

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
}

impl From<kube::Error> for SourceError {
    fn from(error: kube::Error) -> Self {
        match error {
            kube::Error::Api(status) => Self {
                code: Some(status.code),
                message: status.message,
            },
            // Its text would include a credential plugin's output.
            kube::Error::Auth(_) => {
                Self::new("failed to obtain the kubeconfig's credentials; try it with kubectl")
            }
            other => {
                let causes =
                    std::iter::successors(Some(&other as &dyn Error), |&error| error.source());
                Self::new(causes.last().unwrap_or(&other))
            }
        }
    }
}

#[derive(Clone)]
pub struct Source {
    client: kube::Client,
    config: std::sync::Arc<kube::Config>,
}

impl std::fmt::Debug for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.url())
    }
}

impl Source {
    pub fn new(mut config: kube::Config) -> Result<Self, SourceError> {
        config.headers = vec![(
            header::USER_AGENT,
            header::HeaderValue::from_static(concat!("reckon/", env!("CARGO_PKG_VERSION"))),
        )];
        Ok(Self {
            client: config.clone().try_into()?,
            config: config.into(),
        })
    }

    /// The cluster that this process is a pod of.
    pub fn in_cluster() -> Result<Self, SourceError> {
        Self::new(kube::Config::incluster().map_err(SourceError::new)?)
    }

    /// With new connections and credentials.
    pub(crate) fn reconnect(&self) -> Result<Self, SourceError> {
        Self::new(kube::Config::clone(&self.config))
    }

    pub fn url(&self) -> String {
        self.config
            .cluster_url
            .to_string()
            .trim_end_matches('/')
            .to_owned()
    }

    /// The uid of `kube-system`, which tells clusters apart.
    pub async fn id(&self) -> Result<String, SourceError> {
        Ok(text(&self.get("/api/v1/namespaces/kube-system").await?["metadata"]["uid"]).to_owned())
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

    pub(super) async fn get_as(&self, path: &str, accept: &str) -> Result<Value, SourceError> {
        decode(&in_time(self.client.request_text(request(path, accept)?)).await?)
    }

    pub(super) async fn lines(
        &self,
        path: &str,
        accept: &str,
    ) -> Result<impl Stream<Item = Result<Value, SourceError>> + use<>, SourceError> {
        let stream = in_time(self.client.request_stream(request(path, accept)?)).await?;
        Ok(stream
            .lines()
            .map(|line| decode(&line.map_err(SourceError::new)?)))
    }

    pub fn reviewers(&self) -> Reviewers {
        let at = |path| Box::new(Review(self.client.clone(), path));
        Reviewers {
            tokens: at("/apis/authentication.k8s.io/v1/tokenreviews"),
            access: at("/apis/authorization.k8s.io/v1/subjectaccessreviews"),
        }
    }
}

fn request(path: &str, accept: &str) -> Result<Request<Vec<u8>>, SourceError> {
    Request::get(path)
        .header(header::ACCEPT, accept)
        .body(Vec::new())
        .map_err(SourceError::new)
}

fn decode(json: &str) -> Result<Value, SourceError> {
    parse(json.as_bytes(), MAX_LIST_DEPTH)
        .map_err(|error| SourceError::new(format!("the answer is not JSON: {error}")))
}

async fn in_time<T>(call: impl Future<Output = kube::Result<T>>) -> Result<T, SourceError> {
    Ok(timeout(TIMEOUT, call)
        .await
        .map_err(|_| SourceError::new(format!("no answer within {TIMEOUT:?}")))??)
}

struct Review(kube::Client, &'static str);

#[async_trait]
impl ReviewClient for Review {
    async fn post(&self, review: Bytes) -> Result<Bytes, String> {
        let request = Request::post(self.1)
            .header(header::CONTENT_TYPE, JSON)
            .body(review.into())
            .map_err(|error| error.to_string())?;
        in_time(self.0.request_text(request))
            .await
            .map(Bytes::from)
            .map_err(|error| error.message)
    }
}
