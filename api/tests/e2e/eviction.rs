//! Pods that take too much disk space, memory or PIDs are stopped, and the node and its other pods carry on.
//!
//! The agent's disk is a small tmpfs, and all but 400 MiB of the machine's memory is reserved, so the machine itself never runs low.

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options, reckon};
use crate::harness::disks::Disk;
use crate::harness::process::Process;
use crate::harness::{image, wait};

const THRESHOLDS: &str = "memory.available<100Mi,nodefs.available<250Mi";
const PODS_MEMORY: u64 = 400 << 20;

#[test]
#[ignore = "long"]
fn full_pods_are_evicted_under_pressure() {
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &["--no-restart"],
    });
    let _disk = Disk::in_memory(cluster.path("agent-1"));
    cluster.environment(&[("RECKON_EVICTION_HARD", THRESHOLDS)]);
    image::provide(&cluster, "v1");
    cluster.up();
    let agent = restart_agent_with_reservations(&cluster);
    node_until(&cluster, "the reservation", |node| {
        let memory = node["status"]["allocatable"]["memory"].as_str();
        matches!(memory, Some("307200Ki" | "300Mi"))
    });
    let limits = json!({"limits": {"cpu": "200m", "memory": "32Mi"}});
    run(&cluster, "steady", "exec sleep 1000", limits);
    cluster.kubectl(&[
        "wait",
        "pod/steady",
        "--for=condition=Ready",
        "--timeout=60s",
    ]);

    let fill = "dd if=/dev/zero of=/scratch/file bs=1M count=200; exec sleep 1000";
    run(&cluster, "filler", fill, json!({}));
    node_until(&cluster, "disk pressure", |node| has(node, "DiskPressure"));
    run(&cluster, "late", "exec sleep 1000", json!({}));
    node_until(&cluster, "the taint", |node| {
        node["spec"]["taints"]
            .to_string()
            .contains("node.kubernetes.io/disk-pressure")
    });
    evicted(&cluster, "late", "The node had condition: [DiskPressure].");
    let filler = evicted(
        &cluster,
        "filler",
        "low on resource: ephemeral-storage. Threshold quantity: 250Mi",
    );
    assert!(has(&filler, "DisruptionTarget"), "{filler}");
    node_until(&cluster, "the end of the pressure", |node| {
        !has(node, "DiskPressure")
    });

    run(
        &cluster,
        "forker",
        "for n in $(seq 60); do sleep 1000 & done; wait",
        json!({}),
    );
    failed(&cluster, "forker");
    let log = cluster.kubectl(&["logs", "forker"]);
    assert!(log.contains("can't fork"), "{log}");

    // dd keeps its buffer while it waits for the pipe.
    run(
        &cluster,
        "hog",
        "dd if=/dev/zero bs=330M count=1 | sleep 1000",
        json!({}),
    );
    evicted(&cluster, "hog", "The node was low on resource: memory.");
    let node = node_until(&cluster, "memory pressure", |node| {
        has(node, "MemoryPressure")
    });
    assert!(has(&node, "Ready"), "{node}");

    let steady = cluster.kubectl_json(&["get", "pod", "steady"]);
    assert!(has(&steady, "Ready"), "{steady}");
    assert_eq!(steady["status"]["containerStatuses"][0]["restartCount"], 0);
    let events = cluster.kubectl(&["get", "events", "--field-selector=involvedObject.kind=Node"]);
    for reason in [
        "EvictionThresholdMet",
        "NodeHasDiskPressure",
        "NodeHasNoDiskPressure",
    ] {
        assert!(events.contains(reason), "{reason}: {events}");
    }
    drop(agent);
    cluster.stop();
}

/// Past the scheduler, so that the node's own admission is tested.
fn run(cluster: &Cluster, name: &str, script: &str, resources: Value) {
    let container = json!({
        "name": "c", "image": image::reference("v1"), "command": ["/bin/sh", "-c", script], "resources": resources,
        "volumeMounts": [{"name": "scratch", "mountPath": "/scratch"}],
    });
    let spec = json!({
        "nodeName": "agent-1", "restartPolicy": "Never", "terminationGracePeriodSeconds": 1,
        "containers": [container], "volumes": [{"name": "scratch", "emptyDir": {}}],
    });
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec});
    cluster.apply(&pod.to_string());
}

fn has(object: &Value, condition: &str) -> bool {
    let mut conditions = object["status"]["conditions"]
        .as_array()
        .into_iter()
        .flatten();
    conditions.any(|one| one["type"] == condition && one["status"] == "True")
}

fn node_until(cluster: &Cluster, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    wait::until(what, 60, || {
        let node = cluster.kubectl_json(&["get", "node", "agent-1"]);
        if holds(&node) { Ok(node) } else { Err(node) }
    })
}

fn failed(cluster: &Cluster, name: &str) -> Value {
    wait::until(&format!("{name} to fail"), 60, || {
        let pod = cluster.kubectl_json(&["get", "pod", name]);
        if pod["status"]["phase"] == "Failed" {
            Ok(pod)
        } else {
            Err(pod)
        }
    })
}

fn evicted(cluster: &Cluster, name: &str, cause: &str) -> Value {
    let pod = failed(cluster, name);
    let message = pod["status"]["message"].as_str().unwrap_or_default();
    assert!(
        pod["status"]["reason"] == "Evicted" && message.contains(cause),
        "{pod}"
    );
    pod
}

fn restart_agent_with_reservations(cluster: &Cluster) -> Process {
    cluster.stop_member("agent-1");
    let machine = agent::resources::host::Capacity::read(&cluster.path("agent-1"));
    let reserved = machine.memory_bytes.unsigned_abs() - PODS_MEMORY;
    let flags = [
        "--pod-max-pids=40",
        &format!("--system-reserved=memory={reserved}"),
        &format!("--eviction-hard={THRESHOLDS}"),
        "--eviction-pressure-transition-period=10s",
    ];
    Process::agent(reckon(), cluster, &flags).on_drop(Signal::SIGUSR1)
}
