//! Reports write stalls: the times in which RocksDB delays or stops writes, because flushes or compactions are behind.
//!
//! A thread samples the database, because RocksDB's own counter moves only after a stall has ended.

use std::ffi::CStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rocksdb::DB;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// Shorter stalls are counted, but not logged.
const WARN_AFTER: Duration = Duration::from_secs(1);
const WARN_INTERVAL: Duration = Duration::from_secs(60);

static STALLED_MS: AtomicU64 = AtomicU64::new(0);

/// How long writes to this process's databases have been stalled, including a stall that has not ended.
pub fn write_stall_time() -> Duration {
    Duration::from_millis(STALLED_MS.load(Ordering::Relaxed))
}

/// Samples one database until it is dropped.
pub(super) struct StallMonitor(Option<(Sender<()>, JoinHandle<()>)>);

impl StallMonitor {
    pub fn start(db: Arc<DB>) -> std::io::Result<Self> {
        let (stop, stopped) = mpsc::channel();
        let span = tracing::Span::current();
        let sample = move || {
            let _span = span.entered();
            let (mut stall, mut sampled) = (Stall::default(), Instant::now());
            while stopped.recv_timeout(SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let elapsed = std::mem::replace(&mut sampled, Instant::now()).elapsed();
                let is_stalled = property(&db, c"rocksdb.is-write-stopped") > 0
                    || property(&db, c"rocksdb.actual-delayed-write-rate") > 0;
                if is_stalled {
                    STALLED_MS.fetch_add(elapsed.as_millis() as u64, Ordering::Relaxed);
                }
                if let Some(report) = stall.observe(is_stalled, elapsed) {
                    log(&db, report);
                }
            }
        };
        let thread = thread::Builder::new().name("stall-monitor".to_owned());
        Ok(Self(Some((stop, thread.spawn(sample)?))))
    }
}

impl Drop for StallMonitor {
    /// Waits for the thread, because it keeps the database open.
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            // A panic has already been reported.
            drop(thread.join());
        }
    }
}

fn property(db: &DB, name: &CStr) -> u64 {
    db.property_int_value(name).ok().flatten().unwrap_or(0)
}

fn log(db: &DB, report: Report) {
    let database = db.path().display();
    match report {
        Report::Ongoing(seconds) => tracing::warn!(
            %database,
            seconds,
            unflushed_memtables = property(db, c"rocksdb.num-immutable-mem-table"),
            level0_files = property(db, c"rocksdb.num-files-at-level0"),
            "write stall: RocksDB's flushes or compactions are behind; check the load on the disk and the CPU"
        ),
        Report::Ended(seconds) => tracing::info!(%database, seconds, "write stall ended"),
    }
}

/// With the stall's length in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Report {
    Ongoing(u64),
    Ended(u64),
}

#[derive(Default)]
struct Stall {
    length: Duration,
    /// Its length at the last warning.
    warned_at: Option<Duration>,
}

impl Stall {
    fn observe(&mut self, is_stalled: bool, elapsed: Duration) -> Option<Report> {
        if !is_stalled {
            let Self { length, warned_at } = std::mem::take(self);
            return warned_at.map(|_| Report::Ended(length.as_secs()));
        }
        self.length += elapsed;
        if self.length < self.warned_at.map_or(WARN_AFTER, |at| at + WARN_INTERVAL) {
            return None;
        }
        self.warned_at = Some(self.length);
        Some(Report::Ongoing(self.length.as_secs()))
    }
}

#[cfg(test)]
mod tests {
    use super::super::RocksDb;
    use super::super::tests::hashed_key;
    use super::*;
    use seams::{Batch, Disk, DiskOptions, Synced};

    #[test]
    fn a_long_stall_is_logged_once_a_minute_and_at_its_end() {
        let mut stall = Stall::default();
        for (is_stalled, ms, expected) in [
            (true, 750, None),
            (false, 250, None),
            (true, 750, None),
            (true, 250, Some(Report::Ongoing(1))),
            (true, 59_000, None),
            (true, 1_000, Some(Report::Ongoing(61))),
            (false, 250, Some(Report::Ended(61))),
            (false, 250, None),
        ] {
            assert_eq!(
                stall.observe(is_stalled, Duration::from_millis(ms)),
                expected
            );
        }
    }

    #[test]
    fn writes_that_outrun_the_flushes_count_as_a_stall() {
        let folder = tempfile::tempdir().unwrap();
        let options = DiskOptions {
            write_buffer_bytes: 64 << 10,
            background_bytes_per_s: 512 << 10,
            ..DiskOptions::without_wal()
        };
        let disk = RocksDb::open(folder.path(), "state", &options).unwrap();
        let before = write_stall_time();
        let stalled = (0..100).any(|number| {
            let mut batch = Batch::new();
            let incompressible = Vec::from_iter((0..20_000).flat_map(hashed_key));
            batch.put(hashed_key(number), incompressible);
            disk.write(batch, Synced::No).unwrap();
            write_stall_time() >= before + WARN_AFTER
        });
        assert!(stalled, "{:?}", write_stall_time());
    }
}
