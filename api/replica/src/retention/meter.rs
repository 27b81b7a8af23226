//! The size of retained history, its growth, and the horizon that the size bound calls for.
//!
//! The database's size is exact, but includes pruned data until that is freed, so pruning by it alone would prune the same excess again
//! and again. The ledger drops pruned revisions at once, but knows nothing of the database's compression and indexes. The meter uses the
//! ledger, scaled to the database whenever that is the better figure.

use super::ledger::Ledger;
use super::rules::Rules;
use super::{lock, revision_at, sample};
use crate::Replica;
use eventstore::Retain;
use eventstore_disk::ReadError;
use std::time::Duration;
use tokio::time::Instant;

/// History over the bound is pruned to this share of it, so that horizons move in few steps.
const PRUNE_TO: f64 = 0.9;
/// This long after a horizon moved, the database is taken to have freed what it will.
const SETTLE: Duration = Duration::from_secs(15 * 60);
/// The most by which the ledger is scaled up. A database that fails to free space then costs at most half of the history.
const SCALE_MAX: f64 = 2.0;
/// The most events, and about the most bytes, that one measurement reads for new revisions.
const READ_EVENTS: u64 = 2_048;
const READ_BYTES: u64 = 64 << 20;

const DAY_S: u64 = 86_400;
/// A new cluster's growth is averaged over at least this long, so that its first objects do not count as a rate.
const GROWTH_PERIOD_MIN_S: u64 = 600;

/// Estimates for one server.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Size {
    /// Retained history, without what is pruned and not yet freed.
    pub bytes: u64,
    /// The average over the last day.
    pub growth_bytes_per_day: u64,
    /// The age of the oldest retained event.
    pub age_s: u64,
    /// How far back history will reach at this growth; `None` if nothing limits it.
    pub reach_s: Option<u64>,
    /// Bytes on disk for each byte that `Store::stored_bytes` counts.
    pub scale: f64,
}

#[derive(Default)]
pub(super) struct Meter {
    ledger: Ledger,
    scale: f64,
    /// The global horizon and the highest of the resources', and since when they have these values.
    horizons: Option<((u64, u64), Instant)>,
}

/// Measures now. It reads from the disk, at a bounded cost.
pub async fn measure(replica: &Replica) -> Result<Size, ReadError> {
    let mut meter = replica.retention().meter.lock().await;
    let size = seams::blocking(|| meter.measure(replica))?;
    *lock(&replica.retention().size) = Some(size);
    Ok(size)
}

/// The horizon that brings history within the bound, as of the last measurement; `None` if it is within it.
pub async fn horizon_for(replica: &Replica, max_bytes: Option<u64>) -> Option<u64> {
    let meter = replica.retention().meter.lock().await;
    meter.horizon_for(max_bytes?)
}

impl Meter {
    fn measure(&mut self, replica: &Replica) -> Result<Size, ReadError> {
        let (store, view) = (replica.store(), replica.view());
        let horizons = (view.retention.horizon(), view.retention.complete_from());
        let unchanged = self.horizons.filter(|(known, _)| *known == horizons);
        let since = unchanged.map_or_else(Instant::now, |(_, since)| since);
        self.horizons = Some((horizons, since));

        let first = view.retention.horizon().max(1);
        let budget = sample::budget(store, READ_EVENTS, READ_BYTES);
        let measure = |range, events| sample::bytes(store, range, events);
        let added = self
            .ledger
            .update(first..view.revision + 1, budget, measure);
        // What a failed update has added would otherwise count as old.
        let added = added.inspect_err(|_| self.ledger = Ledger::default())?;
        self.calibrate(added, store.disk_usage()?, since.elapsed() >= SETTLE);

        let now = replica.clock();
        let age_s = |revision: u64| {
            let event = store.recorded(revision..=view.revision, 1)?.pop();
            let at = event.map_or(now, |event| {
                let calendar = &view.settings.calendar;
                calendar.clock_at(event.revision(), event.envelope.time)
            });
            Ok::<_, ReadError>(now.since_ms(at).max(0) as u64 / 1_000)
        };
        let age_s = age_s(first)?;
        let day_ago = revision_at(replica, now.plus_ms(-1_000 * DAY_S as i64))?;
        let (from, period_s) = match day_ago {
            Some(revision) => (revision + 1, DAY_S),
            None if first > 1 => (first, age_s.max(1)),
            None => (first, age_s.max(GROWTH_PERIOD_MIN_S)),
        };
        let per_s = |amount: f64| amount / period_s as f64;
        let bytes_per_s = per_s(self.scale * self.ledger.bytes_from(from));
        let revisions_per_s = per_s((view.revision + 1).saturating_sub(from) as f64);
        let rules = Rules::of(view.settings.policy.as_ref(), &replica.retention().flags());
        Ok(Size {
            bytes: self.bytes() as u64,
            growth_bytes_per_day: (bytes_per_s * DAY_S as f64) as u64,
            age_s,
            reach_s: reach_s(&rules, bytes_per_s, revisions_per_s),
            scale: self.scale,
        })
    }

    /// New bytes count in full, because they may compress less than the old ones. The database's size is an upper limit at all times.
    fn calibrate(&mut self, added: f64, database: u64, is_settled: bool) {
        let total = self.ledger.bytes_from(0);
        let limit = match is_settled {
            true => SCALE_MAX * total,
            false => self.scale * (total - added) + added,
        };
        self.scale = limit.min(database as f64) / total.max(1.0);
    }

    fn bytes(&self) -> f64 {
        self.scale * self.ledger.bytes_from(0)
    }

    fn horizon_for(&self, max_bytes: u64) -> Option<u64> {
        if self.bytes() <= max_bytes as f64 {
            return None;
        }
        let kept = PRUNE_TO * max_bytes as f64 / self.scale;
        self.ledger.start_of_newest(kept)
    }
}

fn reach_s(rules: &Rules, bytes_per_s: f64, revisions_per_s: f64) -> Option<u64> {
    let lasts = |amount: u64, per_s: f64| (per_s > 0.0).then(|| (amount as f64 / per_s) as u64);
    let by_rule = match rules.all.keep {
        Retain::Forever => None,
        Retain::AgeS(age_s) => Some(age_s),
        Retain::Revisions(revisions) => lasts(revisions, revisions_per_s),
    };
    let by_size = rules.max_bytes.and_then(|max| lasts(max, bytes_per_s));
    by_rule.into_iter().chain(by_size).min()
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

    #[test]
    fn reach_is_the_shorter_of_the_rule_and_the_bound() {
        for (keep, max_bytes, bytes_per_s, expected) in [
            (Retain::Forever, None, 10.0, None),
            (Retain::Forever, Some(1_000), 0.0, None),
            (Retain::Forever, Some(1_000), 10.0, Some(100)),
            (Retain::AgeS(60), Some(1_000), 10.0, Some(60)),
            (Retain::AgeS(600), Some(1_000), 10.0, Some(100)),
            (Retain::Revisions(50), None, 10.0, Some(25)),
        ] {
            let mut rules = Rules::of(None, &Default::default());
            (rules.all.keep, rules.max_bytes) = (keep, max_bytes);
            assert_eq!(reach_s(&rules, bytes_per_s, 2.0), expected, "{rules:?}");
        }
    }
}
