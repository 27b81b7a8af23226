//! One wall clock per server, each with an offset that a fault may change. Monotonic time is tokio's paused clock.

use seams::Clock;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The wall-clock time at which every run starts: 2026-01-01T00:00:00Z.
pub const EPOCH_MS: i64 = 1_767_225_600_000;

#[derive(Clone)]
pub struct SimClock {
    started: Instant,
    offset_ms: Arc<AtomicI64>,
}

impl SimClock {
    /// Must be called within the run's runtime.
    pub fn new(started: Instant) -> Self {
        Self {
            started,
            offset_ms: Arc::default(),
        }
    }

    /// The virtual time since the run started, regardless of this clock's offset.
    pub fn since_start(&self) -> Duration {
        self.started.elapsed()
    }

    /// Makes the clock jump to `ms` milliseconds ahead of the true time, or behind it if negative.
    pub fn set_offset(&self, ms: i64) {
        self.offset_ms.store(ms, Ordering::Relaxed);
    }
}

impl Clock for SimClock {
    fn wall_ms(&self) -> u64 {
        let elapsed = self.started.elapsed().as_millis() as i64;
        (EPOCH_MS + elapsed + self.offset_ms.load(Ordering::Relaxed)).max(0) as u64
    }
}
