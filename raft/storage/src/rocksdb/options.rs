//! RocksDB's options for databases, column families and reads.

use std::path::Path;

use rocksdb::statistics::StatsLevel;
use rocksdb::{
    BlockBasedOptions, Cache, DBCompactionStyle, DBCompressionType, Options, ReadOptions, Snapshot,
};
use seams::{DiskError, DiskOptions, Range};

use super::open_files;
use crate::sizes::Sizes;

/// RocksDB's info log (`LOG`), of which the newest few files are enough.
const INFO_LOG_FILES_MAX: usize = 4;
const INFO_LOG_FILE_BYTES: usize = 1 << 20;
/// One thread for flushes, one for compactions, and one for the level 0 files that accumulate during a long compaction. Without the third,
/// writes would stall until that ends.
const BACKGROUND_JOBS: i32 = 3;
const SYNC_EVERY_BYTES: u64 = 1 << 20;
const FILE_BUFFER_BYTES: u64 = 64 << 10;
/// The rate limiter's refill period, short enough to avoid bursts.
const BACKGROUND_REFILL_US: i64 = 10_000;
/// The rate limiter serves a compaction before a flush once in this many times, so that neither starves.
const BACKGROUND_FAIRNESS: i32 = 10;
/// The most memtables, full or active. Beyond it, writes wait for a flush.
const WRITE_BUFFERS_MAX: i32 = 4;
/// The number of level 0 files that triggers a compaction. Twice as many slow writes down. It is high, because with random keys each such
/// compaction rewrites the whole next level.
const L0_COMPACTION_TRIGGER: i32 = 32;
/// The same for ordered keys, whose files can be dropped only once they have left level 0.
pub(super) const ORDERED_L0_COMPACTION_TRIGGER: i32 = 12;
/// The last level, which holds most of the data.
pub(super) const BOTTOM_LEVEL: i32 = 6;
/// Each level is this many times as large as the one above it.
const LEVEL_MULTIPLIER: u64 = 8;
/// The MANIFEST is rewritten beyond this size, because every checkpoint copies it. RocksDB raises the limit if the live files need more.
const MANIFEST_BYTES: usize = 1 << 20;
/// Values of at least this size are stored in blob files.
const BLOB_BYTES_MIN: u64 = 512;
/// Bloom filter bits per key; 10 give about 1 % false positives.
const BLOOM_BITS: f64 = 10.0;
/// The size of a memtable's Bloom filter, as a share of the memtable's. That is about 10 bits for a record of 100 bytes.
const MEMTABLE_BLOOM_RATIO: f64 = 0.0125;

/// Options for keys that are written once, in ascending order. The same compression on all levels lets RocksDB move files without rewriting
/// them. The files do not overlap, so a Bloom filter would not help.
pub(super) fn ordered_options(others: &Options, cache: &Cache) -> Options {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(cache);
    let mut options = others.clone();
    options.set_block_based_table_factory(&blocks);
    options.set_compression_per_level(&[DBCompressionType::Lz4]);
    options.set_enable_blob_files(false);
    options.set_memtable_prefix_bloom_ratio(0.0);
    options.set_level_zero_file_num_compaction_trigger(ORDERED_L0_COMPACTION_TRIGGER);
    options
}

pub(super) fn rocks_options(options: &DiskOptions, sizes: Sizes, cache: &Cache) -> Options {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(cache);
    blocks.set_bloom_filter(BLOOM_BITS, false);

    let mut rocks = Options::default();
    rocks.create_if_missing(!options.read_only);
    rocks.create_missing_column_families(true);
    rocks.set_paranoid_checks(true);
    rocks.enable_statistics();
    // Only the counters are read, and timers would cost more than they do.
    rocks.set_statistics_level(StatsLevel::ExceptHistogramOrTimers);
    // RocksDB's timer thread would read them too, first in the seconds after a start, and can crash a process that is stopping.
    rocks.set_stats_dump_period_sec(0);
    rocks.set_stats_persist_period_sec(0);
    rocks.set_block_based_table_factory(&blocks);
    // Flushed files are not compressed, because a compaction soon rewrites them.
    rocks.set_compression_per_level(&[DBCompressionType::None, DBCompressionType::Lz4]);
    // Large values are written to blob files once, at the flush, and compactions move only their references. A blob file is deleted when
    // all its values are. `reclaim` rewrites the files that are partly garbage.
    rocks.set_enable_blob_files(true);
    rocks.set_min_blob_size(BLOB_BYTES_MIN);
    rocks.set_blob_file_size(sizes.compaction / 4);
    // Each family has its own memtable, and the ordered keys are the smaller share of the writes.
    let per_family = match options.in_order.as_slice() {
        [] => sizes.write_buffer,
        _ => sizes.write_buffer / 4 * 3,
    };
    rocks.set_write_buffer_size(per_family as usize);
    rocks.set_max_write_buffer_number(WRITE_BUFFERS_MAX);
    // Packing reads older versions, and would otherwise search every memtable for each.
    rocks.set_memtable_prefix_bloom_ratio(MEMTABLE_BLOOM_RATIO);
    rocks.set_memtable_whole_key_filtering(true);
    // Levelled compaction rewrites a few files at a time. Universal compaction writes less, but needs as much free space as the tables take,
    // and cannot compact a part of the keys.
    rocks.set_compaction_style(DBCompactionStyle::Level);
    rocks.set_num_levels(BOTTOM_LEVEL + 1);
    rocks.set_level_compaction_dynamic_level_bytes(true);
    rocks.set_max_bytes_for_level_multiplier(LEVEL_MULTIPLIER as f64);
    // This bounds level 0 and the next level, which are compacted together.
    rocks.set_max_bytes_for_level_base(sizes.compaction / 2);
    rocks.set_target_file_size_base(sizes.compaction / LEVEL_MULTIPLIER);
    rocks.set_max_compaction_bytes(sizes.compaction);
    // Only level 0 delays writes. The lower levels of a database that universal compaction wrote are far above their targets at first.
    rocks.set_soft_pending_compaction_bytes_limit(0);
    rocks.set_hard_pending_compaction_bytes_limit(0);
    rocks.set_max_manifest_file_size(MANIFEST_BYTES);
    rocks.set_manifest_preallocation_size(MANIFEST_BYTES);
    rocks.set_level_zero_file_num_compaction_trigger(L0_COMPACTION_TRIGGER);
    rocks.set_level_zero_slowdown_writes_trigger(2 * L0_COMPACTION_TRIGGER);
    rocks.set_level_zero_stop_writes_trigger(3 * L0_COMPACTION_TRIGGER);
    // These threads keep the writers' CPU priority. At a lower one, other processes starve them until writes stall, and only a privileged
    // process could then raise it again.
    rocks.set_max_background_jobs(BACKGROUND_JOBS);
    rocks.set_max_open_files(open_files::per_database_limit());
    rocks.set_ratelimiter(
        i64::try_from(options.background_bytes_per_s).unwrap_or(i64::MAX),
        BACKGROUND_REFILL_US,
        BACKGROUND_FAIRNESS,
    );
    // Flushes and compactions write to the disk in small pieces, so that the Raft log's next sync does not queue behind them for long.
    rocks.set_bytes_per_sync(SYNC_EVERY_BYTES);
    rocks.set_writable_file_max_buffer_size(FILE_BUFFER_BYTES);
    rocks.set_keep_log_file_num(INFO_LOG_FILES_MAX);
    rocks.set_max_log_file_size(INFO_LOG_FILE_BYTES);
    rocks.set_atomic_flush(true);
    rocks.set_blob_compression_type(DBCompressionType::Lz4);
    rocks
}

/// Whether the file system supports `O_DIRECT`; tmpfs, for example, may not. The output of flushes and compactions is rarely read again,
/// and copying it into the page cache costs more than producing it.
pub(super) fn supports_direct_io(folder: &Path) -> Result<bool, DiskError> {
    use std::os::unix::fs::OpenOptionsExt;
    let probe = folder.join(".direct-io");
    let opened = std::fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .custom_flags(nix::fcntl::OFlag::O_DIRECT.bits())
        .open(&probe);
    match std::fs::remove_file(&probe) {
        Ok(()) => {}
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => {
            return Err(DiskError::io(
                format!("removing {}", probe.display()),
                error,
            ));
        }
    }
    Ok(opened.is_ok())
}

pub(super) fn as_of(snapshot: Option<&Snapshot<'_>>) -> ReadOptions {
    let mut options = ReadOptions::default();
    if let Some(snapshot) = snapshot {
        options.set_snapshot(snapshot);
    }
    options
}

pub(super) fn bounded(range: &Range, snapshot: Option<&Snapshot<'_>>) -> ReadOptions {
    let mut options = as_of(snapshot);
    options.set_verify_checksums(true);
    options.set_iterate_lower_bound(range.from.clone());
    if let Some(to) = &range.to {
        options.set_iterate_upper_bound(to.clone());
    }
    options
}
