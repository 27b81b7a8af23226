//! Drops the fields of features that are not built, with a warning, as Kubernetes drops those whose gates are off. The fields of a pod's
//! spec that are stored without effect are in `core/pod/warnings`.

use super::paths::{any_at, pod_spec_path, remove_at};
use crate::kind::Kind;
use eventstore::VERSION_KUBERNETES_1_38;
use serde_json::Value;

/// Below the spec of a pod or of a template.
const OF_POD_SPEC: &[&str] = &[
    "securityContext.seccompProfile.oci",
    "containers.hostCgroupNamespace",
    "containers.securityContext.cgroupOptions",
    "containers.securityContext.seccompProfile.oci",
    "initContainers.hostCgroupNamespace",
    "initContainers.securityContext.cgroupOptions",
    "initContainers.securityContext.seccompProfile.oci",
    "ephemeralContainers.hostCgroupNamespace",
    "ephemeralContainers.securityContext.cgroupOptions",
    "ephemeralContainers.securityContext.seccompProfile.oci",
];

fn never_stored(kind: &str) -> &'static [&'static str] {
    match kind {
        "CSINode" => &["spec.driverRegistrations", "status.storageHealth"],
        "CronJob" => &[
            "spec.jobTemplate.spec.podFailurePolicy.rules.name",
            "spec.jobTemplate.spec.scheduling",
        ],
        "Deployment" => &["spec.scheduling"],
        "DeviceClass" => &["spec.extendedResourceRequest"],
        "Job" => &["spec.podFailurePolicy.rules.name", "spec.scheduling"],
        "Node" => &[
            "spec.podPreemptionPolicy",
            "status.runtimeHandlers.features.cgroupNamespaces",
        ],
        "PersistentVolumeClaim" => &["status.healthStatus"],
        "Pod" => &[
            "status.extraNodeAllocatableResources",
            "status.nodeAllocatableResourceClaimStatuses",
            "status.volumeHealth",
            "status.volumeStatuses",
        ],
        "ResourceClaim" => &[
            "spec.devices.requests.exactly.derivedAttributes",
            "spec.devices.requests.firstAvailable.derivedAttributes",
            "status.allocation.devices.results.consumedCounters",
            "status.allocation.devices.results.skipNodeOperations",
        ],
        "ResourceClaimTemplate" => &[
            "spec.spec.devices.requests.exactly.derivedAttributes",
            "spec.spec.devices.requests.firstAvailable.derivedAttributes",
        ],
        "ResourceSlice" => &[
            "spec.devices.consumesCounters.compatibilityGroups",
            "spec.devices.consumesCounters.counters.*.valueFrom",
            "spec.devices.nodeAllocatableResourceMappings",
            "spec.devices.nodeAllocatableResources",
            "spec.partitionTypeAttribute",
            "spec.sharedCounters.counters.*.consumptionPolicy",
            "spec.skipNodeOperations",
        ],
        _ => &[],
    }
}

/// Release 0.6 drops these, so they are stored only once the upgrade is finished.
fn until_finished(kind: &str) -> &'static [&'static str] {
    match kind {
        "CSIDriver" => &["spec.preventPodSchedulingIfMissing"],
        _ => &[],
    }
}

/// The field paths that are dropped from a kind at a format level.
pub(super) fn paths(kind: &Kind, level: u32) -> Vec<String> {
    if kind.definition.is_some() {
        return Vec::new();
    }

    let mut paths = Vec::from_iter(never_stored(&kind.kind).iter().map(|it| it.to_string()));
    if level < VERSION_KUBERNETES_1_38 {
        paths.extend(until_finished(&kind.kind).iter().map(|it| it.to_string()));
    }
    if let Some(spec) = pod_spec_path(&kind.resource()) {
        paths.extend(OF_POD_SPEC.iter().map(|it| [&spec, ".", it].concat()));
    }
    paths
}

/// Returns the warnings. A field that the stored object `old` uses, as an imported one may, stays, because it may be immutable.
pub(super) fn drop_from(
    kind: &Kind,
    old: Option<&Value>,
    object: &mut Value,
    level: u32,
) -> Vec<String> {
    let mut warnings = Vec::new();
    for path in paths(kind, level) {
        if !any_at(object, &path, |_| true) || old.is_some_and(|old| is_in_use(old, &path)) {
            continue;
        }

        if any_at(object, &path, asks_for_something) {
            warnings.push(format!("{path}: not supported; the field is dropped"));
        }
        remove_at(object, &path);
    }
    warnings
}

/// The field paths of absent features that an object from another cluster uses.
pub fn used_by(kind: &Kind, object: &Value) -> Vec<String> {
    let mut paths = paths(kind, eventstore::MAX_SUPPORTED_VERSION);
    paths.retain(|path| is_in_use(object, path));
    paths
}

fn is_in_use(stored: &Value, path: &str) -> bool {
    any_at(stored, path, asks_for_something)
}

fn asks_for_something(value: &Value) -> bool {
    *value != false && value.as_object().is_none_or(|map| !map.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::example::builtin;
    use crate::testing::yaml;

    #[test]
    #[rustfmt::skip]
    fn a_field_goes_from_every_item_with_one_warning() {
        let (before, finished) = (VERSION_KUBERNETES_1_38 - 1, VERSION_KUBERNETES_1_38);
        let prevents = "{preventPodSchedulingIfMissing: true}";
        // The resource, the level, the spec as it is sent and as it is stored, and the path of the warning.
        for (resource, level, sent, stored, path) in [
            ("resourceslices", finished, "{devices: [{nodeAllocatableResources: {cpu: {}}}, {nodeAllocatableResources: {cpu: {}}}]}", "{devices: [{}, {}]}", Some("spec.devices.nodeAllocatableResources")),
            ("resourceslices", finished, "{sharedCounters: [{counters: {a: {value: '1', consumptionPolicy: {default: '1'}}}}]}", "{sharedCounters: [{counters: {a: {value: '1'}}}]}", Some("spec.sharedCounters.counters.*.consumptionPolicy")),
            ("pods", finished, "{containers: [{hostCgroupNamespace: true}]}", "{containers: [{}]}", Some("spec.containers.hostCgroupNamespace")),
            ("pods", finished, "{containers: [{hostCgroupNamespace: false}]}", "{containers: [{}]}", None),
            ("jobs", before, "{template: {spec: {initContainers: [{hostCgroupNamespace: true}]}}}", "{template: {spec: {initContainers: [{}]}}}", Some("spec.template.spec.initContainers.hostCgroupNamespace")),
            ("csidrivers", before, prevents, "{}", Some("spec.preventPodSchedulingIfMissing")),
            ("csidrivers", finished, prevents, prevents, None),
        ] {
            let mut object = yaml(&format!("{{spec: {sent}}}"));
            let warnings = drop_from(&builtin(resource), None, &mut object, level);
            let expected = path.map(|path| format!("{path}: not supported; the field is dropped"));
            assert_eq!((&object["spec"], warnings), (&yaml(stored), Vec::from_iter(expected)), "{sent}");
        }
    }

    #[test]
    fn a_field_that_the_stored_object_uses_stays() {
        let stored = yaml("{spec: {containers: [{hostCgroupNamespace: true}]}}");
        let mut sent = stored.clone();
        let level = VERSION_KUBERNETES_1_38;
        let warnings = drop_from(&builtin("pods"), Some(&stored), &mut sent, level);
        assert_eq!((sent, warnings), (stored, Vec::new()));
    }
}
