//! The commands for claims and volumes. All but `show` and `restore` write as a user does, and JSON is merged into the new object.
//!
//! | command | does |
//! |---|---|
//! | `storage class NAME PROVISIONER MODE [JSON]` | a StorageClass with this binding mode |
//! | `storage volume NAME CLASS SIZE [JSON]`, `storage claim NAME CLASS SIZE [JSON]` | ReadWriteOnce; the class `-` is unset |
//! | `storage local NAME CLASS SIZE NODE [JSON]` | a volume that only this node can reach |
//! | `storage pod NAME CLAIM[,CLAIM…] [JSON]` | a pod that uses these claims |
//! | `storage provision CLAIM [JSON]` | as an external provisioner, creates `pv-CLAIM` on the claim's selected node |
//! | `storage restore VOLUME [JSON]` | as a restore, in one event creates the claim of a released volume with a new uid, and points the volume at it |
//! | `storage show` | the phases and the references of all claims and volumes |

use super::commands::{json_from, key, refused};
use crate::testbed::{Bed, merge, pod};
use eventstore::{Body, Change, Key, Mutation};
use serde_json::{Value, json};
use std::fmt::Write;
use types::json::text;

const HOSTNAME: &str = "kubernetes.io/hostname";

pub fn run(bed: &mut Bed, words: &[&str], out: &mut String) {
    let (mut object, fields) = match *words {
        ["show"] => return show(bed, out),
        ["restore", volume, ref fields @ ..] => return restore(bed, volume, &json_from(fields)),
        ["class", name, provisioner, mode, ref fields @ ..] => {
            let class = json!({
                "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": { "name": name },
                "provisioner": provisioner, "volumeBindingMode": mode,
            });
            (class, fields)
        }
        ["volume", name, class, size, ref fields @ ..] => (volume(name, class, size, None), fields),
        ["local", name, class, size, node, ref fields @ ..] => {
            (volume(name, class, size, Some(node)), fields)
        }
        ["claim", name, class, size, ref fields @ ..] => {
            let mut claim = json!({
                "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": name, "namespace": "default" },
                "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": size } } },
            });
            set_class(&mut claim, class);
            (claim, fields)
        }
        ["pod", name, claims, ref fields @ ..] => {
            let mut pod = pod(name, &json!({ "app": name }), "100m");
            let volume =
                |claim| json!({ "name": claim, "persistentVolumeClaim": { "claimName": claim } });
            pod["spec"]["volumes"] = claims.split(',').map(volume).collect();
            (pod, fields)
        }
        ["provision", claim, ref fields @ ..] => (provisioned(bed, claim), fields),
        _ => panic!("no such command: storage {words:?}"),
    };
    merge(&mut object, &json_from(fields));
    refused(bed.create(object).map(drop), out);
}

fn set_class(object: &mut Value, class: &str) {
    if class != "-" {
        object["spec"]["storageClassName"] = json!(class);
    }
}

fn volume(name: &str, class: &str, size: &str, node: Option<&str>) -> Value {
    let mut volume = json!({
        "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": name },
        "spec": { "accessModes": ["ReadWriteOnce"], "capacity": { "storage": size }, "hostPath": { "path": "/data" } },
    });
    set_class(&mut volume, class);
    if let Some(node) = node {
        let term = json!({ "matchExpressions": [{ "key": HOSTNAME, "operator": "In", "values": [node] }] });
        volume["spec"]["nodeAffinity"] = json!({ "required": { "nodeSelectorTerms": [term] } });
    }
    volume
}

fn provisioned(bed: &Bed, name: &str) -> Value {
    let claim = bed
        .get(&key(bed, &format!("persistentvolumeclaims/{name}")))
        .unwrap();
    let (spec, annotations) = (&claim["spec"], &claim["metadata"]["annotations"]);
    let provisioner = annotations["volume.kubernetes.io/storage-provisioner"].as_str();
    let provisioner = provisioner.expect("the claim has been handed to a provisioner");
    let mut volume = volume(
        &format!("pv-{name}"),
        text(&spec["storageClassName"]),
        text(&spec["resources"]["requests"]["storage"]),
        annotations["volume.kubernetes.io/selected-node"].as_str(),
    );
    let fields = json!({
        "metadata": { "annotations": { "pv.kubernetes.io/provisioned-by": provisioner } },
        "spec": {
            "accessModes": spec["accessModes"], "persistentVolumeReclaimPolicy": "Delete",
            "hostPath": null, "csi": { "driver": provisioner, "volumeHandle": name },
            "claimRef": { "namespace": "default", "name": name, "uid": claim["metadata"]["uid"] },
        },
    });
    merge(&mut volume, &fields);
    volume
}

fn restore(bed: &mut Bed, name: &str, fields: &Value) {
    let volume_key = key(bed, &format!("persistentvolumes//{name}"));
    let mut volume = bed.get(&volume_key).unwrap();
    let uid = uuid::Uuid::from_u128(bed.state.view().revision.into());
    volume["spec"]["claimRef"]["uid"] = json!(uid.to_string());
    types::local_volume::cancel_deletion(&mut volume);
    let spec = &volume["spec"];
    let name = text(&spec["claimRef"]["name"]);
    let mut claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": name, "namespace": "default" },
        "spec": {
            "accessModes": spec["accessModes"], "resources": { "requests": spec["capacity"] }, "volumeMode": "Filesystem",
            "storageClassName": spec["storageClassName"], "volumeName": &*volume_key.name,
        },
        "status": { "phase": "Pending" },
    });
    merge(&mut claim, fields);
    let body = |object| Body::cut(object).unwrap();
    bed.objects(vec![
        Change {
            key: Key::new("persistentvolumeclaims", "default", name),
            what: Mutation::Create {
                body: body(&claim),
                uid,
            },
        },
        Change {
            key: volume_key,
            what: Mutation::Put {
                body: body(&volume),
                delete_grace_s: None,
            },
        },
    ]);
}

fn show(bed: &Bed, out: &mut String) {
    for (noun, resource) in [
        ("claim", "persistentvolumeclaims"),
        ("volume", "persistentvolumes"),
    ] {
        for object in bed.list(resource) {
            let (metadata, spec) = (&object["metadata"], &object["spec"]);
            let (name, phase) = (text(&metadata["name"]), text(&object["status"]["phase"]));
            write!(out, "{noun} {name}: {phase}").unwrap();
            let details = [
                ("volume", &spec["volumeName"]),
                ("claim", &spec["claimRef"]["name"]),
                (
                    "node",
                    &metadata["annotations"]["volume.kubernetes.io/selected-node"],
                ),
            ];
            for (label, value) in details.into_iter().filter(|(_, value)| !value.is_null()) {
                write!(out, " {label}={}", text(value)).unwrap();
            }
            let is_deleted = metadata["deletionTimestamp"].is_string();
            writeln!(out, "{}", if is_deleted { " terminating" } else { "" }).unwrap();
        }
    }
}
