//! Packs and indexes this server's history in small steps, on a thread of its own. Each server does so on its own schedule.

use crate::{Replica, store_worker};
use eventstore_disk::Packing;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The number of changes in one step, which then takes some milliseconds.
const STEP_CHANGES: usize = 512;
/// The pause after a step, as a multiple of its duration, so that packing takes at most a quarter of a core.
const PAUSE_FACTOR: u32 = 3;
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// The pause when there is nothing to do, and the longest pause between steps.
const PAUSE_MAX: Duration = Duration::from_secs(2);
const RETRY: Duration = Duration::from_secs(30);

/// More revisions a second than this, over at least the window, are a burst.
const BURST_REVISIONS_PER_S: f64 = 1_000.0;
const BURST_WINDOW: Duration = Duration::from_secs(1);
/// A longer load is packed at the usual pace, because the size bound would otherwise prune history that packing could have kept.
const BURST_MAX: Duration = Duration::from_secs(120);
/// In a burst, packing leaves the CPU to the writers. The steps go on, because each also indexes a leaf.
const BURST_STEP_CHANGES: usize = 8;
const BURST_PAUSE_MIN: Duration = Duration::from_millis(200);

/// Recognizes bursts of writes.
struct WriteRate {
    /// The time and the revision at which the current window began.
    window: (Instant, u64),
    is_high: bool,
    /// How much of `BURST_MAX` is used up. Quiet time gives it back, so a brief dip does not begin a whole new burst.
    used: Duration,
}

impl WriteRate {
    fn new(now: Instant, revision: u64) -> Self {
        Self {
            window: (now, revision),
            is_high: false,
            used: Duration::ZERO,
        }
    }

    fn is_burst(&mut self, now: Instant, revision: u64) -> bool {
        let (began, first) = self.window;
        if now - began >= BURST_WINDOW {
            let per_s = revision.saturating_sub(first) as f64 / (now - began).as_secs_f64();
            self.is_high = per_s > BURST_REVISIONS_PER_S;
            self.used = match self.is_high {
                true => BURST_MAX.min(self.used + (now - began)),
                false => self.used.saturating_sub(now - began),
            };
            self.window = (now, revision);
        }
        self.is_high && self.used < BURST_MAX
    }
}

/// Never returns.
pub async fn run(replica: Replica) {
    let mut worker = None;
    let mut rate = WriteRate::new(Instant::now(), replica.view().revision);
    loop {
        let began = Instant::now();
        let (changes, pause_min) = match rate.is_burst(began, replica.view().revision) {
            true => (BURST_STEP_CHANGES, BURST_PAUSE_MIN),
            false => (STEP_CHANGES, PAUSE_MIN),
        };
        // Packing writes before anything is freed, and would take the space that pruning needs.
        let usage = replica.disk_monitor().own();
        let pause = if usage.is_some_and(|usage| usage.is_below_floor()) {
            PAUSE_MAX
        } else {
            let step = store_worker::step(&replica, "pack", &mut worker, move |store| {
                store.pack(changes)
            });
            match step.await {
                Ok(Packing { more: true, .. }) => {
                    (PAUSE_FACTOR * began.elapsed()).clamp(pause_min, PAUSE_MAX)
                }
                Ok(_) => PAUSE_MAX,
                Err(error) => {
                    tracing::error!(%error, retry_s = RETRY.as_secs(), "failed to pack history; retrying");
                    RETRY
                }
            }
        };
        sleep(pause).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_short_high_load_is_a_burst() {
        let (mut now, mut revision) = (Instant::now(), 0);
        let mut rate = WriteRate::new(now, revision);
        // (milliseconds, revisions in that time, whether it is a burst afterwards)
        for (ms, revisions, expected) in [
            (10, 500, false),
            (990, 500, false),
            (1_000, 3_000, true),
            (10, 0, true),
            (100_000, 300_000, true),
            (30_000, 90_000, false),
            (1_000, 0, false),
            (2_000, 6_000, false),
            (60_000, 0, false),
            (50_000, 150_000, true),
        ] {
            (now, revision) = (now + Duration::from_millis(ms), revision + revisions);
            assert_eq!(rate.is_burst(now, revision), expected, "{ms} {revisions}");
        }
    }
}
