//! [`Disk`] on RocksDB, which holds the state.
//!
//! RocksDB's own write-ahead log is off and all memtables are flushed atomically, so a crash returns to the last flush and the Raft log is
//! replayed from there.

mod column_families;
mod delete_files_in_range;
mod error;
mod framing;
mod full_disk;
pub(crate) mod open_files;
mod options;
mod prefetch;
mod read;
mod reclaim;
#[cfg(test)]
mod tests;
pub(crate) mod verify;
mod write;
pub(crate) mod write_stall;
mod zstd;

use std::ffi::CStr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use rocksdb::checkpoint::Checkpoint;
use rocksdb::statistics::Ticker;
use rocksdb::{Cache, ColumnFamily, DB, FlushOptions, Options};
use seams::{Batch, Disk, DiskError, DiskOptions, Reader, Statistics, Synced};

use crate::filesystem::{capacity, sync_folder};
use crate::sizes::Sizes;
use column_families::ColumnFamilies;
use delete_files_in_range::DeletableRanges;
use error::translate;
use options::{ordered_options, rocks_options, supports_direct_io};
use read::View;
use reclaim::Reclaim;
use write_stall::StallMonitor;

/// The size of the active and the unflushed immutable memtables.
const MEMTABLE_BYTES: &CStr = c"rocksdb.cur-size-all-mem-tables";

/// An open RocksDB.
pub(crate) struct RocksDb {
    _stall_monitor: StallMonitor,
    db: Arc<DB>,
    families: ColumnFamilies,
    /// Kept because it owns the statistics.
    options: Options,
    cache: Cache,
    cache_bytes: usize,
    name: String,
    parent: PathBuf,
    uses_zstd: AtomicBool,
    sizes: Sizes,
    /// The free space that reclaiming leaves alone.
    reserve: Arc<AtomicU64>,
    reclaim: Reclaim,
    deletable: DeletableRanges,
}

impl RocksDb {
    pub(crate) fn open(
        parent: &Path,
        name: &str,
        options: &DiskOptions,
    ) -> Result<Self, DiskError> {
        let cache = Cache::new_lru_cache(options.cache_bytes);
        let sizes = Sizes::new(capacity(parent)?.total, options);
        let mut rocks_options = rocks_options(options, sizes, &cache);
        rocks_options.set_use_direct_io_for_flush_and_compaction(supports_direct_io(parent)?);
        let ordered = ordered_options(&rocks_options, &cache);
        let path = parent.join(name);
        let opening = format!("opening {}", path.display());
        match framing::find_corruption(&path) {
            Ok(None) => {}
            Ok(Some(corruption)) => return Err(DiskError::corrupt(opening, corruption)),
            Err(error) => return Err(DiskError::io(opening, error)),
        }
        let (db, families) = column_families::open(&path, options, &rocks_options, &ordered)?;
        // RocksDB syncs its files, but not the folder's entry in its parent.
        sync_folder(parent)?;
        let db = Arc::new(db);
        let stall_monitor = StallMonitor::start(db.clone());
        Ok(Self {
            _stall_monitor: stall_monitor.map_err(|error| DiskError::io(opening, error))?,
            db,
            families,
            options: rocks_options,
            cache,
            cache_bytes: options.cache_bytes,
            name: name.to_owned(),
            parent: parent.to_owned(),
            uses_zstd: AtomicBool::new(false),
            sizes,
            reserve: Arc::default(),
            reclaim: Reclaim::default(),
            deletable: DeletableRanges::default(),
        })
    }

    pub(crate) fn with_reserve(mut self, reserve: Arc<AtomicU64>) -> Self {
        self.reserve = reserve;
        self
    }

    fn path(&self) -> PathBuf {
        self.parent.join(&self.name)
    }

    /// Sums integer properties over all column families.
    fn sum(&self, properties: &[&CStr]) -> Result<u64, DiskError> {
        let families = self.families.handles(&self.db).all();
        let mut sum = 0;
        for property in properties {
            for family in &families {
                let value = self.db.property_int_value_cf(*family, *property);
                let value = value.map_err(|error| self.failed("measuring", error))?;
                sum += value.unwrap_or(0);
            }
        }
        Ok(sum)
    }

    fn failed(&self, doing: &str, error: rocksdb::Error) -> DiskError {
        let path = self.path();
        translate(&format!("{doing} {}", path.display()), error)
    }
}

impl Drop for RocksDb {
    fn drop(&mut self) {
        self.reclaim.cancel(&self.db);
    }
}

impl Disk for RocksDb {
    fn write(&self, batch: Batch, synced: Synced) -> Result<(), DiskError> {
        self.retry_after_recovery(|| self.write_batch(&batch))?;
        if synced == Synced::Yes {
            self.flush()?;
        }
        Ok(())
    }

    fn view(&self) -> Result<Box<dyn Reader>, DiskError> {
        Ok(Box::new(View::new(self)))
    }

    /// False as soon as one memtable awaits its flush, because filling the next could stall writes.
    fn can_write_without_blocking(&self) -> bool {
        let zero = |family: &ColumnFamily, property: &CStr| {
            let value = self.db.property_int_value_cf(family, property);
            matches!(value, Ok(Some(0)))
        };
        let families = self.families.handles(&self.db).all();
        let is_flushed = |family: &&ColumnFamily| zero(family, c"rocksdb.num-immutable-mem-table");
        families.iter().all(is_flushed)
            // These two are of the whole database.
            && zero(families[0], c"rocksdb.actual-delayed-write-rate")
            && zero(families[0], c"rocksdb.is-write-stopped")
    }

    fn flush(&self) -> Result<(), DiskError> {
        self.retry_after_recovery(|| {
            let families = self.families.handles(&self.db).all();
            let result = self.db.flush_cfs_opt(&families, &FlushOptions::default());
            result.map_err(|error| self.failed("flushing", error))
        })
    }

    fn checkpoint(&self, into: &str) -> Result<(), DiskError> {
        let checkpoint = Checkpoint::new(&self.db)
            .map_err(|error| self.failed("creating a checkpoint of", error))?;
        checkpoint
            .create_checkpoint(self.parent.join(into))
            .map_err(|error| self.failed("creating a checkpoint of", error))?;
        sync_folder(&self.parent)
    }

    fn reclaim(&self) -> Result<(), DiskError> {
        let started = self.reclaim.request(self);
        started.map_err(|error| DiskError::io("starting the compaction thread", error))?;
        self.delete_files_in_ranges(capacity(&self.parent)?.free)
    }

    fn prefetch(&self, newest_bytes: u64) {
        prefetch::tables(&self.db, &self.path());
        prefetch::blobs(&self.path(), newest_bytes);
    }

    fn use_zstd(&self) -> Result<(), DiskError> {
        self.switch_to_zstd()
    }

    fn drop_cache(&self) {
        let mut cache = self.cache.clone();
        cache.set_capacity(0);
        cache.set_capacity(self.cache_bytes);
    }

    fn statistics(&self) -> Statistics {
        Statistics {
            wal_syncs: 0,
            wal_bytes: 0,
            written_bytes: self.options.get_ticker_count(Ticker::BytesWritten),
            keys_written: self.options.get_ticker_count(Ticker::NumberKeysWritten),
            flush_bytes: self.options.get_ticker_count(Ticker::FlushWriteBytes),
            compaction_bytes: self.options.get_ticker_count(Ticker::CompactWriteBytes),
        }
    }

    fn size(&self) -> Result<u64, DiskError> {
        self.sum(&[
            c"rocksdb.total-sst-files-size",
            c"rocksdb.total-blob-file-size",
            MEMTABLE_BYTES,
        ])
    }
}
