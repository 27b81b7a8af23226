//! Settings for history retention and the disk reserve.

pub use eventstore::Retain;
use std::fmt;

/// A server's retention flags. The leader's replace parts of the cluster's policy. `Forever` stands for a flag that is not given.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HistoryRetention {
    pub all: Retain,
    /// The retention of Events and Leases, if it is shorter than `all`.
    pub ephemeral: Retain,
}

impl HistoryRetention {
    /// Stands for a flag that says `forever`, which also replaces the policy.
    const UNLIMITED: Retain = Retain::Revisions(u64::MAX);

    pub fn of_flags(all: Option<Retain>, ephemeral: Option<Retain>) -> Self {
        let [all, ephemeral] = [all, ephemeral].map(|flag| match flag {
            Some(Retain::Forever) => Self::UNLIMITED,
            flag => flag.unwrap_or_default(),
        });
        Self { all, ephemeral }
    }

    pub fn given_all(&self) -> Option<Retain> {
        Self::value(self.all)
    }

    pub fn given_ephemeral(&self) -> Option<Retain> {
        Self::value(self.ephemeral)
    }

    /// The flags that are given, by their names without dashes.
    pub fn given(&self) -> impl Iterator<Item = (&'static str, Retain)> + use<> {
        let all = self.given_all().map(|keep| ("history-retention", keep));
        let ephemeral = self.given_ephemeral();
        let ephemeral = ephemeral.map(|keep| ("ephemeral-history-retention", keep));
        all.into_iter().chain(ephemeral)
    }

    fn value(stored: Retain) -> Option<Retain> {
        match stored {
            Retain::Forever => None,
            Self::UNLIMITED => Some(Retain::Forever),
            keep => Some(keep),
        }
    }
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
