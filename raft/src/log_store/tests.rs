//! The log store under openraft's own suite, on a damaged disk, on one that fails, and on one that is slow.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex as StdMutex};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt;
use openraft::{RaftLogReader, StorageError};
use raft_storage::FileDirectory;
use seams::{Directory, DiskError, DiskOptions, Pairs, Reader, Statistics, ThreadRuntime};
use tempfile::TempDir;

use super::stored::entry_value;
use super::*;
use crate::state_machine::Applier;
use crate::term::{Term, TermSource};
use crate::types::{EntryPayload, Payload, Seeded};

#[path = "../../tests/cluster/machine.rs"]
#[allow(dead_code, reason = "the tests of whole nodes use more of it")]
mod test_machine;

struct DiskStoreBuilder;

impl StoreBuilder<Types, LogStore, Applier, TempDir> for DiskStoreBuilder {
    async fn build(&self) -> Result<(TempDir, LogStore, Applier), StorageError<Types>> {
        let folder = tempfile::tempdir().unwrap();
        let directory: Arc<dyn Directory> = Arc::new(FileDirectory::open(folder.path()).unwrap());
        let disk = directory.open("log", &DiskOptions::with_wal()).unwrap();
        let log = LogStore::open(disk, &ThreadRuntime).unwrap();
        let machine =
            test_machine::TestMachine::open(directory.clone(), test_machine::Probe::default());
        let applier =
            Applier::new(Box::new(machine), directory, &ThreadRuntime, log.clone()).unwrap();
        Ok((folder, log, applier))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn openrafts_suite_passes() {
    let terms = TermSource {
        is_allowed: Box::new(|| false),
        entropy: Arc::new(seams::SystemEntropy),
    };
    terms
        .scope(Seeded::scope(1, Suite::test_all(DiskStoreBuilder)))
        .await
        .unwrap();
}

fn entry(index: u64) -> Entry {
    let payload = EntryPayload::Normal(Payload(Bytes::from(format!("payload {index}"))));
    Entry {
        log_id: Position { term: 1, index }.into(),
        payload,
    }
}

fn open_disk(folder: &TempDir) -> Arc<dyn Disk> {
    FileDirectory::open(folder.path())
        .unwrap()
        .open("log", &DiskOptions::with_wal())
        .unwrap()
}

/// Appends entries, and returns a receiver that completes when they are flushed.
async fn append(log: &mut LogStore, entries: impl IntoIterator<Item = Entry> + Send) -> Flushed {
    let (sender, receiver) = Types::oneshot();
    let entries: Vec<Entry> = entries.into_iter().collect();
    log.append(entries, IOFlushed::signal(sender))
        .await
        .unwrap();
    receiver
}

type Flushed = openraft::type_config::alias::OneshotReceiverOf<Types, Result<(), io::Error>>;

#[tokio::test]
async fn open_names_the_corrupt_entry() {
    let check = async |damage: fn(&mut Batch), want: &str| {
        let folder = tempfile::tempdir().unwrap();
        let mut log = LogStore::open(open_disk(&folder), &ThreadRuntime).unwrap();
        append(&mut log, (0..5).map(entry))
            .await
            .await
            .unwrap()
            .unwrap();
        let disk = log.shared.inner.disk.clone();
        let mut batch = Batch::new();
        damage(&mut batch);
        disk.write(batch, Synced::Yes).unwrap();
        let error = LogStore::open(disk, &ThreadRuntime).err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        assert!(error.to_string().contains(want), "{error}");
    };
    check(
        |batch| batch.put(entry_key(3), &b"\0\0\0\0what is this"[..]),
        "entry 3 of the Raft log",
    )
    .await;
    check(
        |batch| batch.put(entry_key(3), &b"x"[..]),
        "entry 3 of the Raft log",
    )
    .await;
    // A valid entry under the wrong key.
    check(
        |batch| batch.put(entry_key(3), entry_value(&entry(2))),
        "entry 3 of the Raft log",
    )
    .await;
    check(|batch| batch.delete(entry_key(2)), "expected entry 2").await;
}

#[tokio::test]
async fn log_state_survives_reopening() {
    let folder = tempfile::tempdir().unwrap();
    let mut log = LogStore::open(open_disk(&folder), &ThreadRuntime).unwrap();
    append(&mut log, (0..10).map(entry))
        .await
        .await
        .unwrap()
        .unwrap();
    log.save_vote(&Vote::new_committed(Term(3), 2))
        .await
        .unwrap();
    log.save_committed(Some(entry(7).log_id)).await.unwrap();
    log.purge(entry(3).log_id).await.unwrap();
    log.truncate_after(Some(entry(8).log_id)).await.unwrap();
    log.record_disk(2, 77);
    log.flush().await.unwrap();
    let bytes = log.bytes_after(Some(5));
    assert_eq!(
        bytes,
        log.bytes_after(None) / 5 * 3,
        "three of five entries of the same size"
    );
    let disk = log.shared.inner.disk.clone();
    drop(log);

    let mut again = LogStore::open(disk, &ThreadRuntime).unwrap();
    let state = again.get_log_state().await.unwrap();
    assert_eq!(
        (state.last_purged_log_id, state.last_log_id),
        (Some(entry(3).log_id), Some(entry(8).log_id))
    );
    assert_eq!(again.vote(), Some(Vote::new_committed(Term(3), 2)));
    assert_eq!(
        again.read_vote().await.unwrap(),
        Some(Vote::new(Term(3), 2))
    );
    assert_eq!(again.read_committed().await.unwrap(), Some(entry(7).log_id));
    assert_eq!(
        again.try_get_log_entries(..).await.unwrap(),
        (4..=8).map(entry).collect::<Vec<_>>()
    );
    assert_eq!(again.bytes_after(Some(5)), bytes);
    assert_eq!(again.known_disks().unwrap(), BTreeMap::from([(2, 77)]));
}

#[test]
fn entries_kept_before_a_snapshot_are_bounded_by_count_and_bytes() {
    // First index, entry sizes, snapshot index, entries and bytes to keep, and the expected purge point.
    type Row = (u64, &'static [u64], u64, u64, u64, Option<u64>);
    let rows: [Row; 13] = [
        (1, &[], 9, 0, 0, None),
        (1, &[10, 10, 10], 3, 5, 100, None),
        (1, &[10, 10, 10], 3, 3, 30, None),
        (1, &[10, 10, 10], 3, 2, 30, Some(1)),
        (1, &[10, 10, 10], 3, 3, 29, Some(1)),
        (1, &[10, 10, 10], 3, 3, 20, Some(1)),
        (1, &[10, 10, 10], 3, 3, 19, Some(2)),
        (1, &[10, 10, 10], 3, 3, 0, Some(3)),
        (1, &[10, 10, 10], 3, 0, 100, Some(3)),
        // Entries after the snapshot are neither purged nor counted.
        (1, &[10, 10, 10], 2, 1, 100, Some(1)),
        (1, &[10, 10, 90], 2, 9, 20, None),
        (100, &[10, 20, 30, 40], 102, 9, 50, Some(100)),
        (100, &[10, 20, 30, 40], 99, 0, 0, None),
    ];
    for (first, sizes, snapshot, entries, bytes, expected) in rows {
        // Some entries were purged earlier.
        let mut log = Log {
            first,
            bytes_purged: 1_000,
            ..Log::default()
        };
        let mut total = log.bytes_purged;
        for size in sizes {
            total += size;
            log.bytes_up_to.push_back(total);
        }
        let purgeable = log.purgeable(snapshot, LogSize { entries, bytes });
        assert_eq!(
            purgeable, expected,
            "from {first}, {sizes:?}, snapshot {snapshot}, keep {entries} and {bytes}"
        );
    }
}

#[tokio::test]
async fn evicted_entries_are_read_from_disk() {
    let folder = tempfile::tempdir().unwrap();
    let mut log = LogStore::open(open_disk(&folder), &ThreadRuntime).unwrap();
    append(&mut log, (0..100).map(entry))
        .await
        .await
        .unwrap()
        .unwrap();
    let evict_below = |log: &LogStore, index: u64| {
        let mut inner = log.shared.inner.lock();
        inner.cache = inner.cache.split_off(&index);
    };
    let all: Vec<Entry> = (0..100).map(entry).collect();
    for below in [0, 1, 50, 99, 100] {
        evict_below(&log, below);
        assert_eq!(log.try_get_log_entries(..).await.unwrap(), all, "{below}");
        assert_eq!(
            log.try_get_log_entries(40..60).await.unwrap(),
            all[40..60],
            "{below}"
        );
        // Two entries fit the limit. One is returned even if it does not fit.
        let two = 2 * entry_bytes(&entry(50));
        assert_eq!(log.read(50..60, two).await.unwrap().len(), 2, "{below}");
        assert_eq!(log.read(50..60, 1).await.unwrap(), [entry(50)], "{below}");
    }
}

/// openraft would take a short read for the end of the entries to apply, and skip the rest.
#[tokio::test]
async fn missing_entry_is_an_error_not_a_short_read() {
    // Of ten entries: those deleted, those requested, and the first one reported missing.
    for (lost, requested, missed) in [
        (9..10, 0..10, 9),
        (4..10, 0..10, 4),
        (4..5, 4..5, 4),
        (0..4, 0..10, 0),
        (0..10, 3..100, 3),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let mut log = LogStore::open(open_disk(&folder), &ThreadRuntime).unwrap();
        append(&mut log, (0..10).map(entry))
            .await
            .await
            .unwrap()
            .unwrap();
        let mut batch = Batch::new();
        batch.delete_range(entry_key(lost.start), entry_key(lost.end));
        log.shared.inner.disk.write(batch, Synced::Yes).unwrap();
        log.shared.inner.lock().cache.clear();
        let read = log.try_get_log_entries(requested.clone()).await;
        let stream = log.entries_stream(requested.clone()).await;
        let mut streamed: Vec<io::Result<Entry>> = stream.collect().await;
        let last = streamed.pop().unwrap();
        assert!(streamed.iter().all(Result::is_ok), "{lost:?} {requested:?}");
        for error in [read.unwrap_err(), last.unwrap_err()] {
            let error = error.to_string();
            let named = error.contains(&format!("entry {missed} of the Raft log"));
            assert!(named, "{lost:?} {requested:?}: {error}");
        }
        assert_eq!(log.damages().count(), 2, "{lost:?} {requested:?}");
    }
}

/// The writer thread can evict an entry whenever it counts as synced. A second thread keeps checking that every such entry is on disk.
#[tokio::test]
async fn cached_entry_counts_as_unsynced_until_written() {
    let folder = tempfile::tempdir().unwrap();
    let mut log = LogStore::open(open_disk(&folder), &ThreadRuntime).unwrap();
    let done = Arc::new(AtomicBool::new(false));
    let (inner, all_written) = (log.shared.inner.clone(), done.clone());
    let evictable_but_unwritten = move || -> Option<u64> {
        let log = inner.lock();
        let last = log.last?.index;
        let is_written = || inner.disk.get(&entry_key(last)).unwrap().is_some();
        (log.unsynced_from().is_none() && !is_written()).then_some(last)
    };
    let checker = std::thread::spawn(move || {
        while !all_written.load(Ordering::Relaxed) {
            if let Some(index) = evictable_but_unwritten() {
                return Some(index);
            }
            // Lets other threads take the lock.
            (0..50).for_each(|_| std::hint::spin_loop());
        }
        None
    });
    for index in 0..500 {
        append(&mut log, [entry(index)])
            .await
            .await
            .unwrap()
            .unwrap();
    }
    done.store(true, Ordering::Relaxed);
    assert_eq!(checker.join().unwrap(), None);
}

/// A disk whose writes block until the test releases them, and fail on demand.
struct GatedDisk {
    inner: Arc<dyn Disk>,
    control: StdMutex<Control>,
    changed: Condvar,
}

#[derive(Default)]
struct Control {
    open: bool,
    fail: bool,
    writes: usize,
    /// The name of the thread that wrote last.
    thread: Option<String>,
}

impl GatedDisk {
    fn set(&self, change: impl FnOnce(&mut Control)) {
        change(&mut self.control.lock().unwrap());
        self.changed.notify_all();
    }
}

impl Reader for GatedDisk {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DiskError> {
        self.inner.get(key)
    }
    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, DiskError> {
        self.inner.multi_get(keys)
    }
    fn iterate(&self, range: &Range, order: Order) -> Result<Pairs<'_>, DiskError> {
        self.inner.iterate(range, order)
    }
}

impl Disk for GatedDisk {
    fn view(&self) -> Result<Box<dyn Reader>, DiskError> {
        self.inner.view()
    }
    fn write(&self, batch: Batch, synced: Synced) -> Result<(), DiskError> {
        let mut control = self.control.lock().unwrap();
        control.writes += 1;
        control.thread = std::thread::current().name().map(str::to_owned);
        self.changed.notify_all();
        let control = self
            .changed
            .wait_while(control, |control| !control.open)
            .unwrap();
        if control.fail {
            return Err(DiskError::Full {
                what: "writing".to_owned(),
            });
        }
        drop(control);
        self.inner.write(batch, synced)
    }
    fn can_write_without_blocking(&self) -> bool {
        false
    }
    fn flush(&self) -> Result<(), DiskError> {
        self.inner.flush()
    }
    fn checkpoint(&self, into: &str) -> Result<(), DiskError> {
        self.inner.checkpoint(into)
    }
    fn statistics(&self) -> Statistics {
        self.inner.statistics()
    }
    fn size(&self) -> Result<u64, DiskError> {
        self.inner.size()
    }
}

fn gated_disk(folder: &TempDir) -> Arc<GatedDisk> {
    Arc::new(GatedDisk {
        inner: open_disk(folder),
        control: StdMutex::default(),
        changed: Condvar::new(),
    })
}

#[tokio::test]
async fn appends_that_come_during_a_sync_share_the_next() {
    let folder = tempfile::tempdir().unwrap();
    let disk = gated_disk(&folder);
    let mut log = LogStore::open(disk.clone(), &ThreadRuntime).unwrap();
    let mut flushed = vec![append(&mut log, [entry(0)]).await];
    drop(
        disk.changed
            .wait_while(disk.control.lock().unwrap(), |control| control.writes == 0)
            .unwrap(),
    );
    for index in 1..100 {
        flushed.push(append(&mut log, [entry(index)]).await);
    }
    // The entries are readable before they are flushed.
    assert_eq!(log.try_get_log_entries(..).await.unwrap().len(), 100);
    assert!(
        flushed
            .iter_mut()
            .all(|flushed| flushed.try_recv().is_err())
    );
    let before = disk.statistics().wal_syncs;
    disk.set(|control| control.open = true);
    for flushed in flushed {
        flushed.await.unwrap().unwrap();
    }
    assert_eq!(disk.control.lock().unwrap().writes, 2);
    assert_eq!(disk.statistics().wal_syncs - before, 2);
}

#[tokio::test]
async fn a_stalled_write_is_visible_and_does_not_block_reads() {
    for fails in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let disk = gated_disk(&folder);
        let mut log = LogStore::open(disk.clone(), &ThreadRuntime).unwrap();
        let mut first = append(&mut log, [entry(0)]).await;
        let guard = disk.control.lock().unwrap();
        drop(
            disk.changed
                .wait_while(guard, |control| control.writes == 0),
        );
        let second = append(&mut log, [entry(1)]).await;
        assert_eq!(log.try_get_log_entries(..).await.unwrap().len(), 2);
        assert_eq!(log.unsynced_from(), Some(0));
        assert!(first.try_recv().is_err());
        disk.set(|control| (control.open, control.fail) = (true, fails));
        assert_eq!(first.await.unwrap().is_err(), fails);
        assert_eq!(second.await.unwrap().is_err(), fails);
        let control = disk.control.lock().unwrap();
        assert_eq!(control.writes, if fails { 1 } else { 2 });
        assert_eq!(control.thread.as_deref(), Some("log-write"));
    }
}

#[tokio::test(start_paused = true)]
async fn commit_index_is_stored_with_the_next_write() {
    let folder = tempfile::tempdir().unwrap();
    let disk = gated_disk(&folder);
    disk.set(|control| control.open = true);
    let mut log = LogStore::open(disk.clone(), &ThreadRuntime).unwrap();
    let writes = || disk.control.lock().unwrap().writes;
    let stored_commit = || disk.get(COMMITTED_KEY).unwrap();
    append(&mut log, [entry(0)]).await.await.unwrap().unwrap();
    log.save_committed(Some(entry(0).log_id)).await.unwrap();
    assert_eq!((writes(), stored_commit()), (1, None), "no separate write");
    append(&mut log, [entry(1)]).await.await.unwrap().unwrap();
    let first = stored_commit();
    assert!(writes() == 2 && first.is_some());
    log.save_committed(Some(entry(1).log_id)).await.unwrap();
    // While writes keep coming, the commit index waits for one of them, which saves a sync.
    let due = log.write_committed().unwrap();
    assert_eq!(due, Instant::now() + COMMIT_WRITE_DELAY);
    assert_eq!((writes(), stored_commit()), (2, first.clone()));
    while log.write_committed().is_some() {
        tokio::time::advance(COMMIT_WRITE_DELAY).await;
    }
    log.flush().await.unwrap();
    assert_ne!(stored_commit(), first);
    let before = writes();
    assert_eq!(log.write_committed(), None);
    log.flush().await.unwrap();
    assert_eq!(writes(), before + 1, "only the flush writes");
}

#[tokio::test]
async fn failure_of_a_background_write_is_published() {
    let folder = tempfile::tempdir().unwrap();
    let disk = gated_disk(&folder);
    disk.set(|control| control.open = true);
    let mut log = LogStore::open(disk.clone(), &ThreadRuntime).unwrap();
    append(&mut log, (0..3).map(entry))
        .await
        .await
        .unwrap()
        .unwrap();
    let mut failed = log.failed();
    assert_eq!(*failed.borrow(), None);
    disk.set(|control| control.fail = true);
    log.purge(entry(1).log_id).await.unwrap();
    let failure = failed.wait_for(Option::is_some);
    let failure = tokio::time::timeout(Duration::from_secs(10), failure).await;
    let failure = failure.unwrap().unwrap().clone().unwrap();
    assert!(failure.contains("no space left"), "{failure}");
}

#[tokio::test]
async fn after_a_failed_write_nothing_is_written_any_more() {
    let folder = tempfile::tempdir().unwrap();
    let disk = gated_disk(&folder);
    disk.set(|control| (control.open, control.fail) = (true, true));
    let mut log = LogStore::open(disk.clone(), &ThreadRuntime).unwrap();
    let failed = append(&mut log, [entry(0)])
        .await
        .await
        .unwrap()
        .unwrap_err();
    assert!(failed.to_string().contains("no space left"), "{failed}");
    disk.set(|control| control.fail = false);
    append(&mut log, [entry(1)])
        .await
        .await
        .unwrap()
        .unwrap_err();
    log.save_vote(&Vote::new(Term(2), 1)).await.unwrap_err();
    assert_eq!(disk.control.lock().unwrap().writes, 1);
    assert_eq!(
        disk.inner.scan(&Range::all(), Order::Ascending, 9).unwrap(),
        []
    );
}
