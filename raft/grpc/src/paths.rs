//! The gRPC paths of the peer protocol: one service per kind of call, followed by the method name.

use http::uri::PathAndQuery;

/// The prefix of every path of [`crate::PeerService`].
pub const PEER_PATH_PREFIX: &str = "/reckon.peer.v1.";
pub(crate) const CALL_PATH: &str = "/reckon.peer.v1.Peer/";
pub(crate) const CALLS_PATH: &str = "/reckon.peer.v1.PeerCalls/";
pub(crate) const STREAM_PATH: &str = "/reckon.peer.v1.PeerStream/";
pub(crate) const DUPLEX_PATH: &str = "/reckon.peer.v1.PeerDuplex/";

pub(crate) fn path(prefix: &str, method: &'static str) -> PathAndQuery {
    PathAndQuery::try_from(format!("{prefix}{method}"))
        .expect("method names are constants of letters, dots and dashes")
}
