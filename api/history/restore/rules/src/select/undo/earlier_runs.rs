//! Finds what earlier runs of the same undo have written.

use std::ops::RangeInclusive;

use eventstore::{Folded, Intent, Key};
use past::Reader;
use past::desired::{RESTARTED_AT, contains, desired_state};
use types::error::StatusError;

/// What earlier runs of the undo with this intent did to an object, if nobody has edited it since. A second run inverts that too, and so
/// reaches the same result instead of a conflict with the first.
pub(super) fn of(
    reader: &Reader,
    key: &Key,
    range: RangeInclusive<u64>,
    intent: &Intent,
) -> Result<Vec<Folded>, StatusError> {
    let mut changes = Vec::new();
    for version in reader.changes(key, range.start() - 1, *range.end()) {
        let version = version?;
        if !version.is_edit() {
            continue;
        }
        let mut change = reader.change(&version.record)?;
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
