//! Paths into objects, for the tables that name fields. A field path such as `spec.devices.attributes.*.ints` passes through lists,
//! and `*` stands for every key of a map.

use serde_json::Value;

/// The JSON pointer to a resource's pod template.
pub fn template_path(resource: &str) -> Option<&'static str> {
    match resource {
        "podtemplates" => Some("/template"),
        "batch/cronjobs" => Some("/spec/jobTemplate/spec/template"),
        "replicationcontrollers"
        | "apps/replicasets"
        | "apps/deployments"
        | "apps/statefulsets"
        | "apps/daemonsets"
        | "batch/jobs" => Some("/spec/template"),
        _ => None,
    }
}

/// The field path of the pod spec in a pod or in a workload's template.
pub fn pod_spec_path(resource: &str) -> Option<String> {
    let holder = template_path(resource).or((resource == "pods").then_some(""))?;
    Some(format!("{holder}/spec")[1..].replace('/', "."))
}

/// Whether `holds` is true of a value at the field path. A list at its end is one value.
pub(super) fn any_at(value: &Value, path: &str, holds: fn(&Value) -> bool) -> bool {
    match (value, path.split_once('.')) {
        (Value::Array(items), _) => items.iter().any(|it| any_at(it, path, holds)),
        (Value::Object(map), Some(("*", rest))) => map.values().any(|it| any_at(it, rest, holds)),
        (Value::Object(map), Some((field, rest))) => {
            map.get(field).is_some_and(|it| any_at(it, rest, holds))
        }
        (Value::Object(map), None) => map.get(path).is_some_and(holds),
        _ => false,
    }
}

/// Removes every value at the field path.
pub(super) fn remove_at(value: &mut Value, path: &str) {
    match (value, path.split_once('.')) {
        (Value::Array(items), _) => items.iter_mut().for_each(|it| remove_at(it, path)),
        (Value::Object(map), Some(("*", rest))) => {
            map.values_mut().for_each(|it| remove_at(it, rest));
        }
        (Value::Object(map), Some((field, rest))) => {
            if let Some(inner) = map.get_mut(field) {
                remove_at(inner, rest);
            }
        }
        (Value::Object(map), None) => {
            map.shift_remove(path);
        }
        _ => {}
    }
}
