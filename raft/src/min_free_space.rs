//! The minimum free disk space below which a follower refuses entries and snapshots.
//!
//! A failed log write stops the server, and RocksDB may stay failed after a full disk. So a follower below the minimum lags, still votes,
//! and catches up when space is free again. One that the quorum needs keeps accepting entries ([`crate::Node::is_needed`]), because
//! freeing space takes commits too. A leader always writes its own log; the layer above moves leadership.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use seams::Directory;
use tokio::time::Instant;

/// The disk is measured so often at the most; what was taken since is counted.
const MEASURE_EVERY: Duration = Duration::from_millis(250);
/// A leader that has not said for so long that it needs this server has gone, or does not any more.
const NEEDED_FOR: Duration = Duration::from_secs(10);
/// What a snapshot has to find free, for it flushes what is in memory: one that fails ends its server.
const SNAPSHOT_BYTES: u64 = 32 << 20;
/// What is kept for others leaves so many times the floor, which is a quarter of what users' writes have to leave.
const SPARED: u64 = 4;

/// How often a leader tries again with a server that has no room for entries, and with one that has none for a snapshot.
pub(crate) const ENTRIES_EVERY: Duration = Duration::from_secs(1);
pub(crate) const SNAPSHOT_EVERY: Duration = Duration::from_secs(10);
/// What is not asked for again within so many times as long is no longer refused.
const TRIES: u32 = 3;

pub(crate) struct MinFreeSpace {
    directory: Arc<dyn Directory>,
    /// In bytes; zero for none.
    keep_free: Arc<AtomicU64>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// When, and what was free then, less what was taken since. A disk that can't be measured has room: its writes tell soon enough.
    measured: Option<(Instant, u64)>,
    needed: Option<Instant>,
    /// What was refused last and why, and until when that counts.
    refused: Option<(String, Instant)>,
}

impl MinFreeSpace {
    pub(crate) fn new(directory: Arc<dyn Directory>, keep_free: Arc<AtomicU64>) -> Self {
        Self {
            directory,
            keep_free,
            state: Mutex::default(),
        }
    }

    /// What may still be filled for others, in bytes: that one is away must not be why no user can write.
    pub(crate) fn spare(&self) -> u64 {
        let free = self.free(&mut self.lock());
        free.saturating_sub(self.bytes().saturating_mul(SPARED))
    }

    /// Whether a snapshot can be taken.
    pub(crate) fn takes_snapshot(&self) -> bool {
        self.free(&mut self.lock()) >= SNAPSHOT_BYTES
    }

    /// The leader says whether there is a majority without this server.
    pub(crate) fn is_needed(&self, needed: bool) {
        self.lock().needed = needed.then(Instant::now);
    }

    /// Whether entries of so many bytes are taken.
    pub(crate) fn takes(&self, bytes: u64) -> bool {
        let mut state = self.lock();
        let (free, floor) = (self.free(&mut state), self.bytes());
        let is_needed = |at: Instant| at.elapsed() < NEEDED_FOR;
        if free >= floor || state.needed.is_some_and(is_needed) {
            if let Some((_, free)) = &mut state.measured {
                *free = free.saturating_sub(bytes);
            }
            state.takes_again();
            return true;
        }
        let why = format!(
            "refusing log entries: the disk has {} MiB free, and {} MiB must stay free",
            free >> 20,
            floor >> 20
        );
        state.refuses(why, ENTRIES_EVERY);
        false
    }

    /// Why there is no room for a snapshot of so many bytes.
    pub(crate) fn fits(&self, bytes: u64) -> Result<(), String> {
        let mut state = self.lock();
        state.measured = None;
        let (free, floor) = (self.free(&mut state), self.bytes());
        if free >= bytes.saturating_add(floor) {
            state.takes_again();
            return Ok(());
        }
        let why = format!(
            "a snapshot of {} MiB does not fit: the disk has {} MiB free, and {} MiB must stay free",
            bytes >> 20,
            free >> 20,
            floor >> 20
        );
        state.refuses(why.clone(), SNAPSHOT_EVERY);
        Err(why)
    }

    /// Why this server falls behind the others, if it does for want of room.
    pub(crate) fn refusal(&self) -> Option<String> {
        let state = self.lock();
        let refused = state.refused.as_ref();
        let lately = refused.filter(|(_, until)| Instant::now() < *until);
        lately.map(|(why, _)| why.clone())
    }

    fn bytes(&self) -> u64 {
        self.keep_free.load(Ordering::Relaxed)
    }

    fn free(&self, state: &mut State) -> u64 {
        let lately = |(at, _): &(Instant, u64)| at.elapsed() < MEASURE_EVERY;
        match state.measured.filter(lately) {
            Some((_, free)) => free,
            None => {
                let free = self.directory.room().map_or(u64::MAX, |room| room.free);
                state.measured = Some((Instant::now(), free));
                free
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn refuses(&mut self, why: String, again: Duration) {
        if self.refused.is_none() {
            tracing::warn!(
                why,
                "low disk space; replication to this server is paused until space is freed"
            );
        }
        self.refused = Some((why, Instant::now() + TRIES * again));
    }

    fn takes_again(&mut self) {
        if self.refused.take().is_some() {
            tracing::info!("disk space is available again; replication resumes");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft_storage::FileDirectory;

    #[test]
    fn what_is_kept_for_others_leaves_four_times_the_floor() {
        let folder = tempfile::tempdir().unwrap();
        let directory = Arc::new(FileDirectory::open(folder.path()).unwrap());
        let free = directory.room().unwrap().free;
        let spare = |keep_free: u64| {
            let keep_free = Arc::new(AtomicU64::new(keep_free));
            MinFreeSpace::new(directory.clone(), keep_free).spare()
        };
        // Far from a quarter, for others write to this disk too.
        assert!(spare(free / 8) > 0);
        assert_eq!(spare(free / 2), 0);
        assert_eq!(spare(u64::MAX), 0);
    }
}
