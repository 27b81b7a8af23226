//! Settings for history retention and the disk reserve.

use std::fmt;

/// For how long history is kept; the leader's flags count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HistoryRetention {
    pub all: Retain,
    /// Of Events and Leases, if that is shorter.
    pub ephemeral: Retain,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Retain {
    #[default]
    Forever,
    AgeS(u64),
    /// The newest so many.
    Revisions(u64),
}

/// As `--history-retention` takes it.
impl fmt::Display for Retain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Forever => f.write_str("forever"),
            Self::AgeS(age_s) => write!(f, "{age_s}s"),
            Self::Revisions(revisions) => write!(f, "{revisions}"),
        }
    }
}

/// What is to stay free of the disk that the data directory lies on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskReserve {
    /// Of the whole disk.
    Percent(u8),
    Bytes(u64),
}

impl DiskReserve {
    /// In bytes, on a disk of so many.
    pub fn of(self, total: u64) -> u64 {
        match self {
            Self::Percent(percent) => (u128::from(total) * u128::from(percent) / 100) as u64,
            Self::Bytes(bytes) => bytes,
        }
    }
}

/// As `--disk-reserve` takes it.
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
