//! A bounded search of the log for the changes to undo.

use crate::restore::writers::Version;
use apiserver::response::past_error;
use eventstore::{Envelope, Folded, Intent, Key};
use eventstore_disk::Store;
use seams::Order;
use std::ops::RangeInclusive;
use std::sync::Arc;
use types::error::StatusError;

const MAX_SCANNED_BYTES: usize = 1 << 30;
const BATCH_BYTES: usize = 256 << 10;
const MAX_CHANGES: usize = 200_000;

/// Shows `visit` the events in `range`, newest first, until it returns false.
pub(super) fn backwards(
    store: &Store,
    range: RangeInclusive<u64>,
    mut visit: impl FnMut(Envelope) -> Result<bool, StatusError>,
) -> Result<(), StatusError> {
    let (from, mut to) = range.into_inner();
    for _ in 0..MAX_SCANNED_BYTES / BATCH_BYTES {
        let batch = store
            .scan_events(None, from.max(1)..=to, Order::Descending, BATCH_BYTES)
            .map_err(past_error)?;
        if batch.events.is_empty() {
            return Ok(());
        }
        for event in batch.events {
            to = event.envelope.first - 1;
            if !visit(event.envelope)? {
                return Ok(());
            }
        }
    }
    Err(too_much())
}

/// The changes in `range` that pass `is_wanted`, apart from reports of status.
pub(super) fn edits(
    store: &Store,
    range: RangeInclusive<u64>,
    is_wanted: impl Fn(&Version) -> Result<bool, StatusError>,
) -> Result<Vec<Version>, StatusError> {
    let mut found = Vec::new();
    backwards(store, range, |event| {
        for version in versions_of(&Arc::new(event)) {
            if version.is_edit() && is_wanted(&version)? {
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
pub(super) fn earlier_runs(
    store: &Store,
    key: &Key,
    range: RangeInclusive<u64>,
    intent: &Intent,
) -> Result<Vec<Folded>, StatusError> {
    let batch = store
        .scan_events(Some(key), range.clone(), Order::Descending, 4 * BATCH_BYTES)
        .map_err(past_error)?;
    let mut changes = Vec::new();
    for event in batch.events {
        let event = Arc::new(event.envelope);
        for record in event
            .happened
            .changes()
            .iter()
            .filter(|it| it.key == *key && range.contains(&it.revision))
        {
            let version = Version {
                event: event.clone(),
                record: record.clone(),
            };
            if !version.is_edit() {
                continue;
            }
            let change = store.change_objects(record).map_err(past_error)?;
            if change
                .before
                .as_ref()
                .is_some_and(|before| before.is_terminating())
            {
                continue;
            }
            if event.intent != *intent {
                return Ok(changes);
            }
            changes.push(change);
        }
    }
    Ok(changes)
}

pub(super) fn versions_of(event: &Arc<Envelope>) -> impl Iterator<Item = Version> {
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

pub(super) fn too_much() -> StatusError {
    StatusError::bad_request(
        "the undo covers too much history; choose a later start or a revision, or use 'reckon restore'",
    )
}
