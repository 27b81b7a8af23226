//! Waits while anything is in progress or has failed, and then for a quiet period.

use std::time::Duration;

use protocol::Faults;

use crate::verdict::is_well;

/// A container is ready until it crashes, whatever its probes.
const MIN_QUIET: Duration = Duration::from_secs(15);
const MIN_QUIET_WITH_UNDO: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The upper bound.
    pub wait: Duration,
    /// The user's own quiet period, in place of the one that the probes need.
    pub quiet: Option<Duration>,
    pub undoes: bool,
}

#[derive(Debug)]
pub struct Watch {
    limits: Limits,
    probes: Option<Duration>,
    well_since: Option<Duration>,
}

impl Watch {
    /// The pause between two questions.
    pub const INTERVAL: Duration = Duration::from_secs(2);

    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            probes: None,
            well_since: None,
        }
    }

    /// Whether the next question should have `probes=true`.
    pub fn needs_probes(&self) -> bool {
        self.limits.quiet.is_none() && self.probes.is_none()
    }

    pub fn quiet_period(&self) -> Duration {
        let least = if self.limits.undoes {
            MIN_QUIET_WITH_UNDO
        } else {
            MIN_QUIET
        };
        let needed = self.probes.unwrap_or_default().max(least);
        self.limits.quiet.unwrap_or(needed)
    }

    /// How long all has been well.
    pub fn quiet_for(&self, elapsed: Duration) -> Duration {
        elapsed.saturating_sub(self.well_since.unwrap_or(elapsed))
    }

    /// Takes an answer, or None for a failed request. Returns the pause before the next question, or None at the end.
    pub fn observe(&mut self, elapsed: Duration, answer: Option<&Faults>) -> Option<Duration> {
        if let Some(seconds) = answer.and_then(|it| it.probe_seconds) {
            self.probes = Some(Duration::from_secs(seconds));
        }
        let is_well = answer.is_some_and(is_well);
        self.well_since = is_well.then(|| self.well_since.unwrap_or(elapsed));
        let has_passed = is_well && self.quiet_for(elapsed) >= self.quiet_period();
        let left = self.limits.wait.saturating_sub(elapsed);
        (!has_passed && !left.is_zero()).then(|| left.min(Self::INTERVAL))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_quiet_period_follows_the_last_trouble_within_the_bound() {
        // In seconds: --wait, --quiet-period, with undo, what the probes need, in progress until; the end.
        for row @ (wait, quiet, undoes, probes, busy, expected) in [
            (300, None, false, 0, 0, 16),
            (300, None, false, 40, 10, 50),
            (300, None, true, 40, 10, 70),
            (300, None, true, 100, 10, 110),
            (300, Some(4), true, 100, 10, 14),
            (31, None, true, 0, 10, 31),
            (31, None, true, 0, 99, 31),
        ] {
            let mut watch = Watch::new(Limits {
                wait: Duration::from_secs(wait),
                quiet: quiet.map(Duration::from_secs),
                undoes,
            });
            let mut elapsed = Duration::ZERO;
            loop {
                let state = if elapsed.as_secs() < busy {
                    "inProgress"
                } else {
                    "atRisk"
                };
                let probes = watch.needs_probes().then_some(probes);
                let answer = json!({"watched": [{"state": state}], "probeSeconds": probes});
                let answer = serde_json::from_value(answer).unwrap();
                match watch.observe(elapsed, Some(&answer)) {
                    Some(pause) => elapsed += pause,
                    None => break,
                }
            }
            assert_eq!(elapsed.as_secs(), expected, "{row:?}");
        }
    }
}
