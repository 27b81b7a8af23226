//! The back-off with which a report is repeated while the stored status differs from it. A webhook or a controller may change the status
//! again each time, and must not be fought in a tight loop.

use std::time::Duration;
use tokio::time::Instant;

/// Long enough for a report to be stored.
const FIRST_DELAY: Duration = Duration::from_secs(2);
const MAX_DELAY: Duration = Duration::from_secs(64);
/// A difference that appears this long after the last repetition is a new one.
const RESET_AFTER: Duration = Duration::from_secs(3 * MAX_DELAY.as_secs());

#[derive(Clone, Copy, Debug)]
pub struct RepeatBackoff {
    sent: Instant,
    delay: Duration,
}

impl RepeatBackoff {
    /// For a report that is first sent at `now`.
    pub fn new(now: Instant) -> Self {
        Self {
            sent: now,
            delay: FIRST_DELAY,
        }
    }

    pub fn is_due(&self, now: Instant) -> bool {
        now >= self.sent + self.delay
    }

    pub fn record_repeat(&mut self, now: Instant) {
        self.delay = if now >= self.sent + RESET_AFTER {
            FIRST_DELAY
        } else {
            MAX_DELAY.min(self.delay * 2)
        };
        self.sent = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_a_bound_and_resets_after_a_quiet_time() {
        let start = Instant::now();
        let mut backoff = RepeatBackoff::new(start);
        let mut repeats = Vec::new();

        for second in (0..200).chain(600..610) {
            let now = start + Duration::from_secs(second);
            if backoff.is_due(now) {
                backoff.record_repeat(now);
                repeats.push(second);
            }
        }

        assert_eq!(repeats, [2, 6, 14, 30, 62, 126, 190, 600, 602, 606]);
    }
}
