//! Tests of PersistentVolume.

use super::*;
use crate::resources::sample::Sample;
use crate::testing::yaml;

fn volume() -> Sample {
    Sample::new(
        &KIND,
        "{spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteMany, ReadWriteOnce], csi: {driver: a.io, volumeHandle: h}}}",
    )
}

fn affinity(key: &str, value: &str) -> String {
    let requirement = format!("{{key: {key}, operator: In, values: ['{value}']}}");
    format!(
        "{{spec: {{nodeAffinity: {{required: {{nodeSelectorTerms: [{{matchExpressions: [{requirement}]}}]}}}}}}}}"
    )
}

#[test]
fn a_volume_is_defaulted_and_printed() {
    let volume = volume().with("{spec: {claimRef: {namespace: web, name: data}, storageClassName: fast}, status: {phase: Bound}}");
    assert_eq!(
        volume.row(),
        "a|1Gi|RWO,RWX|Retain|Pending|web/data|fast|<unset>||5s|Filesystem"
    );
}

#[test]
fn the_spec_is_validated() {
    volume().check_creates(&[
        ("{spec: null}", &["spec.accessModes: Required", "spec: must specify a volume type", "spec.capacity: Required", "spec.capacity: Unsupported"]),
        ("{spec: {accessModes: [ReadWriteOncePod, ReadOnlyMany]}}", &["spec.accessModes: with other access modes"]),
        ("{spec: {capacity: {storage: '0'}}}", &["spec.capacity[storage]: greater than zero"]),
        ("{spec: {volumeMode: Raw, persistentVolumeReclaimPolicy: Keep}}", &["spec.persistentVolumeReclaimPolicy: Unsupported", "spec.volumeMode: Unsupported"]),
        ("{spec: {volumeAttributesClassName: ''}}", &["spec.volumeAttributesClassName: empty string"]),
        ("{spec: {nodeAffinity: {}}}", &["spec.nodeAffinity.required: Required"]),
        (&affinity("a", "-"), &["spec.nodeAffinity.required.nodeSelectorTerms[0].matchExpressions[0].values[0]: a valid label"]),
        ("{spec: {hostPath: {path: /a}}}", &["spec.csi: more than 1 volume type"]),
        ("{spec: {csi: {driver: '', nodePublishSecretRef: {name: a}}}}", &["spec.csi.driver: Required", "spec.csi.nodePublishSecretRef.namespace: Required"]),
        ("{spec: {csi: null, hostPath: {path: /}, persistentVolumeReclaimPolicy: Recycle}}", &["spec.persistentVolumeReclaimPolicy: hostPath mount"]),
        ("{spec: {csi: null, local: {path: /a/../b}}}", &["spec.local.path: '..'", "spec.nodeAffinity: requires node affinity"]),
        ("{spec: {csi: null, nfs: {path: a}}}", &["spec.nfs.server: Required", "spec.nfs.path: absolute"]),
        ("{spec: {csi: null, iscsi: {targetPortal: a, iqn: 'iqn.2001-04.com.example:disk', lun: 0}}}", &[]),
        ("{spec: {csi: null, iscsi: {targetPortal: a, iqn: b, lun: 256}}}", &["spec.iscsi.iqn: valid format", "spec.iscsi.lun: between 0 and 255"]),
        ("{spec: {csi: null, fc: {targetWWNs: [a]}}}", &["spec.fc.lun: Required"]),
        ("{spec: {csi: null, azureDisk: {diskName: a, diskURI: b}}}", &["spec.azureDisk.diskURI: Unsupported"]),
        ("{spec: {csi: null, flexVolume: {driver: a, options: {k8s.io/a: b}}}}", &["spec.flexVolume.options[k8s.io/a]: reserved"]),
    ]);
}

#[test]
fn the_source_and_the_affinity_are_immutable() {
    let pinned = volume()
        .updated(&affinity("beta.kubernetes.io/os", "linux"))
        .updated("{spec: {volumeAttributesClassName: gold}}");
    pinned.check_updates(&[
        ("{spec: {capacity: {storage: 2Gi}, csi: {controllerExpandSecretRef: {name: a, namespace: b}}}}", &[]),
        ("{spec: {csi: {volumeHandle: other}}}", &["spec.persistentvolumesource: immutable after creation\n@@ -1,1 +1,1 @@"]),
        ("{spec: {volumeMode: Block}}", &["volumeMode: immutable"]),
        ("{spec: {volumeAttributesClassName: null}}", &["spec.volumeAttributesClassName: to nil"]),
        (&affinity("kubernetes.io/os", "linux"), &[]),
        (&affinity("kubernetes.io/os", "windows"), &["nodeAffinity: immutable"]),
    ]);
}

#[test]
fn a_change_of_phase_records_its_time() {
    let (earlier, now) = ("2020-01-01T00:00:00Z", "2026-01-02T03:04:05Z");
    let volume = volume().with_status(&format!(
        "{{status: {{lastPhaseTransitionTime: '{earlier}'}}}}"
    ));
    for (patch, expected) in [
        ("{status: {lastPhaseTransitionTime: null}}", earlier),
        ("{status: {phase: Bound}}", now),
    ] {
        assert_eq!(
            volume.with_status(patch).stored["status"][TRANSITION_TIME],
            expected
        );
    }
}

#[test]
fn deprecated_fields_are_warned_of() {
    let old = volume()
        .with(&affinity("beta.kubernetes.io/os", "linux"))
        .with(
            "{metadata: {annotations: {volume.beta.kubernetes.io/storage-class: a}}, \
          spec: {csi: null, cephfs: {monitors: [a]}, persistentVolumeReclaimPolicy: Recycle}}",
        );
    let warnings = old.warnings();
    assert_eq!(
        Vec::from_iter(
            warnings
                .iter()
                .filter_map(|warning| warning.split(':').next())
        ),
        [
            "metadata.annotations[volume.beta.kubernetes.io/storage-class]",
            "spec.persistentVolumeReclaimPolicy",
            "spec.nodeAffinity.required.nodeSelectorTerms[0].matchExpressions[0].key",
            "spec.cephfs",
        ]
    );
    assert_eq!(volume().warnings(), [""; 0]);
}

#[test]
fn a_restore_keeps_the_volume_for_its_claim() {
    let mut bound = yaml(
        "{spec: {capacity: {storage: 2Gi}, claimRef: {name: data, uid: u, resourceVersion: '7'}}}",
    );
    let mut restored = yaml("{spec: {capacity: {storage: 1Gi}}}");
    VolumeRestore.keep_assigned(&bound, &mut restored);
    assert_eq!(restored, bound);
    VolumeRestore.prepare_recreate(&mut bound);
    assert_eq!(bound["spec"]["claimRef"], yaml("{name: data}"));
}
