//! The size of retained history, its growth, and the horizons that the size bound calls for.

use super::rules::Rules;
use super::{old_versions, revision_at, sample};
use crate::Replica;
use crate::retention_state::Size;
use crate::retention_state::estimate::{Choice, Meter};
use crate::retention_state::ledger::Ledger;
use eventstore::{Horizons, Retain, View};
use eventstore_disk::ReadError;
use std::time::Duration;
use tokio::time::Instant;

/// This long after a horizon moved, the database is taken to have freed what it will.
const SETTLE: Duration = Duration::from_mins(15);
/// A choice of horizons needs a sample of all history. While a hold or the archive blocks it, it is reused for this long.
const CHOICE_LIFETIME: Duration = Duration::from_secs(60);
/// The most events, and about the most bytes, that one measurement reads for new revisions.
const READ_EVENTS: u64 = 2_048;
const READ_BYTES: u64 = 64 << 20;
const ROUGH_EVENTS: u64 = 256;

const DAY_S: u64 = 86_400;
/// A new cluster's growth is averaged over at least this long, so that its first objects do not count as a rate.
const GROWTH_PERIOD_MIN_S: u64 = 600;

/// Measures now. It reads from the disk, at a bounded cost.
pub async fn measure(replica: &Replica) -> Result<Size, ReadError> {
    sample_events(replica, READ_EVENTS).await
}

/// The same from a small sample, while nothing is pruned by size. The ledger measures every range again later.
pub(crate) async fn measure_roughly(replica: &Replica) -> Result<Size, ReadError> {
    sample_events(replica, ROUGH_EVENTS).await
}

async fn sample_events(replica: &Replica, events: u64) -> Result<Size, ReadError> {
    let mut meter = replica.retention().meter.lock().await;
    let size = seams::blocking(|| update(&mut meter, replica, events))?;
    replica.retention().set_size(size);
    Ok(size)
}

/// Whether history was over the bound at the last measurement.
pub(crate) async fn exceeds(replica: &Replica, max_bytes: Option<u64>) -> bool {
    let meter = replica.retention().meter.lock().await;
    max_bytes.is_some_and(|max| meter.horizon_for(max).is_some())
}

/// The horizons that bring history within the bound; none if it was within it at the last measurement. It may read from the disk, at a
/// bounded cost.
pub async fn horizons_for(
    replica: &Replica,
    max_bytes: Option<u64>,
) -> Result<Horizons, ReadError> {
    let mut meter = replica.retention().meter.lock().await;
    let Some(max_bytes) = max_bytes.filter(|max| meter.horizon_for(*max).is_some()) else {
        return Ok(Horizons::default());
    };
    seams::blocking(|| choose(&mut meter, replica, max_bytes))
}

fn choose(meter: &mut Meter, replica: &Replica, max_bytes: u64) -> Result<Horizons, ReadError> {
    // A size from before the last pruning would have the same excess pruned twice.
    let view = replica.view();
    if unchanged_since(meter, &view).is_none() {
        replica
            .retention()
            .set_size(update(meter, replica, READ_EVENTS)?);
    }

    if let Some(choice) = &meter.choice
        && choice.max_bytes == max_bytes
        && choice.at.elapsed() < CHOICE_LIFETIME
    {
        return Ok(choice.horizons.clone());
    }

    let resources = old_versions::sample(replica.store(), &view.retention, &mut meter.ledger)?;
    // The sample mixes two states if a horizon has moved meanwhile. The next check repeats it.
    if replica.view().retention != view.retention {
        return Ok(Horizons::default());
    }

    let horizons = old_versions::horizons(meter, resources, max_bytes);
    meter.choice = (horizons != Horizons::default()).then(|| Choice {
        max_bytes,
        horizons: horizons.clone(),
        at: Instant::now(),
    });
    Ok(horizons)
}

fn horizons(view: &View) -> Horizons {
    let resources = view.retention.resources();
    Horizons {
        all: view.retention.horizon(),
        resources: resources.map(|(name, at)| (name.clone(), at)).collect(),
    }
}

/// Since when the meter has seen the view's horizons; `None` if they are new to it.
fn unchanged_since(meter: &Meter, view: &View) -> Option<Instant> {
    let (known, since) = meter.horizons.as_ref()?;
    (*known == horizons(view)).then_some(*since)
}

fn update(meter: &mut Meter, replica: &Replica, events: u64) -> Result<Size, ReadError> {
    let (store, view) = (replica.store(), replica.view());
    let since = unchanged_since(meter, &view);
    if since.is_none() {
        meter.choice = None;
    }
    let (horizons, since) = (horizons(&view), since.unwrap_or_else(Instant::now));
    meter.horizons = Some((horizons.clone(), since));

    let first = view.retention.horizon().max(1);
    let budget = sample::budget(store, events, READ_BYTES);
    let measure = |range, events| sample::bytes(store, range, events);
    let added = meter
        .ledger
        .update(first..view.revision + 1, budget, measure);
    // What a failed update has added would otherwise count as old.
    let added = added.inspect_err(|_| meter.ledger = Ledger::default())?;

    // A resource's horizon shrinks old spans. Their gradual refresh is too slow once the size decides what is pruned.
    let rules = Rules::of(view.settings.policy.as_ref(), &replica.retention().flags());
    let is_over = |max: u64| meter.bytes_with(added) > max as f64;
    if meter.measured_resources != horizons.resources && rules.max_bytes.is_some_and(is_over) {
        let measured = meter
            .ledger
            .remeasure(view.retention.complete_from(), measure);
        measured.inspect_err(|_| meter.ledger = Ledger::default())?;
        meter.measured_resources = horizons.resources;
    }
    meter.calibrate(added, store.disk_usage()?, since.elapsed() >= SETTLE);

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
    let bytes_per_s = per_s(meter.scale * meter.ledger.bytes_from(from));
    let revisions_per_s = per_s((view.revision + 1).saturating_sub(from) as f64);
    Ok(Size {
        bytes: meter.bytes() as u64,
        growth_bytes_per_day: (bytes_per_s * DAY_S as f64) as u64,
        age_s,
        reach_s: reach_s(&rules, bytes_per_s, revisions_per_s),
        scale: meter.scale,
    })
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
