//! openraft's type configuration, and the types that replace openraft's in the public API.
//!
//! As in standard Raft, a term has at most one leader, so (term, index) identifies an entry ([`crate::term`]). openraft's randomness, which sets its election
//! timeouts, is seeded from the server's [`seams::Entropy`] when the node starts.

use std::fmt;

use bytes::Bytes;
use openraft::impls::leader_id_std;
use openraft::rt::deterministic_rng::DeterministicRng;
use openraft::type_config::alias::CommittedLeaderIdOf;
use seams::Peer;
use serde::{Deserialize, Serialize};

use crate::term::{Term, WithTermSource};

/// A server's id. It is never reused for another disk, even after the server's removal.
pub type NodeId = u64;

/// An entry's place in the log.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct Position {
    /// The term of the leader that appended it.
    pub term: u64,
    pub index: u64,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", Term(self.term), self.index)
    }
}

/// A server of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub peer: Peer,
    /// False for a learner.
    pub voter: bool,
}

/// A server's name and address, as stored in openraft's membership.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Address {
    pub name: String,
    pub address: String,
}

impl Address {
    pub(crate) fn peer(&self, id: NodeId) -> Peer {
        Peer {
            id,
            name: self.name.clone(),
            address: self.address.clone(),
        }
    }
}

impl From<&Peer> for Address {
    fn from(peer: &Peer) -> Self {
        Self {
            name: peer.name.clone(),
            address: peer.address.clone(),
        }
    }
}

/// An entry's content, which is opaque to this crate.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Payload(pub Bytes);

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

openraft::declare_raft_types!(
    pub Types:
        D = Payload,
        R = (),
        NodeId = NodeId,
        Node = Address,
        Term = Term,
        LeaderId = leader_id_std::LeaderId<Term, NodeId>,
        AsyncRuntime = Seeded,
);

/// The runtime, with randomness that is seeded when the node starts.
pub(crate) type Seeded = DeterministicRng<WithTermSource>;

pub(crate) type LogId = openraft::type_config::alias::LogIdOf<Types>;
pub(crate) type Vote = openraft::type_config::alias::VoteOf<Types>;
pub(crate) type Entry = openraft::type_config::alias::EntryOf<Types>;
pub(crate) type EntryPayload = openraft::type_config::alias::PayloadOf<Types>;
pub(crate) type StoredMembership = openraft::type_config::alias::StoredMembershipOf<Types>;
pub(crate) type Membership = openraft::Membership<NodeId, Address>;
pub(crate) type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<Types>;
pub(crate) type Metrics =
    openraft::type_config::alias::WatchReceiverOf<Types, openraft::RaftMetrics<Types>>;

impl From<LogId> for Position {
    fn from(id: LogId) -> Self {
        Self {
            term: id.leader_id.term.0,
            index: id.index,
        }
    }
}

impl From<Position> for LogId {
    fn from(position: Position) -> Self {
        LogId::new(
            CommittedLeaderIdOf::<Types>::new(Term(position.term)),
            position.index,
        )
    }
}
