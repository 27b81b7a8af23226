//! The real implementation of [`seams::Network`]: gRPC over mutual TLS, with raw bytes as messages.
//!
//! [`TonicNetwork`] is the client, and verifies the peer's name. [`PeerService`] is mounted on the server's one HTTPS listener under
//! [`PEER_PATH_PREFIX`]. The listener must verify the client certificate (`O=system:reckon:servers`) and put a [`seams::PeerIdentity`] into
//! the request's extensions; a request without one is refused.

mod client;
mod codec;
mod duplex;
mod handler;
mod multiplex;
mod paths;
mod service;
mod status;
mod warnings;

pub use client::{PeerTls, TonicNetwork};
pub use paths::PEER_PATH_PREFIX;
pub use service::PeerService;
