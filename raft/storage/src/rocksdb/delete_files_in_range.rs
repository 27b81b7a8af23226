//! Frees a pruned range of ordered keys by deleting whole table files.
//!
//! A range tombstone would be flushed into a file that spans all retained keys, and its compaction would rewrite them. Deleting a file costs
//! one MANIFEST record. Keys that share a file with retained keys, or are still in level 0, stay until later.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use super::{MEMTABLE_BYTES, RocksDb};
use seams::{Disk, DiskError};

/// The latest deletable range of each prefix, with an exclusive end.
#[derive(Default)]
pub(super) struct DeletableRanges(Mutex<BTreeMap<u8, (Bytes, Bytes)>>);

impl DeletableRanges {
    pub fn put(&self, prefix: u8, from: Bytes, to: Bytes) {
        self.lock().insert(prefix, (from, to));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u8, (Bytes, Bytes)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RocksDb {
    /// Deletes the files in the deletable ranges once they total a write buffer's size, because this costs a flush. Deletes nothing if
    /// `free` is too small for that flush, because a failed flush stops the server.
    pub(super) fn delete_files_in_ranges(&self, free: u64) -> Result<(), DiskError> {
        let deletable = self.deletable.lock().clone();
        let families = self.families.handles(&self.db);
        for (prefix, (from, to)) in deletable {
            let Some((name, family)) = families.for_prefix(prefix) else {
                continue;
            };
            let (bytes, last) = self.files_in_range(name, &from, &to)?;
            let Some(last) = last.filter(|_| bytes >= self.sizes.write_buffer) else {
                continue;
            };
            // An open view may still need the files. It lasts only for a request, so a later call deletes them.
            if self.views()? > 0 {
                return Ok(());
            }
            if self.sum(&[MEMTABLE_BYTES])? > free {
                return Err(DiskError::Full {
                    what: format!(
                        "flushing {} before deleting pruned files",
                        self.path().display()
                    ),
                });
            }
            // The write that marks these keys as pruned must be durable first, or they would appear lost after a crash.
            self.flush()?;
            // The end is inclusive, so it must not be `to`, the first retained key.
            self.db
                .delete_file_in_range_cf(&family, &*from, &last)
                .map_err(|error| self.failed("deleting files of", error))?;
        }
        Ok(())
    }

    /// The total size and the last key of the files that lie entirely in a range. Excludes level 0, from which RocksDB deletes no files.
    fn files_in_range(
        &self,
        family: &str,
        from: &[u8],
        to: &[u8],
    ) -> Result<(u64, Option<Vec<u8>>), DiskError> {
        let files = self.db.live_files();
        let files = files.map_err(|error| self.failed("listing the files of", error))?;
        let (mut bytes, mut last) = (0, None);
        for file in files {
            let (Some(first), Some(end)) = (file.start_key, file.end_key) else {
                continue;
            };
            let eligible = file.column_family_name == family && file.level > 0;
            if eligible && first.as_slice() >= from && end.as_slice() < to {
                bytes += file.size as u64;
                last = last.max(Some(end));
            }
        }
        Ok((bytes, last))
    }

    fn views(&self) -> Result<u64, DiskError> {
        let views = self.db.property_int_value(c"rocksdb.num-snapshots");
        let views = views.map_err(|error| self.failed("counting the snapshots of", error))?;
        Ok(views.unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::fs;
    use std::path::Path;

    use crate::rocksdb::RocksDb;
    use crate::rocksdb::options::ORDERED_L0_COMPACTION_TRIGGER;
    use crate::rocksdb::tests::{hashed_key, wait_for_background_work};
    use seams::{Batch, Disk, DiskError, DiskOptions, Order, Range, Reader, Synced};

    const BATCH_RECORDS: u32 = 500;
    const BUFFER_BYTES: usize = 256 << 10;
    /// The size of one incompressible record.
    const RECORD_BYTES: u64 = 320;
    const EVENTS: u32 = 60_000;
    const RETAINED: u32 = 12_000;
    /// The key that stores the number of the first retained record.
    const FIRST: &[u8] = b"p";

    fn open(folder: &Path) -> RocksDb {
        let options = DiskOptions {
            write_buffer_bytes: BUFFER_BYTES,
            ..DiskOptions::without_wal().in_order(b"e")
        };
        RocksDb::open(folder, "state", &options).unwrap()
    }

    fn key(number: u32) -> Vec<u8> {
        [&b"e"[..], &number.to_be_bytes()].concat()
    }

    fn number(key: &[u8]) -> u32 {
        u32::from_be_bytes(*key.last_chunk().unwrap())
    }

    fn value(number: u32) -> Vec<u8> {
        (1..80)
            .flat_map(|part| hashed_key(number ^ (part << 20)))
            .collect()
    }

    type Prune = fn(&mut Batch, u32, u32);

    fn prune_lazily(batch: &mut Batch, _: u32, to: u32) {
        batch.delete_range_lazily(key(0), key(to));
        batch.put(FIRST, to.to_be_bytes().to_vec());
    }

    fn prune_with_tombstone(batch: &mut Batch, from: u32, to: u32) {
        batch.delete_range(key(from), key(to));
        batch.put(FIRST, to.to_be_bytes().to_vec());
    }

    /// Appends records from `number` on, and prunes as many of the oldest.
    fn step(disk: &RocksDb, number: u32, prune: Prune) {
        disk.reclaim().unwrap();
        let mut batch = Batch::new();
        for number in number..number + BATCH_RECORDS {
            batch.put(key(number), value(number));
        }
        if let Some(from) = number.checked_sub(RETAINED) {
            prune(&mut batch, from, from + BATCH_RECORDS);
        }
        disk.write(batch, Synced::No).unwrap();
    }

    fn table_bytes(disk: &RocksDb) -> u64 {
        let files = disk.db.live_files().unwrap();
        let files = files
            .iter()
            .filter(|file| file.column_family_name == "letter-65");
        files.map(|file| file.size as u64).sum()
    }

    fn first(disk: &RocksDb) -> u32 {
        disk.get(FIRST).unwrap().map_or(0, |first| number(&first))
    }

    /// Asserts that the retained records have no gap, and returns the number after the last.
    fn check_retained(disk: &RocksDb) -> u32 {
        let pairs = disk.iterate(&Range::prefix("e"), Order::Ascending).unwrap();
        let numbers = pairs.map(|pair| pair.unwrap());
        let left = numbers.filter(|(key, _)| number(key) >= first(disk));
        let mut next = first(disk);
        for (key, found) in left {
            assert_eq!((number(&key), &*found), (next, &*value(next)));
            next += 1;
        }
        next
    }

    /// Copies the files as a process crash would leave them.
    fn crashed(folder: &Path) -> tempfile::TempDir {
        let copy = tempfile::tempdir().unwrap();
        fs::create_dir(copy.path().join("state")).unwrap();
        for file in fs::read_dir(folder.join("state")).unwrap() {
            let file = file.unwrap();
            fs::copy(
                file.path(),
                copy.path().join("state").join(file.file_name()),
            )
            .unwrap();
        }
        copy
    }

    #[test]
    fn lazy_deletion_drops_files_without_rewriting() {
        let mut compacted = BTreeMap::new();
        let ways: [(&str, Prune); 2] =
            [("lazy", prune_lazily), ("tombstones", prune_with_tombstone)];
        for (way, prune) in ways {
            let folder = tempfile::tempdir().unwrap();
            let disk = open(folder.path());
            let mut peak = 0;
            for from in (0..EVENTS).step_by(BATCH_RECORDS as usize) {
                step(&disk, from, prune);
                wait_for_background_work(&disk);
                peak = peak.max(table_bytes(&disk));
            }
            assert_eq!(check_retained(&disk), EVENTS);
            let bytes = disk.statistics().compaction_bytes;
            println!("{way}: {peak} bytes at the most, {bytes} written again");
            compacted.insert(way, (peak, bytes));
            drop(disk);
            assert_eq!(check_retained(&open(folder.path())), EVENTS);
        }
        let (peak, bytes) = compacted["lazy"];
        // Allows for the files in level 0, those below the deletion threshold, and one that is partly retained.
        let slack = (ORDERED_L0_COMPACTION_TRIGGER as u64 + 4) * BUFFER_BYTES as u64;
        let retained = u64::from(RETAINED) * RECORD_BYTES;
        assert!(
            peak < retained + slack,
            "{peak} bytes of {retained} retained"
        );
        // The default family is still compacted.
        assert!(
            100 * bytes < compacted["tombstones"].1,
            "{bytes} bytes were written again"
        );
    }

    fn filled(folder: &Path) -> RocksDb {
        let disk = open(folder);
        for from in (0..EVENTS).step_by(BATCH_RECORDS as usize) {
            step(&disk, from, |_, _, _| {});
        }
        wait_for_background_work(&disk);
        disk
    }

    /// Prunes all records but the last.
    fn prune_all(disk: &RocksDb) {
        let mut batch = Batch::new();
        prune_lazily(&mut batch, 0, EVENTS - 1);
        disk.write(batch, Synced::No).unwrap();
        disk.reclaim().unwrap();
    }

    #[test]
    fn crash_after_file_deletion_loses_no_retained_record() {
        let folder = tempfile::tempdir().unwrap();
        let disk = filled(folder.path());
        let all = table_bytes(&disk);
        prune_all(&disk);
        assert!(table_bytes(&disk) < all / 3, "no files were deleted");
        wait_for_background_work(&disk);
        let copy = crashed(folder.path());
        let again = open(copy.path());
        assert_eq!(check_retained(&again), EVENTS, "from {} on", first(&again));
    }

    #[test]
    fn nothing_is_flushed_on_a_full_disk() {
        let folder = tempfile::tempdir().unwrap();
        let disk = filled(folder.path());
        let mut batch = Batch::new();
        prune_lazily(&mut batch, 0, EVENTS - 1);
        disk.write(batch, Synced::No).unwrap();
        let before = (table_bytes(&disk), disk.statistics().flush_bytes);
        let error = disk.delete_files_in_ranges(1 << 10).unwrap_err();
        assert!(matches!(error, DiskError::Full { .. }), "{error}");
        assert_eq!((table_bytes(&disk), disk.statistics().flush_bytes), before);
        disk.delete_files_in_ranges(1 << 30).unwrap();
        assert!(table_bytes(&disk) < before.0 / 3, "no files were deleted");
    }

    #[test]
    fn open_views_and_iterators_survive_pruning() {
        let folder = tempfile::tempdir().unwrap();
        let disk = filled(folder.path());
        let all = table_bytes(&disk);
        let (view, mut pairs) = (
            disk.view().unwrap(),
            disk.iterate(&Range::prefix("e"), Order::Ascending).unwrap(),
        );
        assert!(pairs.next().is_some());
        prune_all(&disk);
        assert!(view.get(&key(1)).unwrap().is_some(), "the view changed");
        assert!(
            table_bytes(&disk) >= all,
            "files were deleted while a view was open"
        );
        drop(view);
        disk.reclaim().unwrap();
        assert!(table_bytes(&disk) < all / 3, "no files were deleted");
        assert_eq!(pairs.count() as u32, EVENTS - 1);
        assert!(disk.get(&key(EVENTS - 1)).unwrap().is_some());
    }

    /// In a database of an earlier release, the ordered keys are in the default family.
    #[test]
    fn lazy_deletion_covers_the_default_family() {
        let folder = tempfile::tempdir().unwrap();
        let disk = RocksDb::open(folder.path(), "state", &DiskOptions::without_wal()).unwrap();
        let mut batch = Batch::new();
        (0..9).for_each(|number| batch.put(key(number), value(number)));
        disk.write(batch, Synced::Yes).unwrap();
        drop(disk);
        let disk = open(folder.path());
        for (to, left) in [(3, 6), (3, 6), (7, 2), (20, 0)] {
            let mut batch = Batch::new();
            batch.delete_range_lazily(key(0), key(to));
            disk.write(batch, Synced::No).unwrap();
            let found = disk
                .scan(&Range::prefix("e"), Order::Ascending, 20)
                .unwrap();
            assert_eq!(found.len(), left, "up to {to}");
        }
    }
}
