//! One wall clock per server, each with an offset that a fault may change. Monotonic time is tokio's paused clock.

use seams::Clock;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// Where all runs begin: 2026-01-01T00:00:00Z.
pub const EPOCH_MS: i64 = 1_767_225_600_000;

#[derive(Clone)]
pub struct SimClock {
    started: Instant,
    off_ms: Arc<AtomicI64>,
}

impl SimClock {
    /// Must be called within the run's runtime.
    pub fn new(started: Instant) -> Self {
        Self {
            started,
            off_ms: Arc::default(),
        }
    }

    /// How long the run has gone on, whatever this clock says.
    pub fn since_start(&self) -> Duration {
        self.started.elapsed()
    }

    /// The clock jumps: from now on it is this far off.
    pub fn set_off(&self, ms: i64) {
        self.off_ms.store(ms, Ordering::Relaxed);
    }
}

impl Clock for SimClock {
    fn wall_ms(&self) -> u64 {
        let elapsed = self.started.elapsed().as_millis() as i64;
        (EPOCH_MS + elapsed + self.off_ms.load(Ordering::Relaxed)).max(0) as u64
    }
}
