//! How much history the cluster keeps: the rules in force, the estimate of history's size, and the namespaces' budgets.
//!
//! The policy is replicated. Everything here is one server's own, in memory, and is derived again after a restart.

pub mod budget;
pub mod defaults;
mod ledger;
pub mod meter;
pub mod peers;
pub mod plan;
pub mod rules;
pub mod sample;

use crate::Replica;
use crate::config::HistoryRetention;
use eventstore::Time;
use eventstore_disk::ReadError;
use meter::{Meter, Size};
use plan::Blocker;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

/// The last revision that the archive is known to have, or 0 while that is unknown. `None` if this server has no archive.
pub type Archived = Box<dyn Fn() -> Option<u64> + Send + Sync>;

/// One server's part in retention.
#[derive(Default)]
pub struct RetentionState {
    configured: OnceLock<(HistoryRetention, Archived)>,
    /// Locked during disk reads, so status and metrics read `size` instead.
    meter: tokio::sync::Mutex<Meter>,
    size: Mutex<Option<Size>>,
    blocker: Mutex<Option<Blocker>>,
    pub budgets: budget::Budgets,
}

impl RetentionState {
    /// Call it once, before compaction starts.
    pub fn configure(&self, flags: HistoryRetention, archived: Archived) {
        self.configured.get_or_init(|| (flags, archived));
    }

    /// This server's retention flags.
    pub fn flags(&self) -> HistoryRetention {
        let configured = self.configured.get();
        configured.map(|(flags, _)| *flags).unwrap_or_default()
    }

    fn archived(&self) -> Option<u64> {
        self.configured.get().and_then(|(_, archived)| archived())
    }

    /// The last measurement; `None` just after the start.
    pub fn size(&self) -> Option<Size> {
        *lock(&self.size)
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

/// The last revision at or before a time of the continuous clock; `None` if retained history starts later. Ages are measured on
/// that clock, so that a step of calendar time prunes nothing.
fn revision_at(replica: &Replica, clock: Time) -> Result<Option<u64>, ReadError> {
    match replica.store().revision_at_clock(clock) {
        Err(ReadError::Compacted { .. }) => Ok(None),
        found => found,
    }
}
