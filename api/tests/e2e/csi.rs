//! A CSI volume from its driver's registration to its detachment. The driver runs in the test, which also plays its attacher and resizer.

use std::fs;

use agent::storage::csi::testing::{Driver, NAME, NODE_ID, ZONE_LABEL};
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options};
use crate::harness::{image, wait};
use crate::volumes::becomes;

const NODE: &str = "node/agent-1";
const IN_STATUS: &str = "kubernetes.io/csi/disks.example.com^disk-1";

fn objects() -> Value {
    let secret = json!({"name": "disks", "namespace": "default"});
    let size = json!({"storage": "1Mi"});
    let container = json!({
        "name": "c", "image": image::reference("v1"),
        "volumeMounts": [{"name": "data", "mountPath": "/data"}, {"name": "scratch", "mountPath": "/scratch"}],
    });
    json!({"apiVersion": "v1", "kind": "List", "items": [
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "disks"}, "stringData": {"password": "open"}},
        {"apiVersion": "storage.k8s.io/v1", "kind": "CSIDriver", "metadata": {"name": NAME}, "spec": {
            "podInfoOnMount": true, "fsGroupPolicy": "File", "volumeLifecycleModes": ["Persistent", "Ephemeral"],
            "tokenRequests": [{"audience": "disks"}],
        }},
        {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "disks"}, "provisioner": NAME, "allowVolumeExpansion": true},
        {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "disk"}, "spec": {
            "storageClassName": "disks", "accessModes": ["ReadWriteOnce"], "capacity": size,
            "csi": {"driver": NAME, "volumeHandle": "disk-1", "nodeStageSecretRef": secret},
        }},
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"}, "spec": {
            "storageClassName": "disks", "accessModes": ["ReadWriteOnce"], "resources": {"requests": size},
        }},
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "db"}, "spec": {
            "terminationGracePeriodSeconds": 1, "securityContext": {"runAsUser": 70, "fsGroup": 71}, "containers": [container],
            "volumes": [
                {"name": "data", "persistentVolumeClaim": {"claimName": "data"}},
                {"name": "scratch", "csi": {"driver": NAME, "nodePublishSecretRef": {"name": "disks"}}},
            ],
        }},
    ]})
}

fn patch(cluster: &Cluster, object: &str, patch: Value) {
    let mut arguments = vec!["patch", object, "--type=merge", "--patch"];
    let text = patch.to_string();
    arguments.push(&text);
    arguments.extend(patch.get("status").map(|_| "--subresource=status"));
    cluster.kubectl(&arguments);
}

#[test]
#[ignore = "long"]
fn full_a_csi_volume_is_attached_mounted_expanded_and_detached() {
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &["--servers", "1", "--root-dir", "unset"],
    });
    let (root, disks) = (cluster.path("kubelet"), cluster.path("disks"));
    cluster.set("--root-dir", root.to_str().unwrap());
    image::provide(&cluster, "v1");
    for dir in ["plugins", "plugins_registry"] {
        fs::create_dir_all(root.join(dir)).unwrap();
    }
    cluster.up();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let driver = Driver::new(&root, Some(&disks));
    let _serving = runtime.block_on(async { driver.serve() }).unwrap();

    let entry = "{.spec.drivers[0].nodeID} {.spec.drivers[0].allocatable.count}";
    becomes(&cluster, "csinode/agent-1", entry, &format!("{NODE_ID} 5"));
    let metadata = cluster.kubectl_json(&["get", NODE])["metadata"].clone();
    assert_eq!(metadata["labels"][ZONE_LABEL], "a");
    let ids = &metadata["annotations"]["csi.volume.kubernetes.io/nodeid"];
    assert_eq!(*ids, json!({NAME: NODE_ID}).to_string());

    // Only the inline volume is mounted before the attacher is done.
    cluster.apply(&objects().to_string());
    becomes(
        &cluster,
        "volumeattachments",
        "{.items[*].spec.nodeName}",
        "agent-1",
    );
    becomes(&cluster, NODE, "{.status.volumesInUse[*]}", IN_STATUS);
    wait::until("the inline volume to be published", 60, || {
        let calls = driver.log().calls.clone();
        (calls == ["publish"]).then_some(()).ok_or(calls)
    });
    let attachment = cluster.kubectl(&["get", "volumeattachments", "-o=name"]);
    let attached =
        json!({"status": {"attached": true, "attachmentMetadata": {"device": "/dev/x"}}});
    patch(&cluster, attachment.trim(), attached);
    becomes(&cluster, "pod/db", "{.status.phase}", "Running");
    becomes(
        &cluster,
        NODE,
        "{.status.volumesAttached[*].name}",
        IN_STATUS,
    );
    let shell = |script: &str| cluster.kubectl(&["exec", "db", "--", "sh", "-c", script]);
    let group = shell("echo kept > /data/file && touch /scratch/file && stat -c %g /data/file");
    assert_eq!(group.trim(), "71");
    assert_eq!(
        fs::read_to_string(disks.join("disk-1/file")).unwrap(),
        "kept\n"
    );
    {
        let log = driver.log();
        assert_eq!(log.staged[0].secrets["password"], "open");
        assert_eq!(log.staged[0].publish_context["device"], "/dev/x");
        assert_eq!(log.published[0].secrets["password"], "open");
        assert_eq!(log.published[1].volume_id, "disk-1");
        let context = &log.published[1].volume_context;
        assert_eq!(context["csi.storage.k8s.io/pod.name"], "db");
        let tokens = &context["csi.storage.k8s.io/serviceAccount.tokens"];
        assert!(tokens.starts_with(r#"{"disks":{"token":"ey"#), "{tokens}");
    }

    // The next agent adopts the mounts, expands the volume and unmounts it.
    cluster.kill_9(&["agent-1"]);
    wait::until("the driver to register again", 60, || {
        let count = driver.log().registrations.len();
        (count > 1).then_some(()).ok_or(count)
    });
    let size = json!({"storage": "2Mi"});
    patch(
        &cluster,
        "pvc/data",
        json!({"spec": {"resources": {"requests": size}}}),
    );
    let resizing = |state: &str| json!({"status": {"allocatedResources": size, "allocatedResourceStatuses": {"storage": state}}});
    patch(&cluster, "pvc/data", resizing("ControllerResizeInProgress"));
    patch(&cluster, "pv/disk", json!({"spec": {"capacity": size}}));
    patch(&cluster, "pvc/data", resizing("NodeResizePending"));
    let status = "{.status.capacity.storage}{.status.allocatedResourceStatuses}";
    becomes(&cluster, "pvc/data", status, "2Mi");
    assert_eq!(shell("cat /data/file").trim(), "kept");

    cluster.kubectl(&["delete", "pod/db"]);
    becomes(
        &cluster,
        "volumeattachments",
        "{.items[*].metadata.name}",
        "",
    );
    becomes(
        &cluster,
        NODE,
        "{.status.volumesInUse}{.status.volumesAttached}",
        "",
    );
    let mut calls = driver.log().calls.clone();
    calls.dedup();
    assert_eq!(
        calls,
        [
            "publish",
            "stage",
            "publish",
            "expand",
            "unpublish",
            "unstage",
            "unpublish"
        ]
    );
    assert_eq!(driver.log().published.len(), 2);
    assert!(disks.join("disk-1/file").exists());

    fs::remove_file(driver.registration_socket()).unwrap();
    becomes(&cluster, "csinode/agent-1", "{.spec.drivers[*].name}", "");
    cluster.stop();
}
