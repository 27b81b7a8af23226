//! Finds the last change of an object that meets a condition, such as the one that added a subject.

use super::viewer::Viewer;
use eventstore::{Envelope, Intent, Key};
use eventstore_disk::{ReadError, Store};
use seams::Order;
use serde_json::Value;

/// Of events and objects that one search reads.
const MAX_BYTES: usize = 8 << 20;
const BATCH_BYTES: usize = 4 << 10;

/// Searches back from revision `to`, past all reports of a status. `is_meant` gets the versions before and after.
/// None also at the bound, and at a version that the caller may not read.
pub fn find(
    store: &Store,
    viewer: &Viewer,
    key: &Key,
    to: u64,
    is_meant: &dyn Fn(&Value, &Value) -> bool,
) -> Result<Option<Envelope>, ReadError> {
    walk(store, viewer, key, to, &mut |_, before, after| {
        is_meant(before, after)
    })
}

/// Whether a mirror or an import found the object when it began, so that the event tells neither who made it nor when.
pub(crate) fn is_baseline(event: &Envelope) -> bool {
    event.intent == Intent::Listed { is_first: true }
}

/// Like [`find`], for a caller that collects something on the way. It ends at the event for which `visit` returns true.
pub(crate) fn walk(
    store: &Store,
    viewer: &Viewer,
    key: &Key,
    mut to: u64,
    visit: &mut dyn FnMut(&Envelope, &Value, &Value) -> bool,
) -> Result<Option<Envelope>, ReadError> {
    let (from, mut bytes) = (store.view().retention.horizon_of(&key.resource).max(1), 0);
    while bytes < MAX_BYTES && viewer.sees(key) {
        let batch = store.scan_events(Some(key), from..=to, Order::Descending, BATCH_BYTES)?;
        if batch.events.is_empty() {
            return Ok(None);
        }
        bytes += batch.bytes;
        for event in batch.events.iter().map(|event| &event.envelope) {
            let records = event.happened.changes().iter().rev();
            for record in
                records.filter(|record| record.key == *key && event.intent != Intent::Status)
            {
                if !viewer.sees_change(record) {
                    return Ok(None);
                }
                let change = store.change_objects(record)?;
                bytes += change.after.as_ref().map_or(0, |object| object.bytes.len());
                let (before, after) = viewer.masked_change(&change);
                if visit(event, &before, &after) {
                    return Ok(Some(event.clone()));
                }
            }
            to = event.first - 1;
        }
    }
    Ok(None)
}
