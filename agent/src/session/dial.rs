//! Connects to a server. `TonicDialer` uses gRPC over mutual TLS; simulations and tests implement `Dialer` with channels.
//!
//! A dialer makes one attempt. Retries and the choice of server are in `link`.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use agent_protocol::tunnel::{Frames, until_error};
use async_trait::async_trait;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use thiserror::Error;
use tokio::sync::{Mutex, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

use crate::proto::agents_client::AgentsClient;
use crate::proto::{
    AccessRequest, AccessReview, AgentMessage, ClusterUpdate, MirrorPodRequest, MirrorPodResponse,
    ServerMessage, StorageRequest, StorageResponse, Token, TokenKeys, TokenKeysRequest,
    TokenRequest, TunnelFrame, WatchClusterRequest,
};

/// Messages that wait to be sent on one session. Past it the sender waits.
pub const UP_QUEUE: usize = 64;
/// The largest message either way: a pod or a ConfigMap is at most 3 MiB, a log chunk far less.
pub const MAX_MESSAGE_BYTES: usize = 16 << 20;

/// A session's two directions. Dropping both ends it.
pub struct Connection {
    pub up: mpsc::Sender<AgentMessage>,
    /// Ends, or yields an error once, when the session is over.
    pub down: BoxStream<'static, Result<ServerMessage, DialError>>,
}

#[derive(Debug, Clone, Error)]
pub enum DialError {
    #[error("cannot reach {server}: {reason}")]
    Unreachable { server: String, reason: String },
    #[error("the connection to the server failed: {0}")]
    Broken(String),
    #[error("invalid credentials or server address: {0}")]
    Config(String),
    #[error("{0}")]
    Refused(String),
    #[error("this dialer does not implement {0}")]
    NoSuchCall(&'static str),
}

/// Opens sessions. Simulated nodes make no other call, so the others fail by default.
#[async_trait]
pub trait Dialer: Send + Sync {
    /// A new session with `server`, one of the list that the agent was given. The first message is up to the caller.
    async fn dial(&self, server: &str) -> Result<Connection, DialError>;

    /// Calls `WatchCluster` on the server that was dialled last, which holds the session.
    async fn watch_cluster(
        &self,
        _request: WatchClusterRequest,
    ) -> Result<ClusterUpdates, DialError> {
        Err(DialError::NoSuchCall("WatchCluster"))
    }

    /// Calls `Tunnel` on the connection of the session with `server`, and returns the server's frames.
    async fn tunnel(
        &self,
        _server: &str,
        _frames: mpsc::Receiver<TunnelFrame>,
    ) -> Result<Frames, DialError> {
        Err(DialError::NoSuchCall("Tunnel"))
    }

    /// Calls `IssueToken` on the server that was dialled last.
    async fn issue_token(&self, _request: TokenRequest) -> Result<Token, DialError> {
        Err(DialError::NoSuchCall("IssueToken"))
    }

    /// The same for `Storage`.
    async fn storage(&self, _request: StorageRequest) -> Result<StorageResponse, DialError> {
        Err(DialError::NoSuchCall("Storage"))
    }

    /// The same for `ListTokenKeys`.
    async fn token_keys(&self) -> Result<TokenKeys, DialError> {
        Err(DialError::NoSuchCall("ListTokenKeys"))
    }

    /// The same for `WriteMirrorPod`.
    async fn write_mirror_pod(
        &self,
        _request: MirrorPodRequest,
    ) -> Result<MirrorPodResponse, DialError> {
        Err(DialError::NoSuchCall("WriteMirrorPod"))
    }

    /// The same for `ReviewAccess`.
    async fn review_access(&self, _request: AccessRequest) -> Result<AccessReview, DialError> {
        Err(DialError::NoSuchCall("ReviewAccess"))
    }

    /// The servers to dial: the configured ones, then any others that the dialer knows of.
    fn servers(&self, configured: &[String]) -> Vec<String> {
        configured.to_vec()
    }
}

pub type ClusterUpdates = BoxStream<'static, Result<ClusterUpdate, DialError>>;

/// Who the agent is to a server, in PEM.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// What the server's certificate must chain to.
    pub ca_pem: Vec<u8>,
    /// CN `system:node:<name>`, O `system:nodes`.
    pub certificate_pem: Vec<u8>,
    pub key_pem: Vec<u8>,
}

/// The real dialer. Sessions to the same server share one HTTP/2 connection while it lives, so that a thousand simulated nodes
/// cost one socket.
pub struct TonicDialer {
    tls: RwLock<ClientTlsConfig>,
    /// The channels were opened with other credentials.
    is_stale: AtomicBool,
    channels: Arc<Mutex<HashMap<String, Channel>>>,
    last_dialled: Mutex<String>,
    learned: RwLock<Vec<String>>,
}

impl Credentials {
    fn tls(&self) -> ClientTlsConfig {
        ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(&self.ca_pem))
            .identity(Identity::from_pem(&self.certificate_pem, &self.key_pem))
    }
}

impl TonicDialer {
    pub fn new(credentials: &Credentials) -> Self {
        TonicDialer {
            tls: RwLock::new(credentials.tls()),
            is_stale: AtomicBool::new(false),
            channels: Arc::default(),
            last_dialled: Mutex::default(),
            learned: RwLock::default(),
        }
    }

    /// For the next session. The open one keeps its connection, which a server closes when the old certificate is no longer valid.
    pub fn set_credentials(&self, credentials: &Credentials) {
        *self.tls.write().unwrap_or_else(PoisonError::into_inner) = credentials.tls();
        self.is_stale.store(true, Ordering::SeqCst);
    }

    /// Replaces the URLs of the servers that are dialled besides the configured ones.
    pub fn set_learned_servers(&self, urls: Vec<String>) {
        *self.learned.write().unwrap_or_else(PoisonError::into_inner) = urls;
    }

    async fn channel(&self, server: &str) -> Result<Channel, DialError> {
        let mut channels = self.channels.lock().await;
        if let Some(channel) = channels.get(server) {
            return Ok(channel.clone());
        }
        let tls = self
            .tls
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        let channel = Endpoint::from_shared(server.to_owned())
            .map_err(|error| DialError::Config(error.to_string()))?
            .tls_config(tls)
            .map_err(|error| DialError::Config(describe(&error)))?
            .connect_timeout(Duration::from_secs(5))
            .http2_keep_alive_interval(Duration::from_secs(5))
            .keep_alive_timeout(Duration::from_secs(5))
            .keep_alive_while_idle(true)
            .tcp_nodelay(true)
            .connect()
            .await
            .map_err(|error| DialError::Unreachable {
                server: server.to_owned(),
                reason: describe(&error),
            })?;
        channels.insert(server.to_owned(), channel.clone());
        Ok(channel)
    }

    /// Never connects, because that would delay the session's own dial.
    async fn session_client(&self) -> Result<AgentsClient<Channel>, DialError> {
        let server = self.last_dialled.lock().await.clone();
        let channel = self.channels.lock().await.get(&server).cloned();
        let closed = || DialError::Broken("no session is open".to_owned());
        channel.map(AgentsClient::new).ok_or_else(closed)
    }
}

#[async_trait]
impl Dialer for TonicDialer {
    /// `server` is an https URL: `https://127.0.0.1:6443`.
    async fn dial(&self, server: &str) -> Result<Connection, DialError> {
        if self.is_stale.swap(false, Ordering::SeqCst) {
            self.channels.lock().await.clear();
        }
        let channel = self.channel(server).await?;
        server.clone_into(&mut *self.last_dialled.lock().await);
        let mut client = AgentsClient::new(channel)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        let (up, sent) = mpsc::channel(UP_QUEUE);
        let (channels, server) = (self.channels.clone(), server.to_owned());
        // A server may wait for Hello before it answers at all: so the answer is awaited with the first message.
        let open = async move {
            match client.session(ReceiverStream::new(sent)).await {
                Ok(response) => Ok(response
                    .into_inner()
                    .map_err(|status| DialError::Broken(told(&status)))),
                Err(status) => {
                    // The connection may be what is broken: the next dial makes a new one.
                    channels.lock().await.remove(&server);
                    Err(DialError::Unreachable {
                        server,
                        reason: told(&status),
                    })
                }
            }
        };
        Ok(Connection {
            up,
            down: futures::stream::once(open).try_flatten().boxed(),
        })
    }

    async fn watch_cluster(
        &self,
        request: WatchClusterRequest,
    ) -> Result<ClusterUpdates, DialError> {
        let server = self.last_dialled.lock().await.clone();
        let mut client = AgentsClient::new(self.channel(&server).await?)
            .max_decoding_message_size(MAX_MESSAGE_BYTES);
        let broken = |status: tonic::Status| DialError::Broken(told(&status));
        match client.watch_cluster(request).await {
            Ok(response) => Ok(response.into_inner().map_err(broken).boxed()),
            Err(status) => Err(broken(status)),
        }
    }

    async fn tunnel(
        &self,
        server: &str,
        frames: mpsc::Receiver<TunnelFrame>,
    ) -> Result<Frames, DialError> {
        let mut client = AgentsClient::new(self.channel(server).await?);
        match client.tunnel(ReceiverStream::new(frames)).await {
            Ok(response) => Ok(until_error(response.into_inner())),
            Err(status) => Err(DialError::Broken(told(&status))),
        }
    }

    async fn issue_token(&self, request: TokenRequest) -> Result<Token, DialError> {
        unary(self.session_client().await?.issue_token(request).await)
    }

    async fn review_access(&self, request: AccessRequest) -> Result<AccessReview, DialError> {
        unary(self.session_client().await?.review_access(request).await)
    }

    async fn storage(&self, request: StorageRequest) -> Result<StorageResponse, DialError> {
        let client = self.session_client().await?;
        let mut client = client.max_decoding_message_size(MAX_MESSAGE_BYTES);
        unary(client.storage(request).await)
    }

    async fn token_keys(&self) -> Result<TokenKeys, DialError> {
        let mut client = self.session_client().await?;
        unary(client.list_token_keys(TokenKeysRequest {}).await)
    }

    async fn write_mirror_pod(
        &self,
        request: MirrorPodRequest,
    ) -> Result<MirrorPodResponse, DialError> {
        unary(self.session_client().await?.write_mirror_pod(request).await)
    }

    fn servers(&self, configured: &[String]) -> Vec<String> {
        let learned = self.learned.read().unwrap_or_else(PoisonError::into_inner);
        let others = learned.iter().filter(|url| !configured.contains(url));
        configured.iter().chain(others).cloned().collect()
    }
}

fn unary<T>(answer: Result<tonic::Response<T>, tonic::Status>) -> Result<T, DialError> {
    match answer {
        Ok(response) => Ok(response.into_inner()),
        Err(status) => Err(DialError::Refused(status.message().to_owned())),
    }
}

fn told(status: &tonic::Status) -> String {
    let text = format!("{:?}: {}", status.code(), status.message());
    match std::error::Error::source(status) {
        Some(cause) => format!("{text}: {}", describe(cause)),
        None => text,
    }
}

/// An error with its causes: tonic's own text is "transport error" and no more.
fn describe(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text.push_str(": ");
        text.push_str(&cause.to_string());
        source = cause.source();
    }
    text
}

/// The server and epoch of the current session, for opening tunnels.
#[derive(Clone)]
pub struct Uplink {
    pub dialer: Arc<dyn Dialer>,
    pub server: String,
    pub epoch: u64,
}

impl std::fmt::Debug for Uplink {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} at epoch {}", self.server, self.epoch)
    }
}

#[cfg(test)]
mod tests;
