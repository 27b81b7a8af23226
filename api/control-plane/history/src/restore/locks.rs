//! Recognizes the objects that programs use as locks, and the programs that hold them.
//!
//! Handing a lock back to an earlier holder makes two leaders, so neither a restore nor a recovery does that.

use super::desired::contains;
use super::writers::{Identity, Role, Version, Writers};
use eventstore::{Object, Time};
use serde_json::Value;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use types::error::StatusError;
use types::json::text;

pub(super) const LEASES: &str = "coordination.k8s.io/leases";
/// The record of client-go's leader election, which the Java and Python clients use too.
const ELECTION_RECORD: &str = "control-plane.alpha.kubernetes.io/leader";

/// The newest versions of an object that are searched for renewals.
const RECENT_VERSIONS: usize = 24;
/// This many writes in a row by one program are steady if no interval is more than twice as long as another.
const RENEWALS: usize = 5;
const INTERVAL_MS: RangeInclusive<i64> = 250..=120_000;
/// Renewals that ended longer ago than this are not those of a running program.
const MAX_SILENCE_MS: i64 = 300_000;

/// The holder that a Lease or the usual annotations name; empty for a lock that is free. None: the object does not declare a lock.
pub(super) fn declared_holder(resource: &str, object: &Value) -> Option<String> {
    if resource == LEASES {
        return object["spec"]["holderIdentity"].as_str().map(str::to_owned);
    }
    let annotations = &object["metadata"]["annotations"];
    if let Some(record) = annotations[ELECTION_RECORD].as_str() {
        let record: Value = serde_json::from_str(record).unwrap_or_default();
        return Some(text(&record["holderIdentity"]).to_owned());
    }
    // Patroni's. It removes `leader` when it releases the lock, and keeps the others.
    let marks = ["leader", "renewTime", "acquireTime", "ttl"].into_iter();
    let count = marks.filter(|mark| annotations[*mark].is_string()).count();
    (count >= 2).then(|| text(&annotations["leader"]).to_owned())
}

/// The programs that have lately held `object`, which may be none. None: it is not a lock as of `now`.
pub(super) fn holders(
    writers: &Writers,
    object: &Object,
    now: Time,
) -> Result<Option<BTreeSet<Identity>>, StatusError> {
    let is_declared =
        may_declare(object) && declared_holder(&object.key.resource, &object.to_value()).is_some();
    let settings = writers.store.view().settings;
    let is_recent = |version: &Version| {
        let stepped_ms = settings.calendar.stepped_since_ms(version.event.last);
        now.since_ms(version.event.time) - stepped_ms <= MAX_SILENCE_MS
    };
    if !is_declared && !writers.up_to(object, 0, 1)?.iter().any(is_recent) {
        return Ok(None);
    }
    let mut versions = writers.up_to(object, 0, RECENT_VERSIONS)?;
    versions.retain(|version| version.is_edit() && version.role() != Role::Person);
    let runs = versions
        .windows(RENEWALS)
        .filter(|run| is_recent(&run[0]) && is_steady(run));
    let mut holders = BTreeSet::from_iter(runs.filter_map(|run| run[0].identity()));
    if holders.is_empty() && !is_declared {
        return Ok(None);
    }
    let accounts = versions
        .iter()
        .filter(|version| version.role() == Role::ServiceAccount);
    holders.extend(accounts.filter_map(Version::identity));
    Ok(Some(holders))
}

/// Avoids parsing most objects.
fn may_declare(object: &Object) -> bool {
    object.key.resource == LEASES
        || ["leader\"", "\"renewTime\"", "\"acquireTime\""]
            .iter()
            .any(|mark| contains(object, mark))
}

/// `run` is newest first.
fn is_steady(run: &[Version]) -> bool {
    let intervals = || {
        run.windows(2)
            .map(|pair| pair[0].event.time.ms() - pair[1].event.time.ms())
    };
    let shortest = intervals().min().unwrap_or_default();
    run.iter()
        .all(|version| version.identity() == run[0].identity())
        && intervals().all(|interval| INTERVAL_MS.contains(&interval) && interval <= 2 * shortest)
}
