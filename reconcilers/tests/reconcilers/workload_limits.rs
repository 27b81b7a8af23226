//! What workloads may cost: a huge replica count is bounded, and changes that do not matter decide nothing.

use crate::testbed::{Bed, merge, node};
use eventstore::Key;
use reconcilers::{Limits, run_round};
use serde_json::{Value, json};
use types::replicas::MAX_UNSCHEDULED_PODS;

/// No scheduler handles its pods, so they stay unscheduled.
fn workload(kind: &str, name: &str, spec: &Value) -> Value {
    let labels = json!({ "app": name });
    let pod = json!({ "schedulerName": "none", "automountServiceAccountToken": false, "containers": [{ "name": "c", "image": "i" }] });
    let (api_version, selector) = match kind {
        "ReplicationController" => ("v1", labels.clone()),
        _ => ("apps/v1", json!({ "matchLabels": labels })),
    };
    let mut object = json!({
        "apiVersion": api_version, "kind": kind, "metadata": { "name": name },
        "spec": { "selector": selector, "template": { "metadata": { "labels": labels }, "spec": pod } },
    });
    merge(&mut object["spec"], spec);
    object
}

fn bed() -> Bed {
    let mut bed = Bed::new();
    // A decision that is cut short goes on in the next round.
    bed.check_level = false;
    bed.settle();
    bed
}

fn pods_of(bed: &Bed, name: &str) -> Vec<Key> {
    let pods = bed.pod_keys().into_iter();
    pods.filter(|key| key.name.starts_with(name)).collect()
}

/// `Kind reason` of each Warning Event, sorted.
fn warnings(bed: &Bed) -> Vec<String> {
    let events = bed.list("events").into_iter();
    let events = events.filter(|event| event["type"] == "Warning");
    let mut lines = Vec::from_iter(events.map(|event| {
        let kind = event["involvedObject"]["kind"].as_str().unwrap();
        format!("{kind} {}", event["reason"].as_str().unwrap())
    }));
    lines.sort();
    lines
}

/// How often one round decides a key of this controller.
fn decisions(bed: &mut Bed, controller: &str) -> usize {
    let (world, limits) = (&bed.world, Limits::default());
    let outcome = run_round(&bed.reconcilers, world, &mut bed.queue, bed.now, limits);
    let decided = outcome.decided.iter();
    decided.filter(|(name, _)| *name == controller).count()
}

#[test]
fn a_huge_replica_count_gets_an_event_and_delays_no_other_workload() {
    let mut bed = bed();
    let huge = json!({ "replicas": i32::MAX });
    for kind in ["Deployment", "ReplicationController", "StatefulSet"] {
        bed.create(workload(kind, &kind.to_lowercase(), &huge))
            .unwrap();
    }
    bed.round();
    bed.create(workload("ReplicaSet", "small", &json!({ "replicas": 2 })))
        .unwrap();
    bed.round();
    let counts = [
        "deployment",
        "replicationcontroller",
        "statefulset",
        "small",
    ];
    assert_eq!(
        counts.map(|name| pods_of(&bed, name).len()),
        [500, 1_000, 1, 2]
    );
    let kinds = [
        "Deployment",
        "ReplicaSet",
        "ReplicationController",
        "StatefulSet",
    ];
    assert_eq!(
        warnings(&bed),
        kinds.map(|kind| format!("{kind} TooManyReplicas"))
    );
}

#[test]
fn a_rollout_of_the_largest_deployment_stays_within_its_fields() {
    let mut bed = bed();
    bed.expects_refusals = true;
    let refused = json!({ "replicas": 1_000_000_000, "template": { "spec": { "serviceAccountName": "missing" } } });
    let key = bed.create(workload("Deployment", "web", &refused)).unwrap();
    for change in [
        json!({ "template": { "spec": { "hostname": "next" } } }),
        json!({ "replicas": i32::MAX }),
        json!({ "replicas": i32::MAX - 1 }),
    ] {
        bed.round();
        bed.patch(&key, &json!({ "spec": change }));
    }
    bed.round();
    let sets = bed.list("apps/replicasets");
    let sizes = sets
        .iter()
        .map(|set| set["spec"]["replicas"].as_i64().unwrap());
    assert_eq!((sets.len(), sizes.sum::<i64>()), (2, i32::MAX.into()));
    let status = &bed.get(&key).unwrap()["status"];
    assert_eq!(status["observedGeneration"], 4);
    assert_eq!(status["unavailableReplicas"], i32::MAX);
}

fn check_unscheduled_limit(kind: &str, spec: &Value) {
    let mut bed = bed();
    let key = bed.create(workload(kind, "huge", spec)).unwrap();
    bed.settle();
    let pods = pods_of(&bed, "huge");
    assert_eq!(pods.len(), MAX_UNSCHEDULED_PODS);
    let reasons = ["TooManyReplicas", "TooManyUnscheduledPods"];
    assert_eq!(
        warnings(&bed),
        reasons.map(|reason| format!("{kind} {reason}"))
    );
    let waiting = bed.waiting.iter().find(|((_, own), _)| *own == key);
    assert!(waiting.unwrap().1.contains("5000 pods are unscheduled"));

    // Each pod that gets a node makes room for another.
    bed.put(&Key::new("nodes", "", "n1"), &node("n1", "8"));
    let scheduled = json!({ "conditions": [{ "type": "PodScheduled", "status": "True" }] });
    for pod in &pods[..3] {
        bed.patch(
            pod,
            &json!({ "spec": { "nodeName": "n1" }, "status": scheduled }),
        );
    }
    bed.round();
    assert_eq!(pods_of(&bed, "huge").len(), MAX_UNSCHEDULED_PODS + 3);
}

#[test]
fn a_replica_set_stops_at_the_limit_of_unscheduled_pods() {
    check_unscheduled_limit("ReplicaSet", &json!({ "replicas": i32::MAX }));
}

#[test]
fn a_parallel_stateful_set_stops_at_the_limit_of_unscheduled_pods() {
    let spec = json!({ "replicas": i32::MAX, "ordinals": { "start": i32::MAX }, "podManagementPolicy": "Parallel" });
    check_unscheduled_limit("StatefulSet", &spec);
}

#[test]
fn changes_of_many_pods_cost_one_decision() {
    let mut bed = bed();
    bed.create(workload("ReplicaSet", "web", &json!({ "replicas": 20 })))
        .unwrap();
    bed.settle();
    for pod in bed.pod_keys() {
        bed.make_ready(&pod);
    }
    assert_eq!(decisions(&mut bed, "replicaset-controller"), 1);
}

#[test]
fn only_labels_and_taints_of_a_node_wake_daemon_sets() {
    let mut bed = bed();
    let key = Key::new("nodes", "", "n1");
    bed.put(&key, &node("n1", "8"));
    bed.create(workload("DaemonSet", "agent", &json!({})))
        .unwrap();
    bed.settle();
    for (change, expected) in [
        (json!({ "status": { "allocatable": { "cpu": "7" } } }), 0),
        (json!({ "metadata": { "annotations": { "a": "b" } } }), 0),
        (json!({ "metadata": { "labels": { "a": "b" } } }), 1),
        (
            json!({ "spec": { "taints": [{ "key": "a", "effect": "NoSchedule" }] } }),
            1,
        ),
    ] {
        bed.patch(&key, &change);
        assert_eq!(
            decisions(&mut bed, "daemonset-controller"),
            expected,
            "{change}"
        );
    }
}

fn job(name: &str, spec: &Value) -> Value {
    let mut job = workload("Job", name, spec);
    let patch = json!({ "apiVersion": "batch/v1", "spec": { "selector": null, "template": { "spec": { "restartPolicy": "Never" } } } });
    merge(&mut job, &patch);
    job
}

#[test]
fn a_job_stops_at_the_limit_of_unscheduled_pods() {
    let mut bed = bed();
    let spec = json!({ "parallelism": i32::MAX, "completions": i32::MAX });
    bed.create(job("huge", &spec)).unwrap();
    bed.settle();
    assert_eq!(pods_of(&bed, "huge").len(), MAX_UNSCHEDULED_PODS);
    assert_eq!(warnings(&bed), ["Job TooManyUnscheduledPods"]);
}

#[test]
fn a_job_counts_more_pods_than_one_draft_holds_exactly_once() {
    let mut bed = bed();
    let spec = json!({ "parallelism": 520, "completions": 520 });
    let key = bed.create(job("wide", &spec)).unwrap();
    bed.settle();
    for pod in bed.pod_keys() {
        bed.patch(&pod, &json!({ "status": { "phase": "Succeeded" } }));
    }
    for (succeeded, is_complete) in [(500, false), (520, true)] {
        bed.round();
        let status = &bed.get(&key).unwrap()["status"];
        assert_eq!(status["succeeded"], succeeded);
        assert_eq!(status["completionTime"].is_string(), is_complete);
    }
    bed.settle();
    assert_eq!(bed.pod_keys().len(), 520);
}
