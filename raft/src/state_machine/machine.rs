//! The trait through which committed entries are applied, and snapshots are taken and installed.
//!
//! Any error is final: the machine may then differ from its replicas, so the node stops and reports why.

use bytes::Bytes;
use seams::DiskError;

use crate::types::Position;

/// A state that entries are applied to, in the order of the log, the same on every server.
pub trait Machine: Send + 'static {
    /// Where it stands, as written with the effects of the last group.
    fn applied(&self) -> Result<Applied, MachineError>;

    /// Applies a group. What it does, the last entry's position and the last membership in it are written as one batch;
    /// it need not be durable yet.
    fn apply(&mut self, group: Vec<Committed>) -> Result<(), MachineError>;

    /// Whether a few KiB are applied in a moment: nobody else is at it, and nothing it does waits for a disk.
    fn takes_at_once(&self) -> bool;

    /// The database that it lives in, by its name in the server's directory.
    fn database(&self) -> String;

    /// The log's clock as stamped on the last entry applied, in milliseconds; zero where there is none.
    fn clock_ms(&self) -> u64;

    /// Makes all that was applied durable.
    fn flush(&mut self) -> Result<(), MachineError>;

    /// The same as work for another thread, beside which groups are applied.
    fn flusher(&self) -> Flusher;

    /// The index up to which what was applied is durable: what the log may forget.
    fn flushed(&self) -> Option<u64>;

    /// A durable copy of its database as it is now, under this name in the server's directory.
    fn checkpoint(&mut self, into: &str) -> Result<(), MachineError>;

    /// Becomes what the copy of another server's checkpoint under this name is, which is verified and synced. From here
    /// on the machine owns that database. The switch is durable when this returns, and whole if the server dies within.
    fn install(&mut self, from: &str) -> Result<(), MachineError>;
}

/// Makes durable what a machine has applied when it is called.
pub type Flusher = Box<dyn Fn() -> Result<(), MachineError> + Send>;

/// Where a machine stands.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Applied {
    /// The last entry applied.
    pub position: Option<Position>,
    /// The membership last applied, as it was handed over; empty where there was none.
    pub membership: Bytes,
}

/// A committed entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    pub position: Position,
    /// What was appended. Raft's own entries carry nothing, and still move the position.
    pub payload: Option<Bytes>,
    /// To be kept, and handed back in [`Applied`].
    pub membership: Option<Bytes>,
}

/// Why a machine could not go on.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MachineError(pub String);

impl From<DiskError> for MachineError {
    fn from(error: DiskError) -> Self {
        Self(error.to_string())
    }
}
