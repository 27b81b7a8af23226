//! Raft's RPCs over [`seams::Network`]: the messages and the sending side.
//!
//! Every request and response carries its sender's identity, which the receiver checks. AppendEntries also carries the log's clock, and
//! its response the follower's wall clock.

mod admission;
mod bandwidth;
mod client;
mod commit_notice;
mod exchange;
pub(crate) mod messages;
mod peer_table;
mod redirect;
mod send_snapshot;
mod shared;

pub use bandwidth::transfer_time;
pub(crate) use client::ClientFactory;
pub(crate) use peer_table::{PeerTable, Summary};
pub(crate) use redirect::Redirecting;
pub(crate) use shared::TransportShared;
