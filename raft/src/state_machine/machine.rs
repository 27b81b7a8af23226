//! The trait through which committed entries are applied, and snapshots are taken and installed.
//!
//! Any error is final: the machine may then differ from its replicas, so the node stops and reports why.

use std::sync::Arc;

use bytes::Bytes;
use seams::DiskError;

use crate::term::AllowsTermIds;
use crate::types::Position;

/// A deterministic state machine, to which every server applies the entries in log order.
pub trait Machine: Send + 'static {
    /// The position and membership that were written with the last batch.
    fn applied(&self) -> Result<Applied, MachineError>;

    /// Applies a batch of entries. Their effects, the last position and the last membership must be written atomically, but need not be
    /// durable yet.
    fn apply(&mut self, batch: Vec<Committed>) -> Result<(), MachineError>;

    /// Whether a few KiB can be applied now without waiting for a lock or the disk.
    fn can_apply_without_blocking(&self) -> bool;

    /// The name of its database in the data directory.
    fn database(&self) -> String;

    /// The log's clock as stamped on the last entry applied, in milliseconds; zero where there is none.
    fn clock_ms(&self) -> u64;

    /// Returns a function that reads the offset of calendar time from any thread.
    fn calendar_offset(&self) -> CalendarOffset {
        Box::new(|| None)
    }

    /// Returns a function that tells from any thread whether new terms may have ids.
    fn allows_term_ids(&self) -> AllowsTermIds {
        Box::new(|| true)
    }

    /// Its part of the exchange between peers.
    fn reporter(&self) -> Option<Arc<dyn Reporter>> {
        None
    }

    /// Makes all that was applied durable.
    fn flush(&mut self) -> Result<(), MachineError>;

    /// Returns a function that flushes from another thread, concurrently with `apply`.
    fn flusher(&self) -> Flusher;

    /// The last applied index that is durable. The log may be purged up to it.
    fn flushed(&self) -> Option<u64>;

    /// Creates a durable checkpoint of the database, named `into`, in the data directory.
    fn checkpoint(&mut self, into: &str) -> Result<(), MachineError>;

    /// Replaces the state with the verified and synced snapshot `from`, and takes ownership of that database. The switch must be atomic
    /// under a crash, and durable on return. In a rebuild, `from` is at the position that is already applied.
    ///
    /// Fails without changing the state unless `from` is at the position `expected`.
    fn install(&mut self, from: &str, expected: Option<Position>) -> Result<(), MachineError>;
}

/// What the layer above adds to the exchange between peers. Its methods may read the disk.
pub trait Reporter: Send + Sync {
    /// This server's report to a peer, whose last report is `theirs`.
    fn report(&self, theirs: Option<&[u8]>) -> Bytes;

    /// Whether the peer's report shows that it has applied other entries than this server. None if this server cannot tell. It is asked
    /// only about history whose terms have no ids.
    fn has_other_entries(&self, theirs: &[u8]) -> Option<bool>;
}

/// Reads calendar time minus the log's clock at the last applied entry, in milliseconds. `None` while the log cannot record steps.
pub type CalendarOffset = Box<dyn Fn() -> Option<i64> + Send + Sync>;

/// Makes everything durable that the state machine has applied by the time of the call.
pub type Flusher = Box<dyn Fn() -> Result<(), MachineError> + Send>;

/// How far a state machine has applied the log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Applied {
    /// The last entry applied.
    pub position: Option<Position>,
    /// The last applied [`Committed::membership`], or empty.
    pub membership: Bytes,
}

/// A committed entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    pub position: Position,
    /// The appended bytes. `None` for Raft's own entries, which still advance the position.
    pub payload: Option<Bytes>,
    /// An opaque membership, which the state machine must store and return in [`Applied`].
    pub membership: Option<Bytes>,
}

/// A fatal error of the state machine.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MachineError(pub String);

impl From<DiskError> for MachineError {
    fn from(error: DiskError) -> Self {
        Self(error.to_string())
    }
}
