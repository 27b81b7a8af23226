//! A bounded search of the log .

use crate::desired::{RESTARTED_AT, contains, desired_state};
use crate::history::History;
use crate::writers::Version;
use crate::writers::{MAX_VERSIONS, Writers};
use eventstore::{Envelope, Folded, Intent, Key};
use std::ops::RangeInclusive;
use std::sync::Arc;
use types::error::StatusError;

const MAX_SCANNED_BYTES: usize = 1 << 30;
const BATCH_BYTES: usize = 256 << 10;
pub const MAX_CHANGES: usize = 200_000;

/// Shows `visit` the events in `range`, newest first, until it returns false.
pub fn backwards(
    store: &dyn History,
    range: RangeInclusive<u64>,
    mut visit: impl FnMut(Envelope) -> Result<bool, StatusError>,
) -> Result<(), StatusError> {
    let (from, mut to) = range.into_inner();
    for _ in 0..MAX_SCANNED_BYTES / BATCH_BYTES {
        let batch = store.newest_events(from.max(1)..=to, BATCH_BYTES)?;
        if batch.is_empty() {
            return Ok(());
        }
        for event in batch {
            to = event.first - 1;
            if !visit(event)? {
                return Ok(());
            }
        }
    }
    Err(too_much())
}

/// The changes in `range` that pass `is_wanted`, apart from reports of status.
pub fn changes(
    store: &dyn History,
    range: RangeInclusive<u64>,
    is_wanted: impl Fn(&Version) -> Result<bool, StatusError>,
) -> Result<Vec<Version>, StatusError> {
    let mut found = Vec::new();
    backwards(store, range, |event| {
        for version in versions_of(&Arc::new(event)) {
            if version.event.intent != Intent::Status && is_wanted(&version)? {
                found.push(version);
            }
        }
        if found.len() > MAX_CHANGES {
            Err(too_much())
        } else {
            Ok(true)
        }
    })?;
    Ok(found)
}

/// What earlier runs of the undo with this intent did to an object, if nobody has edited it since. A second run inverts that too, and so
/// reaches the same result instead of a conflict with the first.
pub fn earlier_runs(
    writers: &Writers,
    key: &Key,
    range: RangeInclusive<u64>,
    intent: &Intent,
) -> Result<Vec<Folded>, StatusError> {
    let mut changes = Vec::new();
    for version in writers
        .changes(key, range.start() - 1, *range.end())
        .take(MAX_VERSIONS)
    {
        let version = version?;
        if !version.is_edit() {
            continue;
        }
        let mut change = writers.store.change(&version.record)?;
        if change
            .before
            .as_ref()
            .is_some_and(|before| before.is_terminating())
        {
            if !version.is_alive() {
                continue;
            }
            change.before = None;
        }
        if version.event.intent != *intent {
            break;
        }
        if is_restart(&change) {
            continue;
        }
        changes.push(change);
    }
    Ok(changes)
}

/// Whether a change only rolls a workload.
fn is_restart(change: &Folded) -> bool {
    let after = change
        .after
        .as_ref()
        .filter(|it| contains(it, RESTARTED_AT));
    let Some((before, after)) = change.before.as_ref().zip(after) else {
        return false;
    };
    let mut before = before.to_value();
    let after = after.to_value();
    let time = &after["spec"]["template"]["metadata"]["annotations"][RESTARTED_AT];
    if time.is_null() {
        return false;
    }
    before["spec"]["template"]["metadata"]["annotations"][RESTARTED_AT] = time.clone();
    desired_state(&before) == desired_state(&after)
}

pub fn versions_of(event: &Arc<Envelope>) -> impl Iterator<Item = Version> {
    let records = event
        .happened
        .changes()
        .iter()
        .filter(|record| !record.key.hidden());
    records.map(|record| Version {
        event: event.clone(),
        record: record.clone(),
    })
}

pub fn too_much() -> StatusError {
    StatusError::bad_request(
        "the undo covers too much history; choose a later start or a revision, or use 'reckon restore'",
    )
}
