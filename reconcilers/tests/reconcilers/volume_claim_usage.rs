//! The claims of an upgraded cluster get their condition `Unused` at a bounded rate.

use crate::testbed::Bed;
use eventstore::VERSION_KUBERNETES_1_38;
use serde_json::json;
use types::conditions;

fn with_condition(bed: &Bed) -> usize {
    let claims = bed.list("persistentvolumeclaims").into_iter();
    claims
        .filter(|claim| conditions::find(&claim["status"], "Unused").is_some())
        .count()
}

#[test]
fn raising_the_level_writes_a_hundred_claims_a_second() {
    let mut bed = Bed::at_level(VERSION_KUBERNETES_1_38 - 1);
    bed.check_level = false;
    let (modes, size) = (json!(["ReadWriteOnce"]), json!({"storage": "1Gi"}));
    for number in 0..210 {
        let name = format!("c{number}");
        let volume = json!({
            "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name},
            "spec": {"accessModes": modes, "capacity": size, "hostPath": {"path": "/data"}},
        });
        let claim = json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name, "namespace": "default"},
            "spec": {"accessModes": modes, "resources": {"requests": size}, "volumeName": name},
        });
        bed.create(volume).unwrap();
        bed.create(claim).unwrap();
    }
    bed.settle();
    assert_eq!(with_condition(&bed), 0);

    bed.raise_level(VERSION_KUBERNETES_1_38);
    for expected in [100, 200, 210] {
        bed.round();
        bed.round();
        assert_eq!(with_condition(&bed), expected);
        bed.advance(1_000);
    }
}
