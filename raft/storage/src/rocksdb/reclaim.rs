//! Reclaims the space of deleted keys with a manual compaction, because size-triggered compactions seldom touch old data.
//!
//! Once enough is deleted, all tables are compacted and the oldest quarter of the blob files is rewritten, at no more than
//! `DiskOptions::background_bytes_per_s`. A rewrite needs space before it frees any, so on a nearly full disk it does less or nothing.

use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

use rocksdb::{BottommostLevelCompaction, CompactOptions, DB, Error};

use super::prefetch::number;

/// The thresholds for a compaction: the share of garbage in the blob files, and the share of tombstones among the records.
const GARBAGE_RATIO_MAX: f64 = 0.5;
const TOMBSTONE_RATIO_MAX: f64 = 0.25;
/// The compaction writes at most half of the free space, which leaves the rest for concurrent writes.
const FREE_SPACE_DIVISOR: u64 = 2;
/// One compaction rewrites at most the oldest quarter of the blob files.
const BLOB_FILES_DIVISOR: usize = 4;

/// The thread of the current manual compaction, if any.
#[derive(Default)]
pub(super) struct Reclaim(Mutex<Option<JoinHandle<()>>>);

impl Reclaim {
    /// Starts a compaction on its own thread, if none is running, a threshold is reached, and `free` bytes are enough.
    pub fn start(&self, db: &Arc<DB>, folder: &Path, free: u64) -> Result<(), Error> {
        let mut running = self.running();
        if running.as_ref().is_some_and(|handle| !handle.is_finished()) {
            return Ok(());
        }
        let many_deletions = has_many_deletions(db)?;
        if !many_deletions && !has_much_blob_garbage(db)? {
            return Ok(());
        }
        let tables = db.property_int_value(c"rocksdb.live-sst-files-size")?;
        let tables = tables.unwrap_or(0);
        let Some(part) = blob_age_cutoff(free, tables, &blob_sizes(folder), many_deletions) else {
            tracing::debug!(free, "skipping compaction: not enough free disk space");
            return Ok(());
        };
        // Only the default family has blob files.
        db.set_options(&[
            ("enable_blob_garbage_collection", "true"),
            ("blob_garbage_collection_age_cutoff", &part.to_string()),
        ])?;
        let db = db.clone();
        let compact = move || {
            let mut options = CompactOptions::default();
            options.set_exclusive_manual_compaction(false);
            options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
            db.compact_range_opt(None::<&[u8]>, None::<&[u8]>, &options);
            // Otherwise later compactions would rewrite blob files too, regardless of free space.
            if let Err(error) = db.set_options(&[("enable_blob_garbage_collection", "false")]) {
                tracing::warn!(%error, "failed to disable blob garbage collection");
            }
        };
        match thread::Builder::new()
            .name("reclaim".to_owned())
            .spawn(compact)
        {
            Ok(thread) => *running = Some(thread),
            Err(error) => {
                tracing::warn!(%error, "failed to start the compaction thread; retrying later")
            }
        }
        Ok(())
    }

    /// Cancels the compaction and waits for it, before the database is closed.
    pub fn cancel(&self, db: &DB) {
        if let Some(thread) = self.running().take() {
            if !thread.is_finished() {
                db.cancel_all_background_work(false);
            }
            // A panic has already been reported.
            drop(thread.join());
        }
    }

    fn running(&self) -> MutexGuard<'_, Option<JoinHandle<()>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The sizes of the blob files, oldest first.
fn blob_sizes(folder: &Path) -> Vec<u64> {
    let files = fs::read_dir(folder).into_iter().flatten().flatten();
    let files = files.filter(|file| file.path().extension().is_some_and(|kind| kind == "blob"));
    let mut files: Vec<_> = files
        .filter_map(|file| Some((number(&file.path()), file.metadata().ok()?.len())))
        .collect();
    files.sort_unstable();
    files.into_iter().map(|(_, len)| len).collect()
}

/// The fraction of the blob files that can be rewritten with `free` bytes, besides all SST files (`tables` bytes). `None` if the SST files
/// do not fit, or if too few blob files fit to justify rewriting them. `always` skips the second check, for when rewriting the SST files
/// frees space by itself.
fn blob_age_cutoff(free: u64, tables: u64, blob_sizes: &[u64], always: bool) -> Option<f64> {
    let budget = free / FREE_SPACE_DIVISOR;
    let mut left = budget.checked_sub(tables)?;
    let oldest = &blob_sizes[..blob_sizes.len() / BLOB_FILES_DIVISOR];
    let fits = oldest.iter().take_while(|bytes| {
        let rest = left.checked_sub(**bytes);
        left = rest.unwrap_or(left);
        rest.is_some()
    });
    let moved = fits.count();
    if moved == oldest.len() {
        return Some(1.0 / BLOB_FILES_DIVISOR as f64);
    }
    // Adds half a file, because RocksDB rounds the file count down.
    let part = (moved as f64 + 0.5) / blob_sizes.len() as f64;
    (always || budget - left >= 2 * tables).then_some(part)
}

fn has_much_blob_garbage(db: &DB) -> Result<bool, Error> {
    let bytes = |property| Ok::<_, Error>(db.property_int_value(property)?.unwrap_or(0) as f64);
    let garbage = bytes(c"rocksdb.live-blob-file-garbage-size")?;
    Ok(garbage > 0.0 && garbage >= GARBAGE_RATIO_MAX * bytes(c"rocksdb.live-blob-file-size")?)
}

/// Includes the memtable, which may not be flushed for a long time if there are few writes.
fn has_many_deletions(db: &DB) -> Result<bool, Error> {
    let count = |property| Ok::<_, Error>(db.property_int_value(property)?.unwrap_or(0));
    let mut records = count(c"rocksdb.num-entries-active-mem-table")?;
    let mut deletions = count(c"rocksdb.num-deletes-active-mem-table")?;
    for file in db.live_files()? {
        if file.column_family_name == rocksdb::DEFAULT_COLUMN_FAMILY_NAME {
            records += file.num_entries;
            deletions += file.num_deletions;
        }
    }
    Ok(deletions > 0 && deletions as f64 >= TOMBSTONE_RATIO_MAX * records as f64)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;
    use crate::rocksdb::RocksDb;
    use crate::rocksdb::tests::{hashed_key, wait_for_background_work};
    use seams::{Batch, Disk, DiskOptions, Reader, Synced};

    fn needs_compaction(db: &DB) -> Result<bool, Error> {
        Ok(has_much_blob_garbage(db)? || has_many_deletions(db)?)
    }

    #[test]
    fn blob_cutoff_respects_free_space() {
        // Of eight files of 100 bytes, at most two are rewritten. `moved` is the expected number, or `None` for no compaction.
        let check = |free: u64, tables: u64, always: bool, moved: Option<usize>| {
            let part = blob_age_cutoff(free, tables, &[100; 8], always);
            let found = part.map(|part| (part * 8.0) as usize);
            assert_eq!(found, moved, "{free} {tables} {always}");
        };
        check(1_000, 20, false, Some(2));
        check(440, 20, false, Some(2));
        check(439, 20, false, Some(1));
        check(240, 20, false, Some(1));
        check(239, 20, false, None);
        check(239, 20, true, Some(0));
        check(40, 20, true, Some(0));
        check(39, 20, true, None);
        // One blob file does not justify rewriting SST files that are larger than it.
        check(450, 101, false, None);
        check(450, 101, true, Some(1));
        assert_eq!(blob_age_cutoff(10, 5, &[], false), Some(0.25));
    }

    #[test]
    fn compaction_uses_at_most_half_of_the_free_space() {
        const RECORDS: u32 = 20_000;
        let folder = tempfile::tempdir().unwrap();
        let disk = RocksDb::open(folder.path(), "state", &DiskOptions::without_wal()).unwrap();
        for round in 0..20_u32 {
            let mut batch = Batch::new();
            for number in (round..RECORDS).step_by(20) {
                let part = |part: u32| hashed_key(number ^ (part << 20));
                batch.put(
                    hashed_key(number),
                    (1..250).flat_map(part).collect::<Vec<_>>(),
                );
            }
            disk.write(batch, Synced::Yes).unwrap();
        }
        let mut batch = Batch::new();
        (0..RECORDS)
            .filter(|number| number % 5 > 0)
            .for_each(|number| batch.delete(hashed_key(number)));
        disk.write(batch, Synced::Yes).unwrap();
        wait_for_background_work(&disk);
        let reclaimed = |free: u64| {
            let before = disk.statistics().compaction_bytes;
            disk.reclaim.start(&disk.db, &disk.path(), free).unwrap();
            while is_compacting(&disk) {
                thread::sleep(Duration::from_millis(5));
            }
            disk.statistics().compaction_bytes - before
        };
        let full = disk.size().unwrap();
        assert_eq!(reclaimed(64 << 10), 0);
        assert!(disk.size().unwrap() >= full);
        for _ in 0..40 {
            let free = 4 << 20;
            let written = reclaimed(free);
            assert!(
                written <= free / FREE_SPACE_DIVISOR,
                "{written} bytes of {free}"
            );
        }
        let left = disk.size().unwrap();
        assert!(left < full / 2, "{left} of {full} bytes are left");
    }

    #[test]
    fn close_cancels_the_compaction_and_a_later_one_completes() {
        let folder = tempfile::tempdir().unwrap();
        let open = || RocksDb::open(folder.path(), "state", &DiskOptions::without_wal()).unwrap();
        let disk = open();
        for round in 0..100_u32 {
            let mut batch = Batch::new();
            for number in round * 1_000..(round + 1) * 1_000 {
                batch.put(hashed_key(number), vec![round as u8; 600]);
            }
            disk.write(batch, Synced::No).unwrap();
        }
        let mut batch = Batch::new();
        for number in 0..99_999 {
            batch.delete(hashed_key(number));
        }
        disk.write(batch, Synced::No).unwrap();
        disk.flush().unwrap();
        disk.reclaim().unwrap();
        assert!(disk.reclaim.running().is_some(), "no compaction started");
        drop(disk);
        let disk = open();
        assert!(
            needs_compaction(&disk.db).unwrap(),
            "the compaction was not cancelled"
        );
        disk.reclaim().unwrap();
        while disk
            .reclaim
            .running()
            .as_ref()
            .is_some_and(|handle| !handle.is_finished())
        {
            thread::sleep(Duration::from_millis(5));
        }
        assert!(
            !needs_compaction(&disk.db).unwrap(),
            "the second compaction did not complete"
        );
        assert!(disk.get(&hashed_key(99_999)).unwrap().is_some());
        assert!(disk.get(&hashed_key(99_998)).unwrap().is_none());
    }

    fn is_compacting(disk: &RocksDb) -> bool {
        let running = disk.reclaim.running();
        running.as_ref().is_some_and(|handle| !handle.is_finished())
    }

    /// Writes incompressible records that are too small for blob files.
    fn fill(disk: &RocksDb, numbers: std::ops::Range<u32>) {
        for round in numbers.step_by(1_000) {
            let mut batch = Batch::new();
            for number in round..round + 1_000 {
                let part = |part: u32| hashed_key(number ^ (part << 20));
                batch.put(
                    hashed_key(number),
                    (1..100).flat_map(part).collect::<Vec<_>>(),
                );
            }
            disk.write(batch, Synced::No).unwrap();
        }
        disk.flush().unwrap();
    }

    #[test]
    fn compaction_is_rate_limited_and_yields_to_flushes() {
        const BYTES_PER_S: u64 = 1 << 20;
        /// Allows for the rate limiter's first burst, and for bytes that RocksDB has counted but not yet written.
        const SLACK: f64 = 1.5 * (1 << 20) as f64;
        let folder = tempfile::tempdir().unwrap();
        let open = |options| RocksDb::open(folder.path(), "state", &options).unwrap();
        let disk = open(DiskOptions::without_wal());
        fill(&disk, 0..60_000);
        let mut batch = Batch::new();
        (0..60_000)
            .filter(|number| number % 3 == 0)
            .for_each(|number| batch.delete(hashed_key(number)));
        disk.write(batch, Synced::No).unwrap();
        disk.flush().unwrap();
        drop(disk);

        let disk = open(DiskOptions {
            background_bytes_per_s: BYTES_PER_S,
            ..DiskOptions::without_wal()
        });
        disk.reclaim().unwrap();
        assert!(is_compacting(&disk), "no compaction started");
        let started = Instant::now();
        let (mut written, mut longest) = (0.0, Duration::ZERO);
        for number in 0.. {
            let took = started.elapsed().as_secs_f64();
            written = disk.statistics().compaction_bytes as f64;
            if !is_compacting(&disk) {
                break;
            }
            let budget = took * BYTES_PER_S as f64 + SLACK;
            assert!(written <= budget, "{written} bytes after {took} s");
            // A concurrent write and its flush wait only for the I/O in progress.
            let write_started = Instant::now();
            let mut batch = Batch::new();
            batch.put(format!("new-{number}").into_bytes(), vec![7; 1_000]);
            disk.write(batch, Synced::Yes).unwrap();
            longest = longest.max(write_started.elapsed());
            // The flushes add up to more level 0 files than are allowed, so a second compaction must run concurrently.
            thread::sleep(Duration::from_millis(150));
        }
        let took = started.elapsed();
        println!("{written} bytes in {took:?}; the longest flush meanwhile {longest:?}");
        assert!(took > Duration::from_secs(2), "{written} bytes in {took:?}");
        assert!(longest < took / 4, "a flush took {longest:?} of {took:?}");
        assert!(!needs_compaction(&disk.db).unwrap());
    }
}
