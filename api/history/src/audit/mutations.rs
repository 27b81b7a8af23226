//! Adds to a change the admission policies and webhooks that mutated its object.

use admission::write::mutations;
use eventstore::{Envelope, Key};
use eventstore_disk::{ReadError, Store};
use serde_json::Value;
use types::json::text;

/// `item` shows a change of `event`. It gets the field `mutations` if the object under its `key` had any.
pub(crate) fn add(store: &Store, event: &Envelope, item: &mut Value) -> Result<(), ReadError> {
    let [resource, namespace, name] =
        ["resource", "namespace", "name"].map(|part| text(&item["key"][part]));
    let key = mutations::key(&Key::new(resource, namespace, name));
    let records = event.happened.changes().iter();
    let mut entries = Vec::new();
    for record in records.filter(|record| record.key == key && record.hash.is_some()) {
        if let Some(stored) = store.change_objects(record)?.after {
            entries.extend(mutations::entries(stored.to_value()));
        }
    }
    if !entries.is_empty() {
        item["mutations"] = entries.into();
    }
    Ok(())
}
