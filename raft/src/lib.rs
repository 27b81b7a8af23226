//! Raft consensus for one server, on top of openraft.
//!
//! A [`Node`] is one member of a Raft cluster. The leader appends opaque entries to its log and replicates them. An entry is committed
//! once a majority of the voters has synced it to disk, and every member applies committed entries, in log order, to the state machine
//! ([`Machine`]) that the caller supplies. Followers elect a new leader, after a pre-vote, when heartbeats stop. Reads are linearizable
//! by read index. Snapshots bound the log and bring lagging followers up to date. Members join as learners and change by joint consensus.
//!
//! ```text
//! Node::append ──▶ leader's log ──AppendEntries──▶ followers' logs
//!                       │ synced on a majority: committed
//!                       ▼
//!                 state machine ──checkpoint──▶ snapshot ──InstallSnapshot──▶ a follower behind the purged log
//! ```
//!
//! | module | job |
//! |---|---|
//! | `node` | the public API, start-up, background tasks, the handler of incoming RPCs, and rebuilding a damaged state |
//! | `read_index` | linearizable reads |
//! | `transport` | RPC messages and their sending side, the exchange between peers, and which messages may pass |
//! | `election` | when this server may campaign |
//! | `membership` | identities, the authorization of peers, and which membership changes are safe |
//! | `clock` | the log's clock, which the leader stamps on entries |
//! | `state_machine` | the [`Machine`] trait, and applying committed entries to it |
//! | `snapshot` | keeping, reading and receiving snapshots |
//! | `log_store` | the durable log and vote |
//! | `ancestry` | whether two servers share a history |
//! | `term` | terms with a random id |
//! | `offline` | reading a stopped server's log, and recovery after a lost quorum |
//!
//! Imports point down the table, except that `offline` stands on top. Disk, network, wall clock, threads and randomness come from
//! [`seams::Seams`], so the simulation runs this code unchanged. No openraft type appears in the public API.

// Lets the unit tests reuse the integration tests' state machine, which imports this crate by name.
#[cfg(test)]
extern crate self as raft;

mod ancestry;
mod clock;
mod codec;
mod durations;
mod election;
mod log_store;
mod membership;
mod min_free_space;
mod node;
mod offline;
mod read_index;
mod snapshot;
mod state_machine;
mod status;
mod term;
mod transport;
mod types;

pub use ancestry::Ancestry;
pub use clock::{COUNTED_STOP_MS, MajorityOffset, resume_ms};
pub use durations::{DurationHistogram, HistogramSnapshot};
pub use election::Rollback;
pub use membership::{LAG_MAX, MemberProgress, RejectionKind, ReplicationStatus, how_to_rebuild};
pub use node::{
    APPENDS_BYTES_MAX, APPENDS_MAX, AppendError, ChangeError, ENTRY_BYTES_MAX, Node, NodeConfig,
    NodeMetrics, PeerView, RebuildError, RollbackWitness, StartError, StateCopy, Timings,
    TransferError,
};
pub use offline::{DiskIdentity, Offline, bootstrap_from_state};
pub use read_index::ReadError;
pub use state_machine::{
    Applied, CalendarOffset, Committed, Flusher, Machine, MachineError, Reporter,
};
pub use status::{Role, Status};
pub use term::{AllowsTermIds, term_number};
pub use transport::transfer_time;
pub use types::{Member, NodeId, Position};
