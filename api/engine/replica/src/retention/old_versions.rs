//! Chooses what goes at the size bound. While one resource's old versions take over half of the bound, its oldest go first. Its events
//! stay, so a flood of writes erases nobody's record of who changed what. Any other excess moves the global horizon.

use super::sample;
use crate::retention_state::estimate::{Meter, PRUNE_TO};
use crate::retention_state::ledger::Ledger;
use eventstore::{Horizons, Retention, Text};
use eventstore_disk::{ReadError, Store};
use std::collections::BTreeMap;

/// The share of the bound above which a resource's old versions go first.
const DOMINANT_SHARE: f64 = 0.5;
/// The share that it keeps. The difference is one step of pruning, so that its horizon moves as seldom as the global one.
const KEPT_SHARE: f64 = 0.4;

/// A sampled change that has replaced or deleted a version.
#[derive(Clone, Copy)]
struct Replacement {
    /// The revision before its event, from which the change can be undone.
    after: u64,
    /// Of all old versions that it stands for, in the ledger's measure.
    bytes: f64,
}

/// One resource's retained old versions.
pub(super) struct OldVersions {
    resource: Text,
    /// Oldest first.
    changes: Vec<Replacement>,
}

impl OldVersions {
    fn bytes(&self) -> f64 {
        self.changes.iter().map(|change| change.bytes).sum()
    }

    /// Leaves only the changes before the horizon that keeps `kept` bytes, and returns that horizon. The newest change is always kept.
    /// `None` if nothing would go.
    fn split_at_newest(&mut self, kept: f64) -> Option<u64> {
        let mut newer = 0.0;
        let oldest_kept = self.changes.iter().rfind(|change| {
            newer += change.bytes;
            newer >= kept
        });
        let horizon = oldest_kept?.after;
        self.changes.retain(|change| change.after < horizon);
        (!self.changes.is_empty()).then_some(horizon)
    }
}

/// Samples the resources that can get a horizon of their own. Hidden objects cannot, because they hold the records of access.
///
/// The ledger is measured again from the same events. Otherwise the difference between two estimates would count as other history.
pub(super) fn sample(
    store: &Store,
    retention: &Retention,
    ledger: &mut Ledger,
) -> Result<Vec<OldVersions>, ReadError> {
    let is_full = retention.resources().count() >= Retention::MAX_RESOURCES;
    let mut resources = BTreeMap::<Text, Vec<Replacement>>::new();
    ledger.remeasure(u64::MAX, |revisions, events| {
        let (mut total, mut changes) = (0.0, Vec::new());
        sample::visit(store, revisions, events, |sampled| {
            total += sampled.weight * sampled.bytes.iter().sum::<u64>() as f64;
            let event = &sampled.event.envelope;
            let records = event.happened.changes().iter();
            changes.extend(records.map(|record| (record.clone(), event.first - 1, sampled.weight)));
        })?;

        for (record, after, weight) in changes {
            let horizon = retention.horizon_of(&record.key.resource);
            let can_move = !record.key.hidden() && (!is_full || horizon > retention.horizon());
            if can_move && record.before > 0 && record.revision >= horizon {
                let bytes = weight * store.replaced_bytes(&record)? as f64;
                let known = resources.entry(record.key.resource).or_default();
                known.push(Replacement { after, bytes });
            }
        }
        Ok::<_, ReadError>(total)
    })?;

    let resources = resources.into_iter();
    Ok(resources
        .map(|(resource, changes)| OldVersions { resource, changes })
        .collect())
}

/// The horizons that bring history within the bound. Holds and the archive limit them later. If they keep a resource's versions, other
/// history does not go in their place.
pub(super) fn horizons(meter: &Meter, mut resources: Vec<OldVersions>, max_bytes: u64) -> Horizons {
    let mut horizons = Horizons::default();
    let Some(without_resources) = meter.horizon_for(max_bytes) else {
        return horizons;
    };
    let bound = max_bytes as f64 / meter.scale;
    let mut size = meter.ledger.bytes_from(0);

    resources.retain(|old| old.bytes() > DOMINANT_SHARE * bound);
    resources.sort_by(|one, other| other.bytes().total_cmp(&one.bytes()));
    let mut pruned = Vec::new();
    for mut old in resources {
        let kept = (old.bytes() - (size - PRUNE_TO * bound)).max(KEPT_SHARE * bound);
        if let Some(horizon) = old.split_at_newest(kept) {
            size -= old.bytes();
            horizons.resources.push((old.resource, horizon));
            pruned.extend(old.changes);
        }
        if size <= bound {
            return horizons;
        }
    }

    horizons.all = global_horizon(&meter.ledger, &pruned, PRUNE_TO * bound, without_resources);
    horizons.resources.retain(|(_, own)| *own > horizons.all);
    horizons
}

/// The first revision up to `latest` from which history takes at most `kept` bytes, once `pruned` has gone.
fn global_horizon(ledger: &Ledger, pruned: &[Replacement], kept: f64, latest: u64) -> u64 {
    let (mut low, mut high) = (0_u64, latest);
    while low < high {
        let middle = low.midpoint(high);
        let later = pruned.iter().filter(|change| change.after >= middle);
        let freed: f64 = later.map(|change| change.bytes).sum();
        if (ledger.bytes_from(middle) - freed).round() <= kept {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    high
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::Range;

    /// A history of 1,000 revisions of 100 bytes each.
    fn meter() -> Meter {
        let mut meter = Meter {
            scale: 1.0,
            ..Meter::default()
        };
        let measure = |range: Range<u64>, _| Ok::<_, ()>(100.0 * range.count() as f64);
        meter.ledger.update(0..1_000, 64, measure).unwrap();
        meter
    }

    fn old(resource: &str, revisions: Range<u64>, bytes: f64) -> OldVersions {
        OldVersions {
            resource: resource.into(),
            changes: revisions
                .map(|after| Replacement { after, bytes })
                .collect(),
        }
    }

    #[test]
    fn only_a_resource_over_half_of_the_bound_goes_first() {
        #[rustfmt::skip]
        let rows = [
            ("within the bound", 100_000, vec![old("a", 0..1_000, 90.0)], "0"),
            ("no resource is over half", 90_000, vec![old("a", 0..1_000, 44.0), old("b", 0..1_000, 44.0)], "190"),
            ("a flood", 90_000, vec![old("a", 200..1_000, 100.0), old("b", 0..200, 50.0)], "0 a=390"),
            ("the resource keeps its share", 90_000, vec![old("a", 0..1_000, 50.0)], "0 a=280"),
            ("the rest is over the bound too", 50_000, vec![old("a", 500..1_000, 100.0)], "250 a=800"),
            ("the global horizon passes the resource's", 50_000, vec![old("a", 0..300, 100.0)], "550"),
            ("two floods", 50_000, vec![old("a", 0..450, 100.0), old("b", 450..1_000, 100.0)], "0 b=800 a=200"),
            ("one huge version stays", 90_000, vec![old("a", 990..991, 60_000.0)], "190"),
        ];
        for (case, max_bytes, resources, expected) in rows {
            let found = horizons(&meter(), resources, max_bytes);
            let own = found
                .resources
                .iter()
                .map(|(name, at)| format!(" {name}={at}"));
            assert_eq!(
                format!("{}{}", found.all, String::from_iter(own)),
                expected,
                "{case}"
            );
        }
    }
}
