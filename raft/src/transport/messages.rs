//! The method names and bodies of the RPCs. bincode is positional, so the order of fields and variants is the wire format.

use serde::{Deserialize, Serialize};

use crate::codec::WireVote;
use crate::membership::Identity;
use crate::snapshot::WireSnapshotMeta;
use crate::types::{NodeId, Position};

pub(crate) const APPEND: &str = "raft.append";
pub(crate) const VOTE: &str = "raft.vote";
pub(crate) const PRE_VOTE: &str = "raft.pre-vote";
pub(crate) const TRANSFER: &str = "raft.transfer";
/// Asks whether a server would accept a leadership transfer.
pub(crate) const MAY_LEAD: &str = "raft.may-lead";
/// The exchange between peers.
pub(crate) const EXCHANGE: &str = "raft.exchange";
/// Always refused. Release 0.6 calls it after a refused exchange, and would admit a peer that lacks the method without any proof.
pub(crate) const WITNESS: &str = "raft.witness";
pub(crate) const READ: &str = "raft.read";
/// Like `READ`, with the requesting member's vote.
pub(crate) const READ_WITH_VOTE: &str = "raft.read-by";
/// Asks a follower for its vote, to confirm the leader's own reads.
pub(crate) const READ_VOTE: &str = "raft.read-vote";
pub(crate) const SNAPSHOT_BEGIN: &str = "raft.snapshot-begin";
pub(crate) const SNAPSHOT_CHUNK: &str = "raft.snapshot-chunk";
pub(crate) const SNAPSHOT_END: &str = "raft.snapshot-end";
/// A damaged server's calls to the donor of its rebuild. `COPY_READ` opens a stream of one chunk.
pub(crate) const COPY_BEGIN: &str = "raft.copy-begin";
pub(crate) const COPY_READ: &str = "raft.copy-read";
pub(crate) const COPY_END: &str = "raft.copy-end";

/// A message between servers.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Message<T> {
    pub(crate) from: Identity,
    pub(crate) body: T,
}

/// The header of an AppendEntries request. The entries follow it ([`crate::codec::encode_with_entries`]).
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Append {
    /// The leader's clock, once it has one.
    pub(crate) clock_ms: Option<u64>,
    /// The pairs of server id and disk id that the leader knows.
    pub(crate) known: Vec<(NodeId, u64)>,
    pub(crate) vote: WireVote,
    pub(crate) previous: Option<Position>,
    pub(crate) committed: Option<Position>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AppendReply {
    pub(crate) wall_ms: u64,
    pub(crate) outcome: AppendOutcome,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum AppendOutcome {
    Success,
    Partial(Option<Position>),
    Conflict,
    HigherVote(WireVote),
    /// The follower is out of disk space.
    NoSpace,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RequestVote {
    pub(crate) vote: WireVote,
    pub(crate) last: Option<Position>,
    pub(crate) transfer: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct VoteReply {
    pub(crate) vote: WireVote,
    pub(crate) granted: bool,
    pub(crate) last: Option<Position>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Transfer {
    pub(crate) vote: WireVote,
    pub(crate) to: NodeId,
    pub(crate) last: Option<Position>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum TransferReply {
    Accepted,
    VoteChanged {
        expected: WireVote,
        actual: WireVote,
    },
    NotFlushed {
        expected: Option<Position>,
        actual: Option<Position>,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotBegin {
    pub(crate) transfer: u64,
    pub(crate) vote: WireVote,
    pub(crate) meta: WireSnapshotMeta,
    /// Name and length.
    pub(crate) files: Vec<(String, u64)>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotEnd {
    pub(crate) transfer: u64,
    pub(crate) vote: WireVote,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct CopyBegin {
    pub(crate) transfer: u64,
    /// The copy must include this entry, because the receiver retains only later ones.
    pub(crate) min_index: u64,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct CopyOffer {
    pub(crate) position: Position,
    /// Name and length.
    pub(crate) files: Vec<(String, u64)>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CopyRead {
    pub(crate) transfer: u64,
    pub(crate) file: String,
    pub(crate) offset: u64,
}
