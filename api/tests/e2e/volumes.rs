//! Persistent volumes: what containers get of them, and the built-in StorageClass. `restore` follows their data through restores.

mod disk_pressure;
mod restore;
mod unreadable_secret;

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::{image, wait};

/// Waits until a JSONPath of an object or a list gives this text.
pub fn becomes(cluster: &Cluster, object: &str, path: &str, expected: &str) {
    let format = format!("-o=jsonpath={path}");
    wait::until(
        &format!("{path} of {object} to be {expected:?}"),
        60,
        || {
            let output = cluster.kubectl_with(&["get", object, &format], "");
            let is_expected = output.status.success() && output.stdout == expected.as_bytes();
            is_expected.then_some(()).ok_or(output)
        },
    );
}

fn volume_of(cluster: &Cluster, claim: &str) -> String {
    let claim = format!("pvc/{claim}");
    becomes(cluster, &claim, "{.status.phase}", "Bound");
    cluster.kubectl(&["get", &claim, "-o=jsonpath={.spec.volumeName}"])
}

/// The directory of a built-in volume on the first agent.
pub fn directory_of(cluster: &Cluster, claim: &str) -> PathBuf {
    let volume = volume_of(cluster, claim);
    let id = volume.strip_prefix("pvc-").unwrap();
    cluster.path("agent-1/volumes").join(id)
}

fn wait_for_event(cluster: &Cluster, name: &str, part: &str) {
    let selector = format!("--field-selector=involvedObject.name={name}");
    wait::until(&format!("an Event of {name} with {part:?}"), 60, || {
        let events = cluster.kubectl(&["get", "events", &selector]);
        events.contains(part).then_some(()).ok_or(events)
    });
}

/// Waits until the object and `reckon why` name the same deadline.
fn wait_until_kept(cluster: &Cluster, volume: &str) {
    let object = format!("pv/{volume}");
    let deadline = r"-o=jsonpath={.metadata.annotations.reckon\.dev/kept-until}";
    wait::until(&format!("{volume} to be kept"), 60, || {
        let expected = format!(
            "kept until {},",
            cluster.kubectl(&["get", &object, deadline])
        );
        let why = said_by(&cluster.reckon(&["why", &object]));
        why.contains(&expected).then_some(()).ok_or(why)
    });
}

fn claim_spec() -> Value {
    json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}})
}

fn claim(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": claim_spec()})
}

/// A pod that has the claim of its own name at /data.
fn pod(name: &str) -> Value {
    let container = json!({"name": "c", "image": image::reference("v1"), "volumeMounts": [{"name": "data", "mountPath": "/data"}]});
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name},
        "spec": {
            "terminationGracePeriodSeconds": 1, "containers": [container],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}],
        },
    })
}

fn apply(cluster: &Cluster, objects: &[Value]) {
    cluster.apply(&json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string());
}

fn shell(cluster: &Cluster, pod: &str, script: &str) -> String {
    becomes(cluster, &format!("pod/{pod}"), "{.status.phase}", "Running");
    cluster.kubectl(&["exec", pod, "--", "sh", "-c", script])
}

fn with_agent(flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &[&["--servers", "1"], flags].concat(),
    });
    image::provide(&cluster, "v1");
    cluster.up();
    cluster
}

/// A PersistentVolume with this source, and a claim of the same name for it.
fn provided(name: &str, field: &str, source: Value) -> [Value; 2] {
    let on_node = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": ["agent-1"]});
    let volume = json!({
        "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name},
        "spec": {
            "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Mi"}, "storageClassName": name, field: source,
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}},
        },
    });
    let mut claim = claim(name);
    claim["spec"]["storageClassName"] = json!(name);
    [volume, claim]
}

#[test]
#[ignore = "system"]
fn containers_mount_claims() {
    let disk = tempfile::tempdir().unwrap();
    let (local, host) = (disk.path().join("local"), disk.path().join("host"));
    fs::create_dir(&local).unwrap();
    fs::write(local.join("file"), "provided").unwrap();
    let mut cluster = with_agent(&[]);
    let mut all = pod("all");
    all["spec"]["securityContext"] = json!({"runAsUser": 70, "fsGroup": 71});
    // It starts only if the server sends its node the class.
    let class = json!({"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": {"name": "plain"}, "handler": "runc"});
    all["spec"]["runtimeClassName"] = json!("plain");
    all["spec"]["volumes"] = json!([
        {"name": "data", "persistentVolumeClaim": {"claimName": "all"}},
        {"name": "disk", "persistentVolumeClaim": {"claimName": "disk", "readOnly": true}},
        {"name": "host", "persistentVolumeClaim": {"claimName": "host"}},
        {"name": "scratch", "ephemeral": {"volumeClaimTemplate": {"spec": claim_spec()}}},
    ]);
    all["spec"]["containers"][0]["volumeMounts"] = json!([
        {"name": "data", "mountPath": "/data", "subPath": "part"}, {"name": "disk", "mountPath": "/disk"},
        {"name": "host", "mountPath": "/host"}, {"name": "scratch", "mountPath": "/scratch"},
    ]);
    let mut shared = claim("shared");
    shared["spec"]["accessModes"] = json!(["ReadWriteMany"]);
    let objects = [
        &provided("disk", "local", json!({"path": local}))[..],
        &provided(
            "host",
            "hostPath",
            json!({"path": host, "type": "DirectoryOrCreate"}),
        ),
        &provided("fc", "fc", json!({"wwids": ["1"]})),
        &[class, claim("all"), all, pod("fc"), shared, pod("shared")],
    ];
    apply(&cluster, &objects.concat());

    let script = "touch /data/a /scratch/b && stat -c %g /data/a /scratch/b && cat /disk/file && grep -c ' /disk .* ro,' /proc/mounts";
    assert_eq!(shell(&cluster, "all", script), "71\n71\nprovided1\n");
    fs::write(host.join("file"), "host").unwrap();
    assert_eq!(shell(&cluster, "all", "cat /host/file"), "host");
    wait_for_event(&cluster, "fc", "the source fc is not supported");
    wait_for_event(&cluster, "shared", "ReadWriteMany and ReadOnlyMany are not");

    let (kept, scratch) = (
        directory_of(&cluster, "all"),
        directory_of(&cluster, "all-scratch"),
    );
    assert!(scratch.join("b").exists());
    let volume = volume_of(&cluster, "all-scratch");
    cluster.kubectl(&["delete", "pod", "all"]);
    wait_until_kept(&cluster, &volume);
    assert!(scratch.join("b").exists());
    cluster.kubectl(&["delete", "pv", &volume, "--timeout=60s"]);
    assert!(!scratch.exists());
    assert!(kept.join("part/a").exists() && local.join("file").exists());
    cluster.stop();
}

#[test]
#[ignore = "system"]
fn the_default_class_is_created_once_and_can_be_left_out() {
    let classes = |cluster: &Cluster| cluster.kubectl(&["get", "storageclasses", "-o=name"]);
    let start = |flags: &[&str]| {
        Cluster::start(Options {
            agents: 0,
            simulated_nodes: 0,
            flags: &[&["--servers", "1"], flags].concat(),
        })
    };
    assert_eq!(classes(&start(&["--no-default-storage-class"])), "");

    let mut cluster = start(&[]);
    apply(&cluster, &[claim("a")]);
    becomes(&cluster, "pvc/a", "{.spec.storageClassName}", "local");
    // The leader brings this Service back after it has looked at the class.
    let restart = |cluster: &mut Cluster| {
        cluster.kubectl(&["delete", "service", "kubernetes"]);
        cluster.stop();
        cluster.up();
        becomes(
            cluster,
            "service/kubernetes",
            "{.metadata.name}",
            "kubernetes",
        );
    };
    cluster.kubectl(&["delete", "storageclass", "local"]);
    restart(&mut cluster);
    assert_eq!(classes(&cluster), "");

    // As in an upgraded cluster that has a default class.
    let annotations = json!({"storageclass.kubernetes.io/is-default-class": "true"});
    let own = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "own", "annotations": annotations},
        "provisioner": "example.com/own",
    });
    apply(&cluster, &[own]);
    cluster.kubectl(&[
        "annotate",
        "ns/kube-system",
        "reckon.dev/storage-class-created-",
    ]);
    restart(&mut cluster);
    becomes(
        &cluster,
        "storageclasses",
        "{.items[*].metadata.name}",
        "local own",
    );
    apply(&cluster, &[claim("b")]);
    becomes(&cluster, "pvc/b", "{.spec.storageClassName}", "own");
}
