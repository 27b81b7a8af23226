//! RocksDB's options for databases, column families and reads.

use std::path::Path;
use std::sync::OnceLock;

use rocksdb::statistics::StatsLevel;
use rocksdb::{
    BlockBasedOptions, Cache, DBCompactionStyle, DBCompressionType, DBRecoveryMode, Env, Options,
    ReadOptions, Snapshot,
};
use seams::{DiskError, DiskOptions, Range};

use super::open_files;

/// RocksDB's info log (`LOG`), of which the newest few files are enough.
const INFO_LOG_FILES_MAX: usize = 4;
const INFO_LOG_FILE_BYTES: usize = 1 << 20;
/// Threads for flushes and compactions of one database: one for each, and one more, which RocksDB takes where flushed files pile up beside a
/// compaction that takes long. Without it writers would wait for all of that.
const BACKGROUND_JOBS: i32 = 3;
const SYNC_EVERY_BYTES: u64 = 1 << 20;
const WRITTEN_AT_ONCE: u64 = 64 << 10;
/// What may be written in the background is counted anew so often: a hundredth of a second's part at once is no burst.
const BACKGROUND_REFILL_US: i64 = 10_000;
/// A flush lets a compaction go first once in so many times, so that neither starves the other.
const BACKGROUND_FAIRNESS: i32 = 10;
/// Buffers full or being filled; past it writers wait for a flush.
const WRITE_BUFFERS_MAX: i32 = 4;
/// Flushed files that are compacted together; three times as many slow writers down.
pub(super) const FLUSHED_FILES: i32 = 12;
/// A value from which on it lies apart from its key.
const BLOB_BYTES_MIN: u64 = 512;
/// Bits of bloom filter a key; 10 give about 1 % false positives.
const BLOOM_BITS: f64 = 10.0;

/// The threads that flush and compact, which all databases share. They come after those that somebody waits for: buffers take what is
/// written meanwhile, and once these are full nobody else has anything to do.
fn background() -> Option<&'static Env> {
    static ENV: OnceLock<Option<Env>> = OnceLock::new();
    let made = || {
        let mut env = Env::new().ok()?;
        env.lower_thread_pool_cpu_priority();
        env.lower_high_priority_thread_pool_cpu_priority();
        Some(env)
    };
    ENV.get_or_init(made).as_ref()
}

/// For keys that are written in their order and never again. With one compression all the way down, a file is moved as it is; no other
/// file has a key in its range, so nothing is to be had of a filter.
pub(super) fn in_order_options(others: &Options, cache: &Cache) -> Options {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(cache);
    let mut options = others.clone();
    options.set_block_based_table_factory(&blocks);
    options.set_compaction_style(DBCompactionStyle::Level);
    options.set_compression_per_level(&[DBCompressionType::Lz4]);
    options.set_enable_blob_files(false);
    options
}

pub(super) fn rocks_options(options: &DiskOptions, cache: &Cache) -> Options {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(cache);
    blocks.set_bloom_filter(BLOOM_BITS, false);

    let mut rocks = Options::default();
    if let Some(env) = background() {
        rocks.set_env(env);
    }
    rocks.create_if_missing(!options.read_only);
    rocks.create_missing_column_families(true);
    rocks.set_paranoid_checks(true);
    rocks.enable_statistics();
    // Counters are what is read; timing each operation besides would cost more than they do.
    rocks.set_statistics_level(StatsLevel::ExceptHistogramOrTimers);
    rocks.set_block_based_table_factory(&blocks);
    // What is flushed is soon written again, by a compaction: that is when compressing it pays.
    rocks.set_compression_per_level(&[DBCompressionType::None, DBCompressionType::Lz4]);
    // Large values lie in files of their own, written once, at the flush; a compaction moves their places. A file goes when all in it is
    // deleted. What is left in files of holes is written anew by `reclaim`.
    rocks.set_enable_blob_files(true);
    rocks.set_min_blob_size(BLOB_BYTES_MIN);
    // Each family has one of its own; what comes in order is the smaller part of what is written.
    let of_each = match options.in_order.as_slice() {
        [] => options.write_buffer_bytes,
        _ => options.write_buffer_bytes / 4 * 3,
    };
    rocks.set_write_buffer_size(of_each);
    rocks.set_max_write_buffer_number(WRITE_BUFFERS_MAX);
    // Files of about the same size are written together into the next larger one, so a record is written again as often as the whole grows
    // several times. By levels, each dozen of flushes would be written into all that there is, up to hundreds of MiB of records of few bytes.
    rocks.set_compaction_style(DBCompactionStyle::Universal);
    rocks.set_level_zero_file_num_compaction_trigger(FLUSHED_FILES);
    rocks.set_level_zero_slowdown_writes_trigger(3 * FLUSHED_FILES);
    rocks.set_level_zero_stop_writes_trigger(5 * FLUSHED_FILES);
    rocks.set_max_background_jobs(BACKGROUND_JOBS);
    rocks.set_max_open_files(open_files::most());
    rocks.set_ratelimiter(
        i64::try_from(options.background_bytes_per_s).unwrap_or(i64::MAX),
        BACKGROUND_REFILL_US,
        BACKGROUND_FAIRNESS,
    );
    // What is flushed or compacted goes to the disk as it is written, in pieces that the log's next sync does not wait long behind.
    rocks.set_bytes_per_sync(SYNC_EVERY_BYTES);
    rocks.set_writable_file_max_buffer_size(WRITTEN_AT_ONCE);
    rocks.set_keep_log_file_num(INFO_LOG_FILES_MAX);
    rocks.set_max_log_file_size(INFO_LOG_FILE_BYTES);
    if options.wal {
        // Not point-in-time, RocksDB's default: that one forgets in silence whatever stands behind a damaged record.
        rocks.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
        // An old segment that is written over could pass for a tail.
        rocks.set_recycle_log_file_num(0);
    } else {
        rocks.set_atomic_flush(true);
        rocks.set_blob_compression_type(DBCompressionType::Lz4);
    }
    rocks
}

/// Whether files here can be written past the page cache. What is flushed or compacted is read again rarely, and copying it into the
/// cache costs more than making it; file systems in memory, for one, may not take it.
pub(super) fn takes_direct_io(folder: &Path) -> Result<bool, DiskError> {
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

pub(super) fn as_of(moment: Option<&Snapshot<'_>>) -> ReadOptions {
    let mut options = ReadOptions::default();
    if let Some(moment) = moment {
        options.set_snapshot(moment);
    }
    options
}

pub(super) fn bounded(range: &Range, moment: Option<&Snapshot<'_>>) -> ReadOptions {
    let mut options = as_of(moment);
    options.set_verify_checksums(true);
    options.set_iterate_lower_bound(range.from.clone());
    if let Some(to) = &range.to {
        options.set_iterate_upper_bound(to.clone());
    }
    options
}
