//! An HTTPS client for the servers of a cluster, built from a kubeconfig, with failover between them.
//!
//! It also uses the kubeconfig's other contexts that have the same CA and user as the chosen one, because those lead to the same cluster.
//! A read fails over when a server is down, is frozen or has no leader. A write that a server may have accepted is never sent to another.

mod body;
mod error;
mod identity;
mod lines;
mod liveness;
pub mod members;
mod not_reckon;
mod order;
pub mod probe;
mod release;
mod server;
pub mod transport;
mod warnings;

use anyhow::{Context, Result};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::{Method, Response, StatusCode};
use kube::Config;
use protocol::Status;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use uuid::Uuid;

use crate::kubeconfig::{self, ALIAS, Kubeconfig};
use identity::Identity;

pub use body::ResponseBody;
pub use error::{RequestError, RequestKind};
pub use lines::Lines;
pub use server::{AUDIT_ID, Server};

pub struct Client {
    /// The chosen context's server comes first.
    servers: Vec<Server>,
    /// The namespace of the context, if it sets one.
    pub namespace: Option<String>,
    /// The chosen context and its user, for members that the kubeconfig does not list.
    config: Config,
    identity: Identity,
}

impl Client {
    pub fn new(kubeconfig: &Kubeconfig, context: Option<&str>) -> Result<Self> {
        let (name, chosen) = kubeconfig::choose(kubeconfig, context)?;
        let config = kubeconfig::resolve(kubeconfig, context)?;
        let identity = Identity::new(&config)?;
        let mut servers = vec![Server::new(name, &config, &identity)?];
        // Without a CA of its own, nothing shows that another context leads to the same cluster.
        let others = kubeconfig.contexts.iter().filter(|other| {
            let user = other.context.as_ref().map(|context| &context.user);
            config.root_cert.is_some() && other.name != name && user == Some(&chosen.user)
        });
        for other in others {
            // A fault in another context is no reason not to use this one.
            let resolved = kubeconfig::resolve(kubeconfig, Some(&other.name)).ok();
            let resolved = resolved.filter(|its| its.root_cert == config.root_cert);
            let Some(Ok(server)) = resolved.map(|its| Server::new(&other.name, &its, &identity))
            else {
                continue;
            };
            match servers.iter_mut().find(|known| known.url() == server.url()) {
                // `reckon` and `server-1` are one server: its own name says more.
                Some(same) if other.name != ALIAS => same.name = server.name,
                Some(_) => {}
                None => servers.push(server),
            }
        }

        let all = servers.clone();
        for server in &mut servers {
            server.compare_with(&all);
        }

        let namespace = chosen.namespace.clone();
        Ok(Self {
            servers,
            namespace: namespace.filter(|namespace| !namespace.is_empty()),
            config,
            identity,
        })
    }

    /// Replaces the time that is allowed until an answer begins.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Option<std::time::Duration>) -> Self {
        self.servers
            .iter_mut()
            .for_each(|server| server.timeout = timeout.unwrap_or(server.timeout));
        self
    }

    /// Reads a Kubernetes list page by page. `path` ends within its query, and `accept` may ask for a table.
    pub async fn pages(
        &self,
        path: &str,
        accept: &str,
        visit: &mut dyn FnMut(Value),
    ) -> Result<(), RequestError> {
        let mut token = String::new();
        loop {
            let path = &format!("{path}&limit=500&continue={token}");
            let page = self
                .with_failover(RequestKind::Idempotent, |server| {
                    server.get_as(path, accept).boxed()
                })
                .await?;
            token = url::form_urlencoded::byte_serialize(
                page["metadata"]["continue"]
                    .as_str()
                    .unwrap_or_default()
                    .as_bytes(),
            )
            .collect();
            visit(page);
            if token.is_empty() {
                return Ok(());
            }
        }
    }

    /// A member at its `host:port`. Its certificate is verified by its name, as the other servers do.
    pub fn member(&self, name: &str, address: &str) -> Result<Server> {
        let mut config = self.config.clone();
        config.cluster_url = format!("https://{address}")
            .parse()
            .with_context(|| format!("invalid address '{address}' of the member {name}"))?;
        config.tls_server_name = Some(name.to_owned());

        let mut server = Server::new(name, &config, &self.identity)?;
        server.compare_with(&self.servers);
        Ok(server)
    }

    /// Every server, for commands that query each one.
    pub fn servers(&self) -> &[Server] {
        &self.servers
    }

    /// Every server once, in the order in which to try them. Each is chosen when its turn comes, because a failure changes the order.
    pub fn failover_order(&self) -> impl Iterator<Item = &Server> + Send {
        let mut untried = Vec::from_iter(&self.servers);
        std::iter::from_fn(move || {
            let next = (0..untried.len()).min_by_key(|index| order::rank(untried[*index].url()))?;
            Some(untried.remove(next))
        })
    }

    /// Reads a message of Reckon's own API from the first server that can serve it.
    pub async fn read<T: DeserializeOwned>(&self, path: &str) -> Result<T, RequestError> {
        self.with_failover(RequestKind::Idempotent, |server| {
            async move { server.read(path).await }.boxed()
        })
        .await
    }

    /// The status of a server that has every acknowledged write. A server that is fenced, cut off or behind also reports a status, so a
    /// linearizable read from the same server comes first.
    pub async fn current_status(&self) -> Result<Status, RequestError> {
        self.with_failover(RequestKind::Idempotent, |server| {
            async move {
                match server.get("/reckon/v1/revision").await {
                    // The caller may have only the right to take backups. A read of the events is linearizable too.
                    Err(error) if error.code() == Some(403) => {
                        let known: Status = server.read("/reckon/v1/status").await?;
                        let after = known.revision;
                        let events = format!("/reckon/v1/backup/events?format=2&after={after}");
                        server.bytes(&events).await?;
                    }
                    answer => drop(answer?),
                }
                server.read("/reckon/v1/status").await
            }
            .boxed()
        })
        .await
    }

    /// Like `read`, but returns `None` on 404.
    pub async fn read_optional<T: DeserializeOwned>(
        &self,
        path: &str,
    ) -> Result<Option<T>, RequestError> {
        none_if_not_found(self.read(path).await)
    }

    /// Reads Kubernetes' JSON from the first server that can serve it.
    pub async fn get(&self, path: &str) -> Result<Value, RequestError> {
        self.with_failover(RequestKind::Idempotent, |server| server.get(path).boxed())
            .await
    }

    /// Sends a write with a JSON body.
    pub async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, RequestError> {
        let body = protocol::to_json(body).into();
        self.call(RequestKind::NonIdempotent, Method::POST, path, body)
            .await
    }

    /// Sends a `POST` that changes nothing, and so fails over as a read does.
    pub async fn query<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, RequestError> {
        let body = protocol::to_json(body).into();
        self.call(RequestKind::Idempotent, Method::POST, path, body)
            .await
    }

    /// Sends a write that has no body.
    pub async fn ask<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
    ) -> Result<T, RequestError> {
        self.call(RequestKind::NonIdempotent, method, path, Bytes::new())
            .await
    }

    async fn call<T: DeserializeOwned>(
        &self,
        kind: RequestKind,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<T, RequestError> {
        self.with_failover(kind, |server| {
            let (method, body) = (method.clone(), body.clone());
            async move { server.ask(method, path, body).await }.boxed()
        })
        .await
    }

    /// Like `get`, but returns the raw body.
    pub async fn bytes(&self, path: &str) -> Result<Bytes, RequestError> {
        self.with_failover(RequestKind::Idempotent, |server| server.bytes(path).boxed())
            .await
    }

    /// Opens a stream of JSON lines on the first server that can serve it.
    pub async fn lines<'a>(&'a self, path: &'a str) -> Result<Lines<'a>, RequestError> {
        self.with_failover(RequestKind::Idempotent, |server| {
            let opened = server.send(Method::GET, path);
            opened
                .map(move |answer| Ok(Lines::new(server, answer?)))
                .boxed()
        })
        .await
    }

    /// Sends another program's request, and returns a 2xx response with its body unread.
    pub async fn relay<'a>(
        &'a self,
        method: &Method,
        path: &'a str,
        accept: &'a str,
        audit_id: Option<Uuid>,
        body: Bytes,
    ) -> Result<Response<ResponseBody>, RequestError> {
        self.with_failover(RequestKind::of(method), |server| {
            let server = server.with_audit_id(audit_id);
            let (method, body) = (method.clone(), body.clone());
            async move { server.exchange_as(method, path, accept, body).await }.boxed()
        })
        .await
    }

    /// Tries each server in order, until one succeeds or fails with an error that rules out failover.
    async fn with_failover<'a, T>(
        &'a self,
        kind: RequestKind,
        ask: impl Fn(&'a Server) -> BoxFuture<'a, Result<T, RequestError>> + Send + Sync,
    ) -> Result<T, RequestError> {
        let mut earlier_error = None;
        for server in self.failover_order() {
            match ask(server).await {
                Err(failure) if failure.should_fail_over(kind) => {
                    earlier_error = Some(failure.or_earlier(earlier_error));
                }
                answer => return answer.map_err(|failure| failure.with_outcome(kind)),
            }
        }
        Err(earlier_error.expect("a client has at least one server"))
    }

    /// Like `get`, but returns `None` on 404.
    pub async fn find(&self, path: &str) -> Result<Option<Value>, RequestError> {
        none_if_not_found(self.get(path).await)
    }
}

fn none_if_not_found<T>(answer: Result<T, RequestError>) -> Result<Option<T>, RequestError> {
    match answer {
        Err(RequestError::Rejected { code, .. }) if code == StatusCode::NOT_FOUND => Ok(None),
        answer => answer.map(Some),
    }
}

#[cfg(test)]
mod tests;
