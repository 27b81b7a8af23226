//! `StoreError` is a fault of this server: I/O, corruption, or a log that it cannot apply.
//! `ReadError` adds faults of the request: a revision that is compacted or in the future.

use eventstore::{CodecError, Position, UnsupportedVersion};
use seams::DiskError;

#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A record is corrupt. `what` identifies it, for example by an object's key and revision.
    #[error("database {database}: {what}: corrupt: {detail}")]
    Corrupt {
        database: String,
        what: String,
        detail: String,
    },
    /// A record is absent. That is corruption, unless it was pruned during the read.
    #[error("database {database}: {what}: corrupt: record is missing")]
    Missing { database: String, what: String },
    /// A committed entry that this program cannot read.
    #[error("failed to decode log entry {}.{}: {error}", position.term, position.index)]
    Entry {
        position: Position,
        error: CodecError,
    },
    #[error(transparent)]
    Level(#[from] UnsupportedVersion),
    #[error("log position {}.{} is out of order: position {}.{} is already applied", given.term, given.index, applied.term, applied.index)]
    OutOfOrder { applied: Position, given: Position },
    #[error("snapshot {name} is at log position {}.{}, expected {}.{}", actual.term, actual.index, expected.term, expected.index)]
    WrongSnapshot {
        name: String,
        actual: Position,
        expected: Position,
    },
    /// An earlier write failed or was interrupted, and may or may not be on disk. The store is read-only until it is reopened.
    #[error("the store is read-only because an earlier write failed ({0}); restart the server")]
    Broken(String),
    #[error("too many waiting {what} (limit {limit}); retry later")]
    TooMany { what: &'static str, limit: usize },
    #[error(transparent)]
    OverBudget(#[from] crate::read_budget::OverBudget),
}

impl StoreError {
    /// Whether stored data is corrupt or missing.
    pub fn is_corrupt(&self) -> bool {
        match self {
            Self::Corrupt { .. } | Self::Missing { .. } => true,
            Self::Disk(error) => error.is_corrupt(),
            Self::Entry { .. }
            | Self::Level(_)
            | Self::OutOfOrder { .. }
            | Self::WrongSnapshot { .. }
            | Self::Broken(_)
            | Self::OverBudget(_)
            | Self::TooMany { .. } => false,
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The revision is before the horizon, so its history may have been removed.
    #[error("revision {asked} has been compacted: history starts at revision {horizon}")]
    Compacted { asked: u64, horizon: u64 },
    /// A restore skipped the revision. The previous cluster may have issued it, but the backup did not include it, so its state is unknown.
    #[error(
        "revision {asked} was lost in a restore: the history of the previous cluster ends at revision {ends}"
    )]
    Lost { asked: u64, ends: u64 },
    /// The revision is not an event's last, so reading from it would start with part of an event.
    #[error("revision {asked} is inside an event, which ends at revision {ends}")]
    Inside { asked: u64, ends: u64 },
    #[error("revision {asked} is in the future: this server is at revision {current}")]
    FutureRevision { asked: u64, current: u64 },
    #[error(transparent)]
    Ambiguous(#[from] eventstore::AmbiguousTime),
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl From<DiskError> for ReadError {
    fn from(error: DiskError) -> Self {
        Self::Store(error.into())
    }
}
