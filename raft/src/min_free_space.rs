//! The minimum free disk space below which a follower refuses entries and snapshots.
//!
//! A failed log write stops the server, and RocksDB may stay failed after a full disk. So a follower below the minimum lags, still votes,
//! and catches up when space is free again. One that the quorum needs accepts the entries that fit
//! ([`crate::Node::set_needed_for_quorum`]), because freeing space takes commits too. A leader always writes its own log; the layer above
//! limits what it appends, and moves leadership.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use seams::Directory;
use tokio::time::Instant;

/// The shortest interval between measurements of free space. Bytes accepted in between are subtracted.
const MEASURE_INTERVAL: Duration = Duration::from_millis(250);
/// How long the leader's notice that the quorum needs this server is valid. If it is not renewed, the leader or the need is gone.
const NEEDED_TTL: Duration = Duration::from_secs(10);
/// The free space required to take a snapshot, which flushes the memtables. A failed snapshot stops the server. The memtables shrink with
/// the disk, and so does this.
const SNAPSHOT_BYTES: u64 = 32 << 20;
const SNAPSHOT_DISK_DIVISOR: u64 = 64;
/// A follower that the quorum needs always accepts this many bytes at once, which is enough for the entries that prune history.
const SMALL_ENTRIES_BYTES: u64 = 16 << 10;
/// An entry is stored in the log and in the state.
const ENTRY_COPIES: u64 = 2;
/// Log retention for followers leaves this multiple of the minimum free, which is the free space that users' writes require.
const RETENTION_RESERVE_FACTOR: u64 = 4;

/// How often the leader retries entries, and a snapshot, with a follower that is out of disk space.
pub(crate) const ENTRIES_RETRY_INTERVAL: Duration = Duration::from_secs(1);
pub(crate) const SNAPSHOT_RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// A refusal is no longer reported after this many retry intervals without a retry.
const REFUSAL_TTL_INTERVALS: u32 = 3;

pub(crate) struct MinFreeSpace {
    directory: Arc<dyn Directory>,
    /// The minimum in bytes. Zero disables it.
    keep_free: Arc<AtomicU64>,
    snapshot_bytes: u64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The time of the last measurement, and the free bytes less those accepted since. A failed measurement counts as unlimited space,
    /// because writes will reveal a full disk.
    measured: Option<(Instant, u64)>,
    /// The minimum at the last decision about entries.
    minimum: u64,
    needed: Option<Instant>,
    /// The reason for the last refusal, and when it expires.
    refused: Option<(String, Instant)>,
}

impl MinFreeSpace {
    pub(crate) fn new(directory: Arc<dyn Directory>, keep_free: Arc<AtomicU64>) -> Self {
        let total = directory.capacity().map_or(u64::MAX, |disk| disk.total);
        Self {
            directory,
            keep_free,
            snapshot_bytes: SNAPSHOT_BYTES.min(total / SNAPSHOT_DISK_DIVISOR),
            state: Mutex::default(),
        }
    }

    /// The bytes available for retaining the log for followers. A follower that is down must not cause users' writes to be refused.
    pub(crate) fn spare(&self) -> u64 {
        let free = self.free(&mut self.lock());
        free.saturating_sub(self.bytes().saturating_mul(RETENTION_RESERVE_FACTOR))
    }

    /// Whether there is enough free space to take a snapshot.
    pub(crate) fn can_take_snapshot(&self) -> bool {
        self.free(&mut self.lock()) >= self.snapshot_bytes
    }

    /// Records the leader's notice of whether the quorum needs this server.
    pub(crate) fn set_needed_for_quorum(&self, needed: bool) {
        self.lock().needed = needed.then(Instant::now);
    }

    /// Decides whether to accept `bytes` of entries, and accounts for them if so.
    pub(crate) fn admit_entries(&self, bytes: u64) -> bool {
        let mut state = self.lock();
        let minimum = self.bytes();
        // Releasing the ballast raises both the minimum and the free space.
        if std::mem::replace(&mut state.minimum, minimum) < minimum {
            state.measured = None;
        }
        let free = self.free(&mut state);
        let is_needed = |at: Instant| at.elapsed() < NEEDED_TTL;
        let stored = bytes.saturating_mul(ENTRY_COPIES);
        let fits =
            bytes <= SMALL_ENTRIES_BYTES || free.saturating_sub(stored) >= self.snapshot_bytes;
        if free >= minimum || (fits && state.needed.is_some_and(is_needed)) {
            if let Some((_, free)) = &mut state.measured {
                *free = free.saturating_sub(stored);
            }
            state.clear_refusal();
            return true;
        }
        let why = format!(
            "refusing log entries: the disk has {} MiB free, and {} MiB must stay free",
            free >> 20,
            minimum >> 20
        );
        state.record_refusal(why, ENTRIES_RETRY_INTERVAL);
        false
    }

    /// Checks that an incoming snapshot of this size fits.
    pub(crate) fn fits(&self, bytes: u64) -> Result<(), String> {
        let mut state = self.lock();
        state.measured = None;
        let (free, minimum) = (self.free(&mut state), self.bytes());
        if free >= bytes.saturating_add(minimum) {
            state.clear_refusal();
            return Ok(());
        }
        let why = format!(
            "a snapshot of {} MiB does not fit: the disk has {} MiB free, and {} MiB must stay free",
            bytes >> 20,
            free >> 20,
            minimum >> 20
        );
        state.record_refusal(why.clone(), SNAPSHOT_RETRY_INTERVAL);
        Err(why)
    }

    /// The reason, if this server is refusing replication for lack of disk space.
    pub(crate) fn refusal(&self) -> Option<String> {
        let state = self.lock();
        let refused = state.refused.as_ref();
        let recent = refused.filter(|(_, until)| Instant::now() < *until);
        recent.map(|(why, _)| why.clone())
    }

    fn bytes(&self) -> u64 {
        self.keep_free.load(Ordering::Relaxed)
    }

    fn free(&self, state: &mut State) -> u64 {
        let recent = |(at, _): &(Instant, u64)| at.elapsed() < MEASURE_INTERVAL;
        match state.measured.filter(recent) {
            Some((_, free)) => free,
            None => {
                let free = self
                    .directory
                    .capacity()
                    .map_or(u64::MAX, |capacity| capacity.free);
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
    fn record_refusal(&mut self, why: String, retry_interval: Duration) {
        if self.refused.is_none() {
            tracing::warn!(
                why,
                "low disk space; replication to this server is paused until space is freed"
            );
        }
        self.refused = Some((why, Instant::now() + REFUSAL_TTL_INTERVALS * retry_interval));
    }

    fn clear_refusal(&mut self) {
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
    fn retention_leaves_four_times_the_minimum_free() {
        let folder = tempfile::tempdir().unwrap();
        let directory = Arc::new(FileDirectory::open(folder.path()).unwrap());
        let free = directory.capacity().unwrap().free;
        let spare = |keep_free: u64| {
            let keep_free = Arc::new(AtomicU64::new(keep_free));
            MinFreeSpace::new(directory.clone(), keep_free).spare()
        };
        // Wide margins around a quarter, because other processes write to this disk too.
        assert!(spare(free / 8) > 0);
        assert_eq!(spare(free / 2), 0);
        assert_eq!(spare(u64::MAX), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn follower_below_the_minimum_takes_what_fits_if_the_quorum_needs_it() {
        let folder = tempfile::tempdir().unwrap();
        let directory = Arc::new(FileDirectory::open(folder.path()).unwrap());
        let space = MinFreeSpace {
            snapshot_bytes: 8 << 20,
            ..MinFreeSpace::new(directory, Arc::new(AtomicU64::new(20 << 20)))
        };
        // A measurement from before the minimum rose does not count.
        space.lock().measured = Some((Instant::now(), 0));
        assert!(space.admit_entries(100));
        // Free MiB, whether the quorum needs it, the entries' size, and whether they are accepted.
        for (free, needed, bytes, accepted) in [
            (20, false, 1 << 20, true),
            (19, false, 100, false),
            (10, true, 1 << 20, true),
            (9, true, 1 << 20, false),
            (0, true, 100, true),
        ] {
            space.lock().measured = Some((Instant::now(), free << 20));
            space.set_needed_for_quorum(needed);
            assert_eq!(space.admit_entries(bytes), accepted, "{free} {bytes}");
        }
    }
}
