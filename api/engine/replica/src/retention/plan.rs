//! Decides how far the horizons move: as far as the rules and the size bound ask, and holds, pins and the archive allow.

use super::revision_at;
use super::rules::{Rule, Rules};
use crate::Replica;
pub use crate::retention_state::Blocker;
use eventstore::{EventKind, Horizons, Retain, Time};
use eventstore_disk::ReadError;
use std::collections::BTreeMap;

/// The smallest advance of a horizon by a rule, because each advance is itself an event.
const STEP_REVISIONS: u64 = 100;
/// For the same reason, an age of the policy advances in steps of a tenth of it, and of at most an hour.
const STEPS_PER_AGE: i64 = 10;
const STEP_MS_MAX: i64 = 3_600_000;
/// With retention by revision count, history is probed at this many points for revisions that a restore skipped. A gap that fits
/// between two probes is only a small part of the retained range.
const GAP_PROBES: u64 = 64;

/// The revisions that horizons may not pass, besides those of holds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Limits {
    pub pinned: Option<u64>,
    pub pinned_renewals: Option<u64>,
    /// It limits the policy, the flags and the size bound. Renewals are not archived.
    pub archived: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The horizons that move.
    pub horizons: Horizons,
    /// The new horizon of renewals, if it moves.
    pub renewals: Option<u64>,
    pub blocker: Option<Blocker>,
}

/// `by_size` has the horizons that the size bound calls for.
pub fn plan(replica: &Replica, rules: &Rules, by_size: &Horizons, limits: Limits) -> Plan {
    let view = replica.view();
    let retention = &view.retention;
    let held = retention.floor();
    let within = |to: u64, limits: [Option<u64>; 2]| {
        let limits = limits.into_iter().chain([held]).flatten();
        limits.fold(to.min(view.revision), u64::min)
    };
    let advance = |from: u64, rule: Rule, limits| {
        let to = within(target(replica, rule)?, limits);
        // The step that reaches a hold may be short, because no later step can follow.
        (to >= from + STEP_REVISIONS || (to > from && Some(to) == held)).then_some(to)
    };
    let prune = |from: u64, rule: Rule| advance(from, rule, [limits.pinned, limits.archived]);
    let bounded = |to: u64| within(to, [limits.pinned, limits.archived]);
    let all = prune(retention.horizon(), rules.all).max(Some(bounded(by_size.all)));
    let all = all.filter(|to| *to > retention.horizon()).unwrap_or(0);

    let by_rule = rules.resources.iter().filter_map(|(resource, rule)| {
        let to = prune(retention.horizon_of(resource), *rule)?;
        Some((resource.clone(), to))
    });
    let mut resources = BTreeMap::from_iter(by_rule);
    for (resource, to) in &by_size.resources {
        let to = bounded(*to);
        if to > retention.horizon_of(resource) {
            let own = resources.entry(resource.clone()).or_default();
            *own = to.max(*own);
        }
    }

    let renewals_from = retention.renewals_horizon().max(retention.horizon());
    let renewals_limits = [limits.pinned_renewals, None];
    let wanted = by_size.resources.iter().map(|(_, to)| *to);
    let wanted = wanted.fold(by_size.all, u64::max).min(view.revision);
    let stop = Some(bounded(wanted)).filter(|to| *to < wanted);
    let blocker = stop.map(|revision| {
        match retention.holds().find(|(_, held)| *held == revision) {
            Some((name, _)) => Blocker::Hold {
                name: name.clone(),
                revision,
            },
            // The archiver pins what it failed to upload.
            None => match limits.archived.filter(|archived| *archived < wanted) {
                Some(revision) => Blocker::Archive { revision },
                None => Blocker::Backup { revision },
            },
        }
    });
    Plan {
        horizons: Horizons {
            all,
            resources: resources.into_iter().collect(),
        },
        renewals: advance(renewals_from.max(all), rules.renewals, renewals_limits),
        blocker,
    }
}

/// The oldest revision to keep; `None` to keep everything.
fn target(replica: &Replica, rule: Rule) -> Option<u64> {
    let found = match rule.keep {
        Retain::Forever => return None,
        Retain::Revisions(revisions) => count_back(replica, revisions),
        Retain::AgeS(age_s) => revision_at(replica, cutoff(replica.clock(), age_s, rule.is_flag)),
    };
    found.unwrap_or_else(|error| {
        if !matches!(error, ReadError::Compacted { .. }) {
            tracing::warn!(%error, "failed to find the revision to compact to");
        }
        None
    })
}

/// The time before which history is too old. It is rounded down to a step unless it must be exact.
fn cutoff(now: Time, age_s: u64, is_exact: bool) -> Time {
    let age_ms = i64::try_from(age_s).map_or(i64::MAX, |age_s| age_s.saturating_mul(1_000));
    let then = now.plus_ms(-age_ms);
    let step_ms = (age_ms / STEPS_PER_AGE).clamp(1, STEP_MS_MAX);
    if is_exact {
        then
    } else {
        then.plus_ms(-then.ms().rem_euclid(step_ms))
    }
}

/// Counts `revisions` back from the newest revision, not counting those that a restore skipped. They hold no changes, and
/// counting them would prune all history from before the restore.
fn count_back(replica: &Replica, revisions: u64) -> Result<Option<u64>, ReadError> {
    let (mut at, mut left) = (replica.view().revision, revisions);
    let step = revisions / GAP_PROBES + 1;
    while left > 0 {
        let Some(to) = at.checked_sub(left.min(step)).filter(|to| *to > 0) else {
            return Ok(None);
        };
        // The revision may be that of an expired renewal, which has no event.
        let event = replica.store().recorded(to..=u64::MAX, 1)?.pop();
        let envelope = event.map(|event| event.envelope);
        match envelope.filter(|envelope| envelope.first <= to) {
            Some(envelope) if matches!(envelope.happened, EventKind::Restored { .. }) => {
                left = left.saturating_sub(at.saturating_sub(envelope.last));
                at = envelope.first - 1;
            }
            _ => {
                left -= at - to;
                at = to;
            }
        }
    }
    Ok(Some(at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_of_the_policy_advance_in_steps() {
        const DAY: i64 = 86_400;
        for (now_s, age_s, is_exact, expected_s) in [
            (7_300, 3_600, true, 3_700),
            (7_300, 3_600, false, 3_600),
            (7_559, 3_600, false, 3_600),
            (7_560, 3_600, false, 3_960),
            (31 * DAY + 3_599, 30 * DAY as u64, false, DAY),
            (100, 0, false, 100),
        ] {
            let found = cutoff(Time::from_s(now_s), age_s, is_exact);
            assert_eq!(found, Time::from_s(expected_s), "{now_s} {age_s}");
        }
        assert!(cutoff(Time::from_s(100), u64::MAX, false) < Time::default());
    }
}
