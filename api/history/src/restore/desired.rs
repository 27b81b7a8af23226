//! Separates an object's desired state from what the cluster observed or assigned.

use kinds::kind::Kind;
use serde_json::Value;
use types::json::take_from;

/// Top-level fields that are not copied whole from the past version.
const NOT_DESIRED: &[&str] = &["apiVersion", "kind", "metadata", "status"];
const DESIRED_METADATA: &[&str] = &["annotations", "finalizers", "labels"];

/// The live object `current` with the desired state of `past`, and with the given owner references.
pub(super) fn rolled_back(kind: &Kind, past: &Value, current: &Value, owners: Vec<Value>) -> Value {
    let mut restored = current.clone();
    if let (Some(past), Some(fields)) = (past.as_object(), restored.as_object_mut()) {
        fields.retain(|field, _| NOT_DESIRED.contains(&field.as_str()) || past.contains_key(field));
        for (field, value) in past {
            if !NOT_DESIRED.contains(&field.as_str()) {
                fields.insert(field.clone(), value.clone());
            }
        }
    }
    for field in DESIRED_METADATA {
        take_from(&past["metadata"], &mut restored["metadata"], field);
    }
    restored["metadata"]["ownerReferences"] = Value::Array(owners);
    kind.strategy
        .restore()
        .keep_assigned(current, &mut restored);
    drop_empty_metadata(&mut restored);
    restored
}

/// `past` as a client would send it to create it again, with the given owner references. The write path resets the uid, the times
/// and the generation.
pub(super) fn recreated(kind: &Kind, mut past: Value, owners: Vec<Value>) -> Value {
    if let Some(fields) = past.as_object_mut() {
        fields.shift_remove("status");
    }
    past["metadata"]["ownerReferences"] = Value::Array(owners);
    kind.strategy.restore().prepare_recreate(&mut past);
    drop_empty_metadata(&mut past);
    past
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
