//! Separates an object's desired state from what the cluster observed or assigned.

use eventstore::{Body, Object};
use kinds::kind::Kind;
use serde_json::{Value, json};
use types::error::StatusError;
use types::json::{ensure_map, entries, take_from};

/// Top-level fields that are not copied whole from the past version.
const NOT_DESIRED: &[&str] = &["apiVersion", "kind", "metadata", "status"];
const DESIRED_METADATA: &[&str] = &["annotations", "finalizers", "labels"];

/// The live object `current` with the desired state of `past`, and with the given owner references.
pub fn rolled_back(kind: &Kind, past: &Value, current: &Value, owners: Vec<Value>) -> Value {
    let mut restored = current.clone();
    set_desired_state(&mut restored, past);
    restored["metadata"]["ownerReferences"] = Value::Array(owners);
    kind.strategy
        .restore()
        .keep_assigned(current, &mut restored);
    drop_empty_metadata(&mut restored);
    restored
}

/// `past` as a client would send it to create it again, with the given owner references. The write path resets the uid, the times
/// and the generation.
pub fn recreated(kind: &Kind, mut past: Value, owners: Vec<Value>) -> Value {
    if let Some(fields) = past.as_object_mut() {
        fields.shift_remove("status");
    }
    past["metadata"]["ownerReferences"] = Value::Array(owners);
    kind.strategy.restore().prepare_recreate(&mut past);
    drop_empty_metadata(&mut past);
    past
}

/// Only the fields that a restore writes.
pub fn desired_state(object: &Value) -> Value {
    let fields = entries(object).filter(|(field, _)| !NOT_DESIRED.contains(&field.as_str()));
    let mut desired = Value::from_iter(fields.map(|(field, value)| (field.clone(), value.clone())));
    desired["metadata"] = json!({});
    for field in DESIRED_METADATA.iter().chain(&["ownerReferences"]) {
        take_from(&object["metadata"], &mut desired["metadata"], field);
    }
    drop_empty_metadata(&mut desired);
    desired
}

/// Gives `object` the desired state of `source`.
pub fn set_desired_state(object: &mut Value, source: &Value) {
    let fields = ensure_map(object);
    fields.retain(|field, _| NOT_DESIRED.contains(&field.as_str()) || source.get(field).is_some());
    for (field, value) in
        entries(source).filter(|(field, _)| !NOT_DESIRED.contains(&field.as_str()))
    {
        fields.insert(field.clone(), value.clone());
    }
    for field in DESIRED_METADATA.iter().chain(&["ownerReferences"]) {
        take_from(&source["metadata"], &mut object["metadata"], field);
    }
}

/// A version that was never stored, with the key and the stamps of `object`.
pub fn with_body(object: &Object, value: &Value) -> Result<Object, StatusError> {
    let body = Body::cut(value).map_err(|error| StatusError::internal(&error.to_string()))?;
    Ok(Object::stamp(
        object.key.clone(),
        &body,
        object.stamps,
        object.salt,
    ))
}

/// Whether the object's JSON contains this text. It avoids parsing objects that cannot have a field.
pub fn contains(object: &Object, part: &str) -> bool {
    str::from_utf8(&object.bytes).is_ok_and(|json| json.contains(part))
}

/// Stored metadata has no empty maps or lists, so they must not count as a difference.
fn drop_empty_metadata(object: &mut Value) {
    if let Some(metadata) = object["metadata"].as_object_mut() {
        metadata.retain(|field, value| {
            let is_empty = match value {
                Value::Null => true,
                Value::Object(map) => map.is_empty(),
                Value::Array(list) => list.is_empty(),
                Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
            };
            let is_ours = DESIRED_METADATA.contains(&field.as_str()) || field == "ownerReferences";
            !(is_empty && is_ours)
        });
    }
}
