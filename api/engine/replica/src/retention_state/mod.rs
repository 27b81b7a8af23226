//! What one server knows for retention besides the replicated policy. It is in memory, and is derived again after a restart.

mod debts;
pub(crate) mod estimate;
pub(crate) mod ledger;

use crate::config::HistoryRetention;
use debts::Budgets;
use estimate::Meter;
use eventstore::Text;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

/// Estimates for one server.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Size {
    /// Retained history, without what is pruned and not yet freed.
    pub bytes: u64,
    /// The average over the last day.
    pub growth_bytes_per_day: u64,
    /// The age of the oldest retained event.
    pub age_s: u64,
    /// How far back history will reach at this growth; `None` if nothing limits it.
    pub reach_s: Option<u64>,
    /// Bytes on disk for each byte that `Store::stored_bytes` counts.
    pub scale: f64,
}

/// What keeps history that the size bound would remove.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blocker {
    Hold {
        name: Text,
        revision: u64,
    },
    /// The archive has history up to this revision; 0 if that is unknown.
    Archive {
        revision: u64,
    },
    /// A backup is reading from this revision on.
    Backup {
        revision: u64,
    },
}

/// The last revision that the archive is known to have, or 0 while that is unknown. `None` if this server has no archive.
pub type Archived = Box<dyn Fn() -> Option<u64> + Send + Sync>;

/// One server's part in retention.
#[derive(Default)]
pub struct RetentionState {
    configured: OnceLock<(HistoryRetention, Archived)>,
    /// Locked during disk reads, so status and metrics read `size` instead.
    pub(crate) meter: tokio::sync::Mutex<Meter>,
    size: Mutex<Option<Size>>,
    blocker: Mutex<Option<Blocker>>,
    pub budgets: Budgets,
}

impl RetentionState {
    /// Call it once, before compaction starts.
    pub fn configure(&self, flags: HistoryRetention, archived: Archived) {
        self.configured.get_or_init(|| (flags, archived));
    }

    /// This server's retention flags.
    pub fn flags(&self) -> HistoryRetention {
        let configured = self.configured.get();
        configured.map_or_default(|(flags, _)| *flags)
    }

    pub(crate) fn archived(&self) -> Option<u64> {
        self.configured.get().and_then(|(_, archived)| archived())
    }

    /// The last measurement; `None` just after the start.
    pub fn size(&self) -> Option<Size> {
        *lock(&self.size)
    }

    pub(crate) fn set_size(&self, size: Size) {
        *lock(&self.size) = Some(size);
    }

    /// What kept this server, as the leader, from pruning to the size bound at its last attempt.
    pub fn blocker(&self) -> Option<Blocker> {
        lock(&self.blocker).clone()
    }

    pub(crate) fn set_blocker(&self, blocker: Option<Blocker>) {
        *lock(&self.blocker) = blocker;
    }
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
