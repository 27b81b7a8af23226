//! Reads what the checks of a cluster and the bundle need.

use std::time::Duration;

use anyhow::{Result, anyhow};
use client::commands::quorum::Quorum;
use client::connection::Connection;
use client::rest::RequestError;
use client::rest::members::{self, Member};
use futures::future::join_all;
use http::Method;
use http_body_util::{BodyExt, Limited};
use protocol::Status;
use serde_json::Value;

use super::metrics;

const TIMEOUT: Duration = Duration::from_secs(10);
const LIST_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_METRICS_BYTES: usize = 32 << 20;

pub struct Survey {
    /// By name.
    pub servers: Vec<Server>,
    /// Whether a majority has confirmed the leader to any server.
    pub has_majority: bool,
    pub nodes: Result<Vec<Value>>,
}

pub struct Server {
    pub member: Member,
    pub metrics: Result<String>,
    is_ready: bool,
}

impl Server {
    pub fn name(&self) -> &str {
        &self.member.server.name
    }

    pub fn status(&self) -> Option<&Status> {
        self.member.status.as_deref().ok()
    }

    /// The errors of this and of `metric` say why a check cannot run.
    pub fn page(&self) -> Result<&str, String> {
        let page = self.metrics.as_deref();
        page.map_err(|error| format!("{} gave no metrics: {error}", self.name()))
    }

    pub fn metric(&self, name: &str) -> Result<f64, String> {
        metrics::value(self.page()?, name)
            .ok_or_else(|| format!("{} does not report {name}", self.name()))
    }

    async fn read(member: Member) -> Self {
        let server = &member.server;
        let (metrics, is_ready) = match member.status {
            Ok(_) => {
                let ready = within_timeout(server.send(Method::GET, "/readyz"));
                let (metrics, ready) = tokio::join!(within_timeout(scrape(server)), ready);
                (metrics, ready.is_ok())
            }
            Err(_) => (Err(anyhow!("it gave no status")), false),
        };
        Self {
            member,
            metrics,
            is_ready,
        }
    }
}

impl Survey {
    pub async fn take(connection: &Connection) -> Result<Self> {
        let client = connection.client()?;
        let members = members::discover(&client).await?;
        let mut servers = join_all(members.into_iter().map(Server::read)).await;
        servers.sort_by(|one, other| one.name().cmp(other.name()));
        let mut survey = Self {
            has_majority: servers.iter().any(|server| server.is_ready),
            servers,
            nodes: Ok(Vec::new()),
        };
        let mut nodes = Vec::new();
        let listed = survey.list("/api/v1/nodes", |node| nodes.push(node)).await;
        survey.nodes = listed.map(|()| nodes);
        Ok(survey)
    }

    pub fn statuses(&self) -> impl Iterator<Item = &Status> + Clone {
        self.servers.iter().filter_map(Server::status)
    }

    /// `None` if no server gave its status.
    pub fn quorum(&self) -> Option<Quorum<'_>> {
        Quorum::of(self.statuses())
    }

    /// The status that is most likely to be current: the leader's, if it has answered.
    pub fn best(&self) -> Option<&Status> {
        self.quorum().map(|quorum| quorum.source)
    }

    /// A server that serves reads now. The kubeconfig's first may hang.
    pub fn ready_server(&self) -> Result<&client::rest::Server> {
        let ready = self.servers.iter().find(|server| server.is_ready);
        let ready = ready.map(|server| &server.member.server);
        ready.ok_or_else(|| anyhow!("no server that gave its status is ready"))
    }

    /// Visits each object of a Kubernetes list.
    pub async fn list(&self, path: &str, mut visit: impl FnMut(Value)) -> Result<()> {
        let server = self.ready_server()?;
        let pages = async {
            let mut token = String::new();
            loop {
                let path = format!("{path}?limit=200&continue={token}");
                let mut page = server.get(&path).await?;
                if let Value::Array(items) = page["items"].take() {
                    items.into_iter().for_each(&mut visit);
                }
                let next = types::json::text(&page["metadata"]["continue"]);
                token = url::form_urlencoded::byte_serialize(next.as_bytes()).collect();
                if token.is_empty() {
                    return Ok(());
                }
            }
        };
        within(LIST_TIMEOUT, pages).await
    }
}

async fn scrape(server: &client::rest::Server) -> Result<String, RequestError> {
    let body = server.send(Method::GET, "/metrics").await?.into_body();
    let body = Limited::new(body, MAX_METRICS_BYTES).collect().await;
    let body = body.map_err(|error| server.invalid_response(error))?;
    Ok(String::from_utf8_lossy(&body.to_bytes()).into_owned())
}

pub async fn within_timeout<T>(call: impl Future<Output = Result<T, RequestError>>) -> Result<T> {
    within(TIMEOUT, call).await
}

async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, RequestError>>,
) -> Result<T> {
    let answer = tokio::time::timeout(limit, call).await;
    Ok(answer.map_err(|_| anyhow!("timed out after {} s", limit.as_secs()))??)
}
