//! Tests of PersistentVolumeClaim.

use super::*;
use crate::resources::sample::Sample;
use crate::testing::yaml;

fn claim() -> Sample {
    Sample::new(
        &KIND,
        "{spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}}",
    )
}

fn bound() -> Sample {
    claim().updated("{spec: {volumeName: pv}}").with_status(
        "{status: {phase: Bound, accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}}}",
    )
}

#[test]
fn a_claim_is_defaulted_and_printed() {
    assert_eq!(claim().row(), "a|Pending|||||<unset>|5s|Filesystem");
    assert_eq!(bound().row(), "a|Bound|pv|1Gi|RWO||<unset>|5s|Filesystem");
    assert_eq!(claim().warnings(), [""; 0]);
    assert_eq!(
        claim()
            .with("{spec: {resources: {requests: {storage: 100m}}}}")
            .warnings(),
        [
            "spec.resources.requests[storage]: fractional byte value \"100m\" is invalid, must be an integer"
        ]
    );
}

#[test]
fn the_two_data_sources_follow_each_other() {
    for (patch, name) in [
        (
            "{spec: {dataSource: {kind: PersistentVolumeClaim, name: b}}}",
            "b",
        ),
        (
            "{spec: {dataSourceRef: {apiGroup: a.io, kind: Seed, name: b}}}",
            "b",
        ),
        (
            "{spec: {dataSource: {apiGroup: a.io, kind: Seed, name: b}}}",
            "",
        ),
        (
            "{spec: {dataSourceRef: {kind: PersistentVolumeClaim, name: b, namespace: c}}}",
            "",
        ),
    ] {
        let spec = &claim().with(patch).updated("{}").stored["spec"];
        assert_eq!(
            (text(&spec["dataSource"]["name"]), &spec["dataSource"]),
            (name, &spec["dataSourceRef"]),
            "{patch}"
        );
    }
}

#[test]
fn the_spec_is_validated() {
    claim().check_creates(&[
        ("{spec: null}", &["spec.accessModes: at least 1", "spec.resources[storage]: Required"]),
        ("{spec: {resources: {requests: {storage: '0'}}}}", &["spec.resources[storage]: greater than zero"]),
        ("{spec: {accessModes: [Write], storageClassName: A}}", &["spec.accessModes: Unsupported", "spec.storageClassName: RFC 1123"]),
        ("{spec: {dataSourceRef: {kind: Seed, name: b}}}", &["spec.dataSource: default apiGroup", "spec.dataSourceRef: default apiGroup"]),
        (
            "{spec: {dataSource: {kind: PersistentVolumeClaim, name: a}, dataSourceRef: {kind: PersistentVolumeClaim, name: b}}}",
            &["spec: must match dataSourceRef"],
        ),
    ]);
}

#[test]
fn only_a_bound_claim_is_resized() {
    claim().check_updates(&[
        ("{spec: {volumeName: pv, storageClassName: fast}}", &[]),
        (
            "{spec: {resources: {requests: {storage: 3Gi}}}}",
            &["spec: immutable after creation"],
        ),
        (
            "{metadata: {annotations: {volume.beta.kubernetes.io/storage-class: a}}}",
            &["metadata.annotations.volume.beta.kubernetes.io/storage-class: immutable"],
        ),
    ]);
    claim()
        .with("{metadata: {annotations: {volume.beta.kubernetes.io/storage-class: a}}}")
        .check_updates(&[
            (
                "{metadata: {annotations: null}, spec: {storageClassName: a}}",
                &[],
            ),
            (
                "{spec: {storageClassName: b}}",
                &["spec: immutable after creation"],
            ),
        ]);
    bound().check_updates(&[
        (
            "{spec: {resources: {requests: {storage: 3Gi}}, volumeAttributesClassName: gold}}",
            &[],
        ),
        ("{spec: {resources: {requests: {storage: 1500Mi}}}}", &[]),
        (
            "{spec: {resources: {requests: {storage: 1Gi}}}}",
            &["spec.resources.requests.storage: less than status.capacity"],
        ),
        ("{spec: {volumeName: other}}", &["spec: spec.volumeName"]),
    ]);
    let modified = bound()
        .updated("{spec: {volumeAttributesClassName: gold}}")
        .with_status("{status: {currentVolumeAttributesClassName: gold}}");
    modified.check_updates(&[(
        "{spec: {volumeAttributesClassName: null}}",
        &["spec.volumeAttributesClassName: update to nil"],
    )]);
}

#[test]
fn the_status_is_validated() {
    claim().check_status_updates(&[
        ("{status: {allocatedResources: {storage: 1Gi, a.io/iops: '5'}, allocatedResourceStatuses: {storage: NodeResizePending}}}", &[]),
        ("{status: {capacity: {storage: '-1'}}}", &["status.capacity[storage]: valid resource quantity"]),
        ("{status: {allocatedResources: {cpu: '1'}}}", &["status.allocatedResources: Unsupported"]),
        ("{status: {allocatedResourceStatuses: {storage: Done}}}", &["status.allocatedResourceStatuses: Unsupported"]),
    ]);
}

#[test]
fn a_restore_keeps_the_binding_and_the_size() {
    let mut bound = yaml(
        "{metadata: {annotations: {pv.kubernetes.io/bind-completed: 'yes'}}, spec: {volumeName: pv, resources: {requests: {storage: 2Gi}}}}",
    );
    let mut restored = yaml("{metadata: {}, spec: {resources: {requests: {storage: 1Gi}}}}");
    ClaimRestore.keep_assigned(&bound, &mut restored);
    assert_eq!(restored, bound);
    ClaimRestore.prepare_recreate(&mut bound);
    assert_eq!(
        (&bound["metadata"]["annotations"], &bound["spec"]),
        (&json!({}), &restored["spec"])
    );
}
