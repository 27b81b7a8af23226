//! An HTTPS client for the servers of a cluster, built from a kubeconfig, with failover between them.
//!
//! It also uses the kubeconfig's other contexts that have the same CA and user as the chosen one, because those lead to the same cluster.
//! A read fails over when a server is down or has no leader. A write that a server may have accepted is never sent to another.

mod error;
mod lines;
pub mod members;
mod server;
mod tls;

use anyhow::Result;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::{Method, StatusCode};
use serde_json::Value;

use crate::kubeconfig::{ALIAS, Cluster, Kubeconfig, User};
use error::Again;

pub use error::Failure;
pub use lines::Lines;
pub use server::Server;

pub struct Client {
    /// The chosen context's first.
    servers: Vec<Server>,
    /// The context's, if it names one.
    pub namespace: Option<String>,
    /// The chosen context's, for members that the kubeconfig does not list.
    user: User,
    tls: rustls::ClientConfig,
}

impl Client {
    pub fn new(config: &Kubeconfig, context: Option<&str>) -> Result<Self> {
        let chosen = config.context(context)?;
        let cluster = config.cluster(&chosen.context.cluster)?;
        let user = config.user(&chosen.context.user)?;
        let authority = cluster.authority()?;
        let tls = tls::config(cluster, user)?;
        let mut servers = vec![Server::new(&chosen.name, cluster, user, &tls)?];
        for other in &config.contexts {
            if other.name == chosen.name || other.context.user != chosen.context.user {
                continue;
            }
            // What another cluster lacks is no reason not to use this one.
            let Ok(cluster) = config.cluster(&other.context.cluster) else {
                continue;
            };
            if !cluster.authority().is_ok_and(|its| its == authority) {
                continue;
            }
            match servers
                .iter_mut()
                .find(|server| server.url() == cluster.server.trim_end_matches('/'))
            {
                // `reckon` and `server-1` are one server: its own name says more.
                Some(same) if other.name != ALIAS => same.name.clone_from(&other.name),
                Some(_) => {}
                None => servers.push(Server::new(&other.name, cluster, user, &tls)?),
            }
        }
        let namespace = chosen.context.namespace.clone();
        Ok(Self {
            servers,
            namespace: namespace.filter(|namespace| !namespace.is_empty()),
            user: user.clone(),
            tls,
        })
    }

    /// A member at its `host:port`. Its certificate is verified by its name, as the other servers do.
    pub fn member(&self, name: &str, address: &str) -> Result<Server> {
        let cluster = Cluster {
            server: format!("https://{address}"),
            tls_server_name: Some(name.to_owned()),
            ..Cluster::default()
        };
        Server::new(name, &cluster, &self.user, &self.tls)
    }

    /// All of them, for what each has to say of itself.
    pub fn servers(&self) -> &[Server] {
        &self.servers
    }

    /// The first server that answers and serves.
    pub async fn get(&self, path: &str) -> Result<Value, Failure> {
        self.first(Again::Harmless, |server| server.get(path).boxed())
            .await
    }

    /// A request with a JSON body, to the first server that can be reached and serves: the others only if it does not, for what one has
    /// taken must not be asked of another.
    pub async fn ask(&self, method: Method, path: &str, body: &Value) -> Result<Value, Failure> {
        let mut answer = self
            .first(Again::Harmful, |server| {
                server.ask(method.clone(), path, body).boxed()
            })
            .await;
        if let Err(Failure::Unreachable {
            reason, connected, ..
        }) = &mut answer
            && *connected
        {
            reason.push_str("; the request may have been applied");
        }
        answer
    }

    /// As `get`, the body as it is.
    pub async fn bytes(&self, path: &str) -> Result<Bytes, Failure> {
        self.first(Again::Harmless, |server| server.bytes(path).boxed())
            .await
    }

    /// What the first server says that does not have to be passed over.
    async fn first<'a, T>(
        &'a self,
        again: Again,
        ask: impl Fn(&'a Server) -> BoxFuture<'a, Result<T, Failure>> + Send + Sync,
    ) -> Result<T, Failure> {
        let mut passed_over = None;
        for server in &self.servers {
            match ask(server).await {
                Err(failure) if failure.passes_on(again) => {
                    passed_over = Some(failure.told_after(passed_over));
                }
                answer => return answer,
            }
        }
        Err(passed_over.expect("a client has at least one server"))
    }

    /// As `get`, but nothing when the server says that it does not exist.
    pub async fn find(&self, path: &str) -> Result<Option<Value>, Failure> {
        match self.get(path).await {
            Ok(value) => Ok(Some(value)),
            Err(Failure::Refused {
                code: StatusCode::NOT_FOUND,
                ..
            }) => Ok(None),
            Err(failure) => Err(failure),
        }
    }
}

#[cfg(test)]
mod tests;
