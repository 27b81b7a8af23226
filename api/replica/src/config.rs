//! Settings for history retention and the disk reserve.

pub use eventstore::Retain;
use std::fmt;

/// How long history is kept. The leader's settings apply to the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HistoryRetention {
    pub all: Retain,
    /// The retention of Events and Leases, if it is shorter than `all`.
    pub ephemeral: Retain,
}

/// The space to keep free on the data directory's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskReserve {
    /// A percentage of the disk's total size.
    Percent(u8),
    Bytes(u64),
}

impl DiskReserve {
    /// The reserve in bytes, on a disk of `total` bytes.
    pub fn of(self, total: u64) -> u64 {
        match self {
            Self::Percent(percent) => (u128::from(total) * u128::from(percent) / 100) as u64,
            Self::Bytes(bytes) => bytes,
        }
    }
}

/// The syntax of `--disk-reserve`.
impl fmt::Display for DiskReserve {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Percent(percent) => write!(f, "{percent}%"),
            Self::Bytes(bytes) => write!(f, "{bytes}"),
        }
    }
}

impl Default for DiskReserve {
    fn default() -> Self {
        Self::Percent(5)
    }
}
