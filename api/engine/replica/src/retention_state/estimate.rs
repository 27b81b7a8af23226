//! Estimates the size of retained history from the ledger and the database.
//!
//! The database's size is exact, but includes pruned data until that is freed, so pruning by it alone would prune the same excess again
//! and again. The ledger drops pruned revisions at once, but knows nothing of the database's compression and indexes. The meter uses the
//! ledger, scaled to the database whenever that is the better figure.

use super::ledger::Ledger;
use eventstore::{Horizons, Text};
use tokio::time::Instant;

/// History over the bound is pruned to this share of it, so that horizons move in few steps.
pub(crate) const PRUNE_TO: f64 = 0.9;
/// The most by which the ledger is scaled up. A database that fails to free space then costs at most half of the history.
const SCALE_MAX: f64 = 2.0;

#[derive(Default)]
pub(crate) struct Meter {
    pub ledger: Ledger,
    pub scale: f64,
    /// The horizons at the last measurement, and since when they have these values.
    pub horizons: Option<(Horizons, Instant)>,
    /// The resources' horizons that the whole ledger takes into account.
    pub measured_resources: Vec<(Text, u64)>,
    /// It is dropped when a horizon moves.
    pub choice: Option<Choice>,
}

/// The horizons that were chosen for a size bound.
pub(crate) struct Choice {
    pub max_bytes: u64,
    pub horizons: Horizons,
    pub at: Instant,
}

impl Meter {
    /// New bytes count in full, because they may compress less than the old ones. The database's size is an upper limit at all times.
    pub fn calibrate(&mut self, added: f64, database: u64, is_settled: bool) {
        let total = self.ledger.bytes_from(0);
        let limit = if is_settled {
            SCALE_MAX * total
        } else {
            self.bytes_with(added)
        };
        self.scale = limit.min(database as f64) / total.max(1.0);
    }

    /// The size before the next calibration, if `added` bytes of the ledger are new.
    pub fn bytes_with(&self, added: f64) -> f64 {
        self.scale * (self.ledger.bytes_from(0) - added).max(0.0) + added
    }

    pub fn bytes(&self) -> f64 {
        self.scale * self.ledger.bytes_from(0)
    }

    pub fn horizon_for(&self, max_bytes: u64) -> Option<u64> {
        if self.bytes() <= max_bytes as f64 {
            return None;
        }
        let kept = PRUNE_TO * max_bytes as f64 / self.scale;
        self.ledger.start_of_newest(kept)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::Range;

    const BOUND: u64 = 100_000;

    /// A store whose revisions each count 100 bytes in the ledger and take `on_disk` bytes. It frees pruned revisions `delay` steps late.
    /// Returns the least and the most that is retained, once pruning has started.
    fn run(on_disk: u64, per_step: u64, delay: usize, settle: usize) -> (u64, u64) {
        let mut meter = Meter::default();
        let (mut horizons, mut end, mut moved) = (vec![0], 0, 0);
        let (mut least, mut most) = (u64::MAX, 0);
        for step in 0..3_000_usize {
            end += per_step;
            let horizon = horizons[step];
            let database = on_disk * (end - horizons[step.saturating_sub(delay)]);
            let measure = |range: Range<u64>, _| Ok::<_, ()>(100.0 * range.count() as f64);
            let added = meter.ledger.update(horizon..end, 64, measure).unwrap();
            meter.calibrate(added, database, step - moved >= settle);
            let next = meter.horizon_for(BOUND);
            horizons.push(next.unwrap_or(horizon));
            moved = next.map_or(moved, |_| step);
            if horizon > 0 {
                let retained = on_disk * (end - horizon);
                (least, most) = (least.min(retained), most.max(retained));
            }
        }
        (least, most)
    }

    #[test]
    fn the_bound_holds_however_late_space_is_freed() {
        // Bytes on disk, revisions a step, delay, steps to settle; then the limits of retained history, in percent of the bound.
        for (on_disk, per_step, delay, settle, low, high) in [
            (100, 10, 0, 450, 89, 102),
            (100, 10, 60, 450, 89, 102),
            // Space is never freed.
            (100, 10, 9_999, 450, 89, 102),
            (100, 1, 9_999, 20, 44, 102),
            // The database compresses, or has large indexes.
            (25, 10, 5, 450, 85, 102),
            (150, 1, 5, 20, 89, 104),
        ] {
            let (least, most) = run(on_disk, per_step, delay, settle);
            assert!(
                least >= low * BOUND / 100 && least <= most && most <= high * BOUND / 100,
                "{on_disk} {per_step} {delay}: {least} to {most}"
            );
        }
    }
}
