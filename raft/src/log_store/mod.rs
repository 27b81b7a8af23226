//! Durable storage of the Raft log, the vote and the purge point.
//!
//! All writes go in order through one queue to one thread, which commits whatever is waiting with one write and one sync. An appended
//! entry is readable from memory at once, and is reported as flushed only after its sync. After a failed write nothing more is written,
//! because the disk's content is unknown. Every entry's checksum is verified at start-up.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft::storage::{IOFlushed, RaftLogStorage};
use seams::{Batch, DamageTracker, Disk, Order, Range, Runtime, Synced, Worker};
use serde::de::DeserializeOwned;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use crate::ancestry::Lineage;
use crate::codec::{self, WireVote, entry_bytes};
use crate::durations::DurationHistogram;
use crate::types::{Entry, LogId, NodeId, Position, Types, Vote};
use stored::{
    AFTER_ENTRIES, COMMITTED_KEY, KNOWN_DISK_PREFIX, PURGED_KEY, VOTE_KEY, checked_entry, corrupt,
    entry_key, io_error, read_removed, removed_key,
};

mod acknowledged;
#[cfg(test)]
mod damaged_files;
mod entries;
mod log_retention;
mod storage;
pub(crate) mod stored;
mod terms;
#[cfg(test)]
mod tests;
mod vote_grace;
mod write_queue;

pub(crate) use log_retention::LogRetention;
pub(crate) use terms::TERMS_KEPT;
pub(crate) use vote_grace::VoteGrace;

/// The name of the log's database in the data directory.
pub(crate) const LOG: &str = "log";
/// The size of the cache of newest entries, which replication and apply read without touching the disk.
const CACHE_BYTES_MAX: usize = 8 << 20;
/// The commit index gets a write of its own if no other write has carried it for this long. Such a write costs a sync, which delays new
/// entries.
const COMMIT_WRITE_DELAY: Duration = Duration::from_millis(200);
/// The disk counts as stalled while one write takes longer than this.
const STALLED_AFTER: Duration = Duration::from_secs(1);

/// An amount of log, such as the most that is kept before a snapshot's index. As a limit, both bounds apply.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LogSize {
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
}

/// A handle on the Raft log. Clones share the log.
#[derive(Clone)]
pub(crate) struct LogStore {
    shared: Arc<Shared>,
}

struct Shared {
    inner: Arc<LogInner>,
    /// The thread that performs all writes, in order.
    writer: Box<dyn Worker>,
    /// The thread that reads entries that are no longer cached.
    reader: Box<dyn Worker>,
    vote_grace: Arc<VoteGrace>,
}

/// The state that the threads' jobs share. It excludes the threads, so that dropping the log joins them and no thread joins itself.
struct LogInner {
    disk: Arc<dyn Disk>,
    log: Mutex<Log>,
    /// The latency of synced writes.
    syncs: DurationHistogram,
    /// The error that stopped all writes. It is published at once, because some writes have no waiting caller.
    failed: watch::Sender<Option<String>>,
    /// Corruption detected by reads.
    damages: Arc<DamageTracker>,
}

#[derive(Default)]
pub(crate) struct Log {
    pub(crate) vote: Option<Vote>,
    has_voted_since_start: bool,
    pub(crate) purged: Option<LogId>,
    pub(crate) committed: Option<LogId>,
    /// When the commit index last changed, if that change is not on disk yet.
    commit_changed_at: Option<Instant>,
    acknowledged: acknowledged::Acknowledged,
    lineage: Lineage,
    terms_kept: Option<usize>,
    /// The last entry, or the purge point if the log is empty.
    pub(crate) last: Option<LogId>,
    /// The index of the oldest entry, if there is one.
    first: u64,
    /// The number of truncations and purges.
    trim_count: u64,
    /// Members that were removed.
    removed: BTreeSet<NodeId>,
    /// A suffix of the log, in memory.
    cache: BTreeMap<u64, Entry>,
    cache_bytes: usize,
    /// The cumulative size of the log at each entry after the purge point.
    bytes_up_to: VecDeque<u64>,
    bytes_purged: u64,
    queue: VecDeque<Write>,
    /// Whether a job is draining the queue.
    writing: bool,
    /// The lowest index in the group that is being written.
    in_flight: Option<u64>,
    /// When the write of that group began.
    write_started: Option<Instant>,
}

struct Write {
    batch: Batch,
    synced: Synced,
    first_index: Option<u64>,
    done: Completion,
}

enum Completion {
    Append(IOFlushed<Types>),
    Wait(oneshot::Sender<io::Result<()>>),
    Ignore,
}

impl LogStore {
    /// Loads and verifies the stored log.
    pub(crate) fn open(disk: Arc<dyn Disk>, runtime: &dyn Runtime) -> io::Result<Self> {
        let thread = |name| runtime.worker(name).map_err(io::Error::other);
        let log = load(&*disk)?;
        let (writer, reader) = (thread("log-write")?, thread("log-read")?);
        let inner = LogInner {
            disk,
            log: Mutex::new(log),
            syncs: DurationHistogram::default(),
            failed: watch::Sender::new(None),
            damages: Arc::default(),
        };
        let shared = Shared {
            inner: Arc::new(inner),
            writer,
            reader,
            vote_grace: Arc::default(),
        };
        Ok(Self {
            shared: Arc::new(shared),
        })
    }

    /// Whether it has ever held a vote or an entry.
    pub(crate) fn is_used(&self) -> bool {
        let log = self.shared.inner.lock();
        log.vote.is_some() || log.last.is_some()
    }

    /// The last vote. It is durable before any peer learns of it.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.shared.inner.lock().vote
    }

    /// The grace period after the last vote's sync.
    pub(crate) fn vote_grace(&self) -> &Arc<VoteGrace> {
        &self.shared.vote_grace
    }

    /// The disk's own counters.
    pub(crate) fn statistics(&self) -> seams::Statistics {
        self.shared.inner.disk.statistics()
    }

    /// Watches for the first write error, after which nothing is written.
    pub(crate) fn failed(&self) -> watch::Receiver<Option<String>> {
        self.shared.inner.failed.subscribe()
    }

    /// The corruption detected since the log was opened.
    pub(crate) fn damages(&self) -> &Arc<DamageTracker> {
        &self.shared.inner.damages
    }

    /// The latency of synced writes.
    pub(crate) fn syncs(&self) -> &DurationHistogram {
        &self.shared.inner.syncs
    }

    /// The last purged entry.
    pub(crate) fn purged(&self) -> Option<LogId> {
        self.shared.inner.lock().purged
    }

    /// The index of the oldest entry that is not synced yet, if any.
    pub(crate) fn unsynced_from(&self) -> Option<u64> {
        self.shared.inner.lock().unsynced_from()
    }

    /// Whether the current write has taken longer than `STALLED_AFTER`.
    pub(crate) fn is_stalled(&self) -> bool {
        let started = self.shared.inner.lock().write_started;
        started.is_some_and(|at| at.elapsed() > STALLED_AFTER)
    }

    /// The size of the entries after `index`, or of all entries for `None`.
    pub(crate) fn bytes_after(&self, index: Option<u64>) -> u64 {
        let log = self.shared.inner.lock();
        let total = log.bytes_up_to.back().copied().unwrap_or(log.bytes_purged);
        let upto = match index {
            Some(index) if index >= log.first => log
                .bytes_up_to
                .get((index - log.first) as usize)
                .copied()
                .unwrap_or(total),
            _ => log.bytes_purged,
        };
        total - upto
    }

    /// The last entry that can be purged, given a snapshot up to index `snapshot`. `None` if the log is within `keep`.
    pub(crate) fn purgeable(&self, snapshot: u64, keep: LogSize) -> Option<u64> {
        self.shared.inner.lock().purgeable(snapshot, keep)
    }

    /// Purges as much as a snapshot up to index `snapshot` allows.
    pub(crate) async fn purge_to_snapshot(&self, snapshot: u64, keep: LogSize) -> io::Result<()> {
        let Some(upto) = self.purgeable(snapshot, keep) else {
            return Ok(());
        };
        let last = self.read(upto..=upto, usize::MAX).await?;
        match last.first() {
            Some(last) => self.clone().purge(last.log_id).await,
            None => Ok(()),
        }
    }

    /// The disk id with which each server was first seen.
    pub(crate) fn known_disks(&self) -> io::Result<BTreeMap<NodeId, u64>> {
        stored::read_known_disks(&*self.shared.inner.disk)
    }

    /// Whether this server id was removed, or was dropped by a recovery.
    pub(crate) fn is_removed(&self, id: NodeId) -> bool {
        self.shared.inner.lock().removed.contains(&id)
    }

    /// Durably records a member's removal.
    pub(crate) fn record_removed(&self, id: NodeId) {
        if !self.shared.inner.lock().removed.insert(id) {
            return;
        }
        let mut batch = Batch::new();
        batch.put(removed_key(id), Vec::new());
        self.shared.enqueue(Write {
            batch,
            synced: Synced::Yes,
            first_index: None,
            done: Completion::Ignore,
        });
    }

    /// Records a server's disk id. It is durable before any write that is queued later.
    pub(crate) fn record_disk(&self, id: NodeId, disk: u64) {
        let mut batch = Batch::new();
        batch.put(
            [KNOWN_DISK_PREFIX, &codec::encode(&id)].concat(),
            codec::encode(&disk),
        );
        self.shared.enqueue(Write {
            batch,
            synced: Synced::Yes,
            first_index: None,
            done: Completion::Ignore,
        });
    }

    /// Writes the commit index if no other write has carried it for a while. If it is too early, returns when to call again.
    pub(crate) fn write_committed(&self) -> Option<Instant> {
        {
            let log = self.shared.inner.lock();
            let (changed_at, now) = (log.commit_changed_at?, Instant::now());
            let since = if log.writing { now } else { changed_at };
            let due = since + COMMIT_WRITE_DELAY;
            if now < due {
                return Some(due);
            }
        }
        self.shared.enqueue(Write {
            batch: Batch::new(),
            synced: Synced::No,
            first_index: None,
            done: Completion::Ignore,
        });
        None
    }

    /// Waits until all queued writes are durable.
    pub(crate) async fn flush(&self) -> io::Result<()> {
        self.shared.write_and_wait(Batch::new(), Synced::Yes).await
    }
}

impl LogInner {
    fn lock(&self) -> MutexGuard<'_, Log> {
        // Poisoning is ignored: at worst a counter is wrong in a server that is going down.
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Log {
    fn unsynced_from(&self) -> Option<u64> {
        let waiting = self.queue.iter().filter_map(|write| write.first_index);
        waiting.chain(self.in_flight).min()
    }

    /// Evicts the oldest synced entries until the cache is within its limit.
    fn evict(&mut self) {
        let unwritten = self.unsynced_from().unwrap_or(u64::MAX);
        while self.cache_bytes > CACHE_BYTES_MAX {
            match self.cache.first_entry() {
                Some(first) if *first.key() < unwritten => {
                    self.cache_bytes -= entry_bytes(&first.remove());
                }
                _ => break,
            }
        }
    }

    fn add(&mut self, entry: Entry) {
        if self.bytes_up_to.is_empty() {
            self.first = entry.log_id.index;
        }
        let bytes = entry_bytes(&entry);
        let total = self
            .bytes_up_to
            .back()
            .copied()
            .unwrap_or(self.bytes_purged);
        self.bytes_up_to.push_back(total + bytes as u64);
        self.cache_bytes += bytes;
        self.last = Some(entry.log_id);
        self.lineage.push(entry.log_id.into());
        self.cache.insert(entry.log_id.index, entry);
    }

    fn truncate(&mut self, last: Option<LogId>) {
        self.trim_count += 1;
        let keep_to = last.map_or(0, |id| id.index + 1);
        for (_, entry) in self.cache.split_off(&keep_to) {
            self.cache_bytes -= entry_bytes(&entry);
        }
        self.bytes_up_to
            .truncate(keep_to.saturating_sub(self.first) as usize);
        // Truncating after the end changes nothing.
        if self.last.is_some_and(|id| id.index >= keep_to) {
            self.last = last.or(self.purged);
            self.lineage = self.lineage_up_to(self.last.map(Position::from));
        }
    }

    fn purgeable(&self, snapshot: u64, keep: LogSize) -> Option<u64> {
        let covered = (snapshot + 1).checked_sub(self.first)?;
        let covered = self.bytes_up_to.len().min(usize::try_from(covered).ok()?);
        let total = *self.bytes_up_to.get(covered.checked_sub(1)?)?;
        let by_count = covered.saturating_sub(usize::try_from(keep.entries).unwrap_or(usize::MAX));
        let by_bytes = if total - self.bytes_purged <= keep.bytes {
            0
        } else {
            let too_far = |upto: &u64| total - upto.min(&total) > keep.bytes;
            self.bytes_up_to.partition_point(too_far) + 1
        };
        let count = by_count.max(by_bytes) as u64;
        Some(self.first + count.checked_sub(1)?)
    }

    fn purge(&mut self, upto: LogId) {
        self.trim_count += 1;
        let kept = self.cache.split_off(&(upto.index + 1));
        for entry in std::mem::replace(&mut self.cache, kept).values() {
            self.cache_bytes -= entry_bytes(entry);
        }
        while self.first <= upto.index {
            match self.bytes_up_to.pop_front() {
                Some(bytes) => self.bytes_purged = bytes,
                None => break,
            }
            self.first += 1;
        }
        self.first = self.first.max(upto.index + 1);
        self.purged = self.purged.max(Some(upto));
        // By index, because a snapshot also replaces an uncommitted tail of a higher term.
        if self.last.is_none_or(|last| last.index <= upto.index) {
            self.last = self.purged;
        }
    }
}

/// Reads the log's metadata and verifies every entry.
pub(crate) fn load(disk: &dyn Disk) -> io::Result<Log> {
    let metadata = |key| disk.get(key).map_err(io_error);
    let mut log = Log {
        removed: read_removed(disk)?,
        ..Log::default()
    };
    if let Some(bytes) = metadata(VOTE_KEY)? {
        log.vote = Some(decode_metadata::<WireVote>(VOTE_KEY, &bytes)?.into());
    }
    if let Some(bytes) = metadata(PURGED_KEY)? {
        log.purged = Some(decode_metadata::<Position>(PURGED_KEY, &bytes)?.into());
    }
    if let Some(bytes) = metadata(COMMITTED_KEY)? {
        log.committed =
            decode_metadata::<Option<Position>>(COMMITTED_KEY, &bytes)?.map(LogId::from);
    }
    log.acknowledged = acknowledged::Acknowledged::load(disk)?;
    log.lineage = terms::load(disk, log.purged.map(Position::from))?;
    log.last = log.purged;
    log.first = log.purged.map_or(0, |id| id.index + 1);
    let range = Range::new(entry_key(log.first), AFTER_ENTRIES);
    for pair in disk.iterate(&range, Order::Ascending).map_err(io_error)? {
        let (key, value) = pair.map_err(io_error)?;
        let entry = checked_entry(&key, &value)?;
        let expected = log.last.map_or(0, |id| id.index + 1);
        if entry.log_id.index != expected {
            return Err(corrupt(&key, &format!("expected entry {expected}")));
        }
        log.add(entry);
        log.evict();
    }
    log.follow_commit();
    Ok(log)
}

fn decode_metadata<T: DeserializeOwned>(key: &[u8], bytes: &[u8]) -> io::Result<T> {
    codec::decode(bytes).map_err(|error| corrupt(key, &error.to_string()))
}
