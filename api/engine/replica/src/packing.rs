//! Packs and indexes this server's history in small steps, on a thread of its own. Each server does so on its own schedule.

use crate::{Replica, store_worker};
use eventstore_disk::Packing;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The number of changes in one step, which then takes some milliseconds.
const STEP_CHANGES: usize = 512;
/// The pause after a step, as a multiple of its duration, so that packing takes a quarter of a core while it keeps up.
const PAUSE_FACTOR: f64 = 3.0;
/// The pause shrinks as the backlog grows, and ends once that has grown by this many revisions.
const GROWTH_MAX: f64 = 200_000.0;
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
            self.used = if self.is_high {
                BURST_MAX.min(self.used + (now - began))
            } else {
                self.used.saturating_sub(now - began)
            };
            self.window = (now, revision);
        }
        self.is_high && self.used < BURST_MAX
    }
}

/// `least` is the smallest backlog so far. One that an upgrade has left is no reason to hurry.
fn pause_factor(least: &mut u64, backlog: u64) -> f64 {
    *least = backlog.min(*least);
    PAUSE_FACTOR * (1.0 - (backlog - *least) as f64 / GROWTH_MAX).max(0.0)
}

/// Never returns.
pub async fn run(replica: Replica) {
    let (mut worker, mut least) = (None, u64::MAX);
    let mut rate = WriteRate::new(Instant::now(), replica.view().revision);
    loop {
        let began = Instant::now();
        let (changes, pause_min) = if rate.is_burst(began, replica.view().revision) {
            (BURST_STEP_CHANGES, BURST_PAUSE_MIN)
        } else {
            (STEP_CHANGES, PAUSE_MIN)
        };
        // Packing writes before anything is freed, and would take the space that pruning needs.
        let usage = replica.disk_monitor().own();
        let pause = if usage.is_some_and(|usage| usage.is_below_floor()) {
            PAUSE_MAX
        } else {
            let step = store_worker::step(&replica, "pack", &mut worker, move |store| {
                Ok((store.pack(changes)?, store.unpacked_revisions()?))
            });
            match step.await {
                Ok((Packing { more, .. }, backlog)) => {
                    let pause = began.elapsed().mul_f64(pause_factor(&mut least, backlog));
                    if more {
                        pause.clamp(pause_min, PAUSE_MAX)
                    } else {
                        PAUSE_MAX
                    }
                }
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
    fn only_a_growing_backlog_shortens_the_pause() {
        let mut least = u64::MAX;
        assert_eq!(
            [900_000, 0, 100_000, 300_000, 0].map(|it| pause_factor(&mut least, it)),
            [3.0, 3.0, 1.5, 0.0, 3.0]
        );
    }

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
