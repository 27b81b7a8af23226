//! Separates an object's desired state from what the cluster observed or assigned.

use eventstore::{Body, Object};
use kinds::kind::Kind;
use serde_json::{Value, json};
use types::error::StatusError;
use types::json::{ensure_map, entries, items, take_from};

/// Top-level fields that are not copied whole from the past version.
const NOT_DESIRED: &[&str] = &["apiVersion", "kind", "metadata", "status"];
const DESIRED_METADATA: &[&str] = &["annotations", "finalizers", "labels"];

/// By kind. A restore is one more rollout, so these never go back.
const ROLLOUT_COUNTERS: [(&str, &str); 2] = [
    ("Deployment", "deployment.kubernetes.io/revision"),
    ("DaemonSet", "deprecated.daemonset.template.generation"),
];
pub const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";
pub const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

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

/// What a user can ask for: the fields that a restore writes, without the bookkeeping of built-in controllers.
pub fn desired_state(object: &Value) -> Value {
    let mut desired = written_fields(object);
    Bookkeeping::of(&object["kind"], &Value::Null).write_to(&mut desired);
    drop_empty_metadata(&mut desired);
    desired
}

/// Only the fields that a restore writes.
pub fn written_fields(object: &Value) -> Value {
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
    let bookkeeping = Bookkeeping::of(&object["kind"], object);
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
    bookkeeping.write_to(object);
}

/// What built-in controllers record among an object's desired state.
enum Bookkeeping {
    None,
    Counter {
        annotation: &'static str,
        value: Option<Value>,
    },
    /// A Node's taints, for their `timeAdded`.
    Taints(Vec<Value>),
}

impl Bookkeeping {
    fn of(kind: &Value, object: &Value) -> Self {
        if kind == "Node" {
            return Self::Taints(items(&object["spec"]["taints"]).to_vec());
        }
        match ROLLOUT_COUNTERS.iter().find(|(own, _)| kind == own) {
            Some((_, annotation)) => Self::Counter {
                annotation,
                value: object["metadata"]["annotations"].get(annotation).cloned(),
            },
            None => Self::None,
        }
    }

    /// It replaces the object's own.
    fn write_to(self, object: &mut Value) {
        match self {
            Self::None => {}
            Self::Counter { annotation, value } => {
                let annotations = ensure_map(&mut object["metadata"]["annotations"]);
                match value {
                    Some(value) => annotations.insert(annotation.to_owned(), value),
                    None => annotations.shift_remove(annotation),
                };
                drop_empty_metadata(object);
            }
            Self::Taints(known) => {
                let taints = object.pointer_mut("/spec/taints");
                for taint in taints.and_then(Value::as_array_mut).into_iter().flatten() {
                    let is_same =
                        |it: &&Value| it["key"] == taint["key"] && it["effect"] == taint["effect"];
                    let same = known.iter().find(is_same).unwrap_or(&Value::Null);
                    take_from(same, taint, "timeAdded");
                }
            }
        }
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
    memchr::memmem::find(&object.bytes, part.as_bytes()).is_some()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bookkeeping_is_not_desired_and_stays() {
        let counted = |count: Value, other: &str| {
            let mut object = json!({"kind": "Deployment", "metadata": {"annotations": {"deployment.kubernetes.io/revision": count, "a": other}}});
            types::json::drop_nulls(&mut object);
            object
        };
        let tainted =
            |taints: Value| json!({"kind": "Node", "metadata": {}, "spec": {"taints": taints}});
        // Now, then, the result.
        for [mut object, past, expected] in [
            [
                counted(json!("5"), "new"),
                counted(json!("2"), "old"),
                counted(json!("5"), "old"),
            ],
            [
                counted(json!("5"), "new"),
                counted(Value::Null, "old"),
                counted(json!("5"), "old"),
            ],
            [
                counted(Value::Null, "new"),
                counted(json!("2"), "old"),
                counted(Value::Null, "old"),
            ],
            [
                tainted(json!([{"key": "a", "timeAdded": "2"}, {"key": "b", "timeAdded": "2"}])),
                tainted(json!([{"key": "a"}, {"key": "c", "timeAdded": "1"}])),
                tainted(json!([{"key": "a", "timeAdded": "2"}, {"key": "c"}])),
            ],
        ] {
            set_desired_state(&mut object, &past);
            assert_eq!(object, expected);
            assert_eq!(desired_state(&object), desired_state(&past));
        }
    }
}
