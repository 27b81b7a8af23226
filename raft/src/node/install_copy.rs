//! The second half of a rebuild: applies this server's own log to the copy until it is level with the state in use, and switches to it.
//!
//! The switch leaves the applied position unchanged, so neither Raft nor a reader sees the state go back or skip ahead.

use std::io;
use std::time::Duration;

use openraft::RaftLogReader;
use seams::Worker;
use tokio::time::timeout;

use super::Node;
use super::fetch_copy::{RebuildError, StateCopy};
use crate::state_machine::{Machine, committed};

/// How long this server may take to reach the position of a copy that is ahead of it.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);
/// The copy catches up in rounds while apply goes on, until a round has at most this many entries or the rounds are used up. Apply is
/// paused for the rest.
const PAUSED_ENTRIES: u64 = 100;
const ROUNDS_MAX: usize = 10;
const BATCH_ENTRIES_MAX: u64 = 1_000;

impl Node {
    /// Replaces the state with `copy`, which `staged` has open and the caller has verified. `check` runs when both have applied the same
    /// entries, and may refuse the copy. Call [`Self::replace_snapshot`] afterwards, because the snapshot shares the old state's files.
    pub async fn install_copy(
        &self,
        copy: StateCopy,
        mut staged: Box<dyn Machine>,
        worker: &dyn Worker,
        check: Box<dyn FnOnce() -> Result<(), String> + Send>,
    ) -> Result<(), RebuildError> {
        let machine = &self.inner.machine;
        let (actual, expected) = (staged.applied()?.position, copy.position);
        if actual != Some(expected) {
            let why = format!("the copy is at position {actual:?}, expected {expected:?}");
            return Err(RebuildError::Abandoned(why));
        }
        let mut at = expected.index;
        let caught_up = timeout(CATCH_UP_TIMEOUT, machine.wait_applied(at));
        if caught_up.await.is_err() {
            let why = format!("this server has not applied log entry {at}, which the copy has");
            return Err(RebuildError::Abandoned(why));
        }
        for _ in 0..ROUNDS_MAX {
            let (from, to) = (at, machine.applied_index());
            staged = self.replay(staged, from, to, worker).await?;
            at = to;
            if to - from <= PAUSED_ENTRIES {
                break;
            }
        }
        let _paused = machine.pause().await;
        let to = machine.applied_index();
        let staged = self.replay(staged, at, to, worker).await?;
        let close = move || {
            drop(staged);
            check()
        };
        let checked = seams::run(worker, close).await?;
        checked.map_err(RebuildError::Abandoned)?;
        Ok(machine.switch_to_copy(copy.snapshot.clone()).await?)
    }

    /// Takes a new snapshot now, so that the previous one's files are released.
    pub async fn replace_snapshot(&self) -> io::Result<()> {
        if !self.inner.transport.min_free_space.can_take_snapshot() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.inner.machine.take_snapshot().await.map(drop)
    }

    /// Applies the entries `after + 1..=to` to `staged`, and flushes it.
    async fn replay(
        &self,
        mut staged: Box<dyn Machine>,
        mut after: u64,
        to: u64,
        worker: &dyn Worker,
    ) -> Result<Box<dyn Machine>, RebuildError> {
        let mut log = self.inner.log.clone();
        while after < to {
            let (first, end) = (after + 1, to.min(after + BATCH_ENTRIES_MAX) + 1);
            let entries = log.limited_get_log_entries(first, end).await?;
            if entries.first().map(|entry| entry.log_id.index) != Some(first) {
                let why = format!("log entry {first}, which the copy needs, has been purged");
                return Err(RebuildError::Abandoned(why));
            }
            after += entries.len() as u64;
            let batch = entries.iter().map(committed).collect();
            staged = seams::run(worker, move || staged.apply(batch).map(|()| staged)).await??;
        }
        Ok(seams::run(worker, move || staged.flush().map(|()| staged)).await??)
    }
}
