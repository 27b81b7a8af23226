//! Calls and streams between the servers of a cluster.
//!
//! A call exchanges opaque bytes within a deadline. Calls are unordered and never retried automatically, and a failed call may still have
//! been executed.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::Stream;
use futures::stream::BoxStream;

/// The largest request or response. It must exceed the largest log entry (9 MiB) plus its envelope, because an entry that cannot be sent
/// would stop replication permanently.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// Another server.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer {
    pub id: u64,
    /// As in its certificate: `server-1`.
    pub name: String,
    /// `host:port`.
    pub address: String,
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.name, self.address)
    }
}

/// The caller's identity: the CN of its client certificate, whose organisation the listener has checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerIdentity {
    pub name: String,
}

/// Chunks as they arrive. An error is the last item.
pub type ByteStream = Pin<Box<dyn Stream<Item = Result<Bytes, NetworkError>> + Send>>;

/// A server's connection to its peers.
#[async_trait]
pub trait Network: Send + Sync + 'static {
    /// Asks a peer and waits for its answer until the deadline.
    async fn call(
        &self,
        to: &Peer,
        method: &'static str,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, NetworkError>;

    /// Queues a call that gets no response, and may be lost. False: it was not queued, so the caller must use [`Self::call`].
    fn notify(&self, _to: &Peer, _method: &'static str, _body: Bytes) -> bool {
        false
    }

    /// Opens a stream from a peer. The deadline covers only the opening. If the peer disappears, the stream ends with an error after the
    /// keep-alive timeout.
    async fn stream(
        &self,
        to: &Peer,
        method: &'static str,
        body: Bytes,
        deadline: Duration,
    ) -> Result<ByteStream, NetworkError>;

    /// Opens a stream in both directions: the peer's handler reads `outgoing`, and its chunks are returned. Each direction keeps its
    /// order and ends on its own. The deadline is for the opening, during which the handler may already read.
    ///
    /// All duplex streams to a peer share one connection, so both ends must keep reading.
    async fn duplex(
        &self,
        to: &Peer,
        method: &'static str,
        outgoing: BoxStream<'static, Bytes>,
        deadline: Duration,
    ) -> Result<ByteStream, NetworkError>;

    /// Sets or replaces the handler of incoming calls. They are refused until there is one.
    fn serve(&self, handler: Arc<dyn Handler>);
}

/// Handles the calls of other servers.
#[async_trait]
pub trait Handler: Send + Sync + 'static {
    /// The other end of [`Network::call`] and [`Network::notify`].
    async fn call(&self, from: &PeerIdentity, method: &str, body: Bytes) -> Result<Bytes, Refusal>;

    /// The other end of [`Network::stream`].
    async fn stream(
        &self,
        from: &PeerIdentity,
        method: &str,
        body: Bytes,
    ) -> Result<ByteStream, Refusal>;

    /// The other end of [`Network::duplex`].
    async fn duplex(
        &self,
        _from: &PeerIdentity,
        method: &str,
        _incoming: ByteStream,
    ) -> Result<ByteStream, Refusal> {
        Err(Refusal::new(RefusalCode::UnknownMethod, method))
    }
}

/// A handler's error response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {message}")]
pub struct Refusal {
    pub code: RefusalCode,
    pub message: String,
}

impl Refusal {
    pub fn new(code: RefusalCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
        }
    }
}

/// The class of a refusal, for the caller to act on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefusalCode {
    /// The peer is starting, stopping, or the wrong server for this call. Retry, perhaps on another.
    Unavailable,
    /// The peer is overloaded. Retry later.
    Busy,
    /// There is not enough disk space.
    NoSpace,
    /// The caller is not a server of this cluster.
    Forbidden,
    /// The peer does not know this method: it runs another version.
    UnknownMethod,
    /// The message is malformed or too large.
    Invalid,
    /// The peer tried and failed.
    Failed,
}

impl fmt::Display for RefusalCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unavailable => "unavailable",
            Self::Busy => "busy",
            Self::NoSpace => "out of disk space",
            Self::Forbidden => "forbidden",
            Self::UnknownMethod => "unknown method",
            Self::Invalid => "invalid message",
            Self::Failed => "failed",
        })
    }
}

/// Why a call failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NetworkError {
    /// The connection failed or broke. If it broke during the call, that may have been executed.
    #[error("{peer} is unreachable: {reason}")]
    Unreachable { peer: String, reason: String },
    /// The deadline passed. The call may have been carried out.
    #[error("{peer} did not answer within {} ms", .after.as_millis())]
    TimedOut { peer: String, after: Duration },
    /// The peer responded with a [`Refusal`], or the message is too large to send.
    #[error("{peer} refused: {code}: {message}")]
    Refused {
        peer: String,
        code: RefusalCode,
        message: String,
    },
}
