//! Waits for RocksDB to recover from a full disk.
//!
//! After a flush has run out of space, RocksDB refuses writes and flushes with that error. It checks for free space only every 5 s, and its
//! C API has no call to resume sooner.

use std::thread;
use std::time::{Duration, Instant};

use seams::{Batch, DiskError};

use super::RocksDb;
use crate::filesystem::capacity;

/// Covers RocksDB's next check, and the flush that it then repeats.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(20);
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

impl RocksDb {
    /// Repeats an operation that failed for lack of space, if RocksDB recovers. That is safe because without a write-ahead log a
    /// refused write has changed nothing.
    pub(super) fn retry_after_recovery(
        &self,
        operation: impl Fn() -> Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        match operation() {
            Err(DiskError::Full { .. }) if self.wait_for_recovery() => operation(),
            result => result,
        }
    }

    /// False at once if the disk lacks the space that RocksDB requires. The probe is an empty write, because each refused flush delays
    /// the recovery by a second.
    fn wait_for_recovery(&self) -> bool {
        let started = Instant::now();
        while started.elapsed() < RECOVERY_TIMEOUT
            && capacity(&self.parent).is_ok_and(|disk| disk.free >= self.sizes.write_buffer)
        {
            if self.write_batch(&Batch::new()).is_ok() {
                return true;
            }
            thread::sleep(PROBE_INTERVAL);
        }
        false
    }
}
