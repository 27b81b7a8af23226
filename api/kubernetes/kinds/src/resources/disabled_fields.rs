//! Drops the fields of features that are not built, with a warning, as Kubernetes drops those whose gates are off. A pod's spec has its own
//! table, in `core/pod/warnings`.

use crate::kind::Kind;
use serde_json::Value;

/// A path passes through lists.
fn paths(kind: &str) -> &'static [&'static str] {
    match kind {
        "CSIDriver" => &["spec.preventPodSchedulingIfMissing"],
        "CSINode" => &["status"],
        "CronJob" => &["spec.jobTemplate.spec.scheduling"],
        "Job" => &["spec.scheduling"],
        "Node" => &["spec.podPreemptionPolicy"],
        "PersistentVolumeClaim" => &["status.healthStatus"],
        "Pod" => &["status.volumeHealth"],
        "ResourceClaim" => &[
            "spec.devices.requests.exactly.derivedAttributes",
            "spec.devices.requests.firstAvailable.derivedAttributes",
            "status.allocation.devices.results.skipNodeOperations",
        ],
        "ResourceClaimTemplate" => &[
            "spec.spec.devices.requests.exactly.derivedAttributes",
            "spec.spec.devices.requests.firstAvailable.derivedAttributes",
        ],
        "ResourceSlice" => &[
            "spec.devices.consumesCounters.compatibilityGroups",
            "spec.devices.nodeAllocatableResourceMappings",
            "spec.devices.nodeAllocatableResources",
            "spec.partitionTypeAttribute",
            "spec.skipNodeOperations",
        ],
        _ => &[],
    }
}

/// Returns the warnings.
pub(super) fn drop_from(kind: &Kind, object: &mut Value) -> Vec<String> {
    let dropped = paths(&kind.kind)
        .iter()
        .filter(|path| kind.definition.is_none() && remove(object, path) > 0);
    dropped
        .map(|path| format!("{path}: not supported; the field is dropped"))
        .collect()
}

/// Counts the removed values that asked for something.
fn remove(value: &mut Value, path: &str) -> usize {
    match (value, path.split_once('.')) {
        (Value::Array(items), _) => items.iter_mut().map(|it| remove(it, path)).sum(),
        (Value::Object(map), Some((field, rest))) => {
            map.get_mut(field).map_or(0, |it| remove(it, rest))
        }
        (Value::Object(map), None) => map
            .shift_remove(path)
            .is_some_and(|it| it != false && it.as_object().is_none_or(|it| !it.is_empty()))
            .into(),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::{resource, rows};
    use serde_json::json;

    #[test]
    fn each_path_is_in_its_schema() {
        for kind in rows().map(|it| it.to_kind()) {
            for path in paths(&kind.kind) {
                let mut schema = Some(kind.schema());
                for name in path.split('.') {
                    let ty = &schema.and_then(|it| it.field(name)).expect(path).ty;
                    schema = ty.element().unwrap_or(ty).schema();
                }
            }
        }
    }

    #[test]
    fn a_field_goes_from_every_item_with_one_warning() {
        let device = json!({"name": "a", "nodeAllocatableResources": {"cpu": {}}});
        let mut slice = json!({"spec": {"devices": [device, device]}});
        assert_eq!(
            drop_from(&resource::slice::KIND.to_kind(), &mut slice),
            ["spec.devices.nodeAllocatableResources: not supported; the field is dropped"]
        );
        assert_eq!(
            slice["spec"]["devices"],
            json!([{"name": "a"}, {"name": "a"}])
        );
    }
}
