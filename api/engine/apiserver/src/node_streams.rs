//! How the API reaches a node, for its usage, for container logs, and for the tunnels of exec, attach, port-forward and proxy.

use agent_protocol::proto::{TunnelRequest, Usage};
use async_trait::async_trait;
use bytes::Bytes;
use futures::Stream;
use serde::{Deserialize, Serialize};
use shares::Share;
use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use tokio::io::DuplexStream;

/// Opens streams to a node's agent, whichever server holds its session.
#[async_trait]
pub trait NodeStreams: Send + Sync {
    async fn logs(&self, request: LogsRequest) -> Result<LogStream, StreamError>;

    async fn tunnel(&self, request: TunnelRequest) -> Result<Tunnel, StreamError>;

    /// The latest report of each node that has a recent one, in the order of names.
    async fn usage(&self, query: &UsageQuery) -> Vec<Usage>;
}

/// Narrows the usage reports. `None` stands for all.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UsageQuery {
    pub node: Option<String>,
    /// Those whose pods are wanted.
    pub namespaces: Option<BTreeSet<String>>,
}

impl UsageQuery {
    pub fn has_node(&self, name: &str) -> bool {
        self.node.as_ref().is_none_or(|node| node == name)
    }

    pub fn has_namespace(&self, name: &str) -> bool {
        self.namespaces
            .as_ref()
            .is_none_or(|all| all.contains(name))
    }
}

pub type LogStream = Pin<Box<dyn Stream<Item = Result<Bytes, StreamError>> + Send>>;

/// `pods/log` for one container.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LogsRequest {
    pub node: String,
    pub namespace: String,
    pub pod: String,
    pub uid: String,
    pub container: String,
    pub follow: bool,
    pub previous: bool,
    pub tail_lines: Option<i64>,
    pub since_seconds: Option<i64>,
    /// RFC 3339.
    pub since_time: Option<String>,
    pub timestamps: bool,
    pub limit_bytes: Option<i64>,
    /// See `User::share_holder`.
    #[serde(default)]
    pub holder: String,
    /// The pod's uid and the attempt of one run of the container. `uid` is empty then, so that an earlier release serves no other run.
    #[serde(default)]
    pub run: Option<(String, u32)>,
}

/// Why a stream could not be opened, with the HTTP status it maps to.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[error("{message}")]
pub struct StreamError {
    pub code: u16,
    pub message: String,
}

impl StreamError {
    /// The code for a server's own tunnel to a node whose agent is not connected at the moment.
    pub const AGENT_AWAY: u16 = 425;

    pub fn too_many(message: String) -> Self {
        Self { code: 429, message }
    }

    pub fn unavailable(message: impl Into<String>) -> Self {
        Self {
            code: 503,
            message: message.into(),
        }
    }
}

/// An open tunnel. Dropping or shutting down `io` closes it.
pub struct Tunnel {
    pub io: DuplexStream,
    /// Counts towards the server's limit of tunnels while the tunnel is open or this is held.
    pub permit: Arc<Share>,
}
