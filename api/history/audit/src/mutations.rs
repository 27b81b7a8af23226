//! Reads which admission policies and webhooks mutated the object of a change.

use admission::write::mutations;
use eventstore::{Envelope, Key};
use eventstore_disk::{ReadError, Store};
use protocol::Mutation;

/// The mutations of `object` in `event`. A change without an object has none.
pub fn of(
    store: &Store,
    event: &Envelope,
    object: Option<&protocol::Key>,
) -> Result<Vec<Mutation>, ReadError> {
    let Some(object) = object else {
        return Ok(Vec::new());
    };
    let key = mutations::key(&Key::new(
        &*object.resource,
        &*object.namespace,
        &*object.name,
    ));
    let records = event.happened.changes().iter();
    let mut entries = Vec::new();
    for record in records.filter(|record| record.key == key && record.hash.is_some()) {
        if let Some(stored) = store.change_objects(record)?.after {
            entries.extend(mutations::entries(stored.to_value()));
        }
    }
    let entries = entries.into_iter().map(serde_json::from_value);
    Ok(entries.filter_map(Result::ok).collect())
}
