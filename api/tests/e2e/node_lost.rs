//! Nodes whose agents are gone: not ready after the grace, tainted, and their pods replaced after what they tolerate,
//! unless all nodes are gone.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;

use crate::harness::cluster::{Cluster, Options};
use crate::harness::wait;
use crate::why;

const MANIFEST: &str = r#"
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "reckon.test/web:v1"}]}
"#;

/// Ready, but without room for a pod.
const SPARE_NODE: &str = r#"
apiVersion: v1
kind: Node
metadata: {name: spare}
status: {conditions: [{type: Ready, status: "True"}]}
"#;

/// Longer than the 20 s after which a single lost node's pods are evicted.
const NO_EVICTION_FOR: Duration = Duration::from_secs(24);

/// Two nodes with a pod each, and the pods' names.
fn running() -> (Cluster, BTreeSet<String>) {
    let flags = [
        "--servers=1",
        "--no-restart",
        "--node-grace",
        "3s",
        "--default-not-ready-toleration-seconds",
        "3",
    ];
    let cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 2,
        flags: &flags,
    });
    cluster.apply(MANIFEST);
    cluster.kubectl(&["rollout", "status", "deployment/web", "--timeout=60s"]);
    let before = names(&pods(&cluster, |_| true));
    assert_eq!(before.len(), 2);
    (cluster, before)
}

fn wait_until_lost(cluster: &Cluster, taints: &[&str]) {
    wait::until("the nodes to be not ready, and tainted", 60, || {
        let nodes = cluster.kubectl_json(&["get", "nodes", "-l", "reckon.dev/simulated"]);
        let items = nodes["items"].as_array().unwrap();
        if items.len() == 2 && items.iter().all(|node| is_lost(node, taints)) {
            Ok(())
        } else {
            Err(nodes)
        }
    });
}

#[test]
#[ignore = "system"]
fn losing_all_nodes_evicts_nothing() {
    let (mut cluster, before) = running();
    cluster.kill_9(&["simulated-nodes"]);
    wait_until_lost(&cluster, &["NoSchedule"]);
    std::thread::sleep(NO_EVICTION_FOR);
    let living = pods(&cluster, |pod| {
        pod["metadata"]["deletionTimestamp"].is_null()
    });
    assert_eq!(names(&living), before);
    assert!(
        cluster
            .kubectl(&["get", "events"])
            .contains("EvictionsPaused")
    );
    cluster.stop();
}

#[test]
#[ignore = "system"]
fn pods_of_lost_nodes_are_replaced() {
    let (mut cluster, before) = running();
    cluster.apply(SPARE_NODE);
    cluster.kill_9(&["simulated-nodes"]);
    wait_until_lost(&cluster, &["NoSchedule", "NoExecute"]);
    // They wait for a node, because none has room; those that they replace wait for their agents to say that they are gone.
    wait::until("the pods to be replaced", 60, || {
        let living = pods(&cluster, |pod| {
            pod["metadata"]["deletionTimestamp"].is_null()
        });
        let leaving = names(&pods(&cluster, |pod| {
            !pod["metadata"]["deletionTimestamp"].is_null()
        }));
        let pending = living
            .iter()
            .filter(|pod| pod["status"]["phase"] == "Pending" && pod["spec"]["nodeName"].is_null());
        if pending.count() == 2 && living.len() == 2 && leaving == before {
            Ok(())
        } else {
            Err(living)
        }
    });
    let mut chains = BTreeSet::new();
    for pod in &before {
        let state = &cluster.reckon_json(&["why", "pod", pod])["state"];
        let chain = state["deletion"]["chain"].as_array().unwrap();
        let intents = chain.iter().map(|link| link["intent"].as_str().unwrap());
        chains.insert(Vec::from_iter(intents).join(" "));
        let node = state["scheduling"]["node"].as_str().unwrap();
        let lost = format!("Session|of {node} lost");
        why::shows(&cluster, &format!("why pod/{pod}"), &[&lost]);
    }
    // The eviction rate delays the second node's NoExecute taint.
    assert_eq!(
        Vec::from_iter(chains),
        ["Evict Taint Session", "Evict Taint Taint Session"]
    );
    cluster.stop();
}

/// Not ready, and unreachable with exactly these effects.
fn is_lost(node: &Value, effects: &[&str]) -> bool {
    let ready = node["status"]["conditions"]
        .as_array()
        .unwrap()
        .iter()
        .find(|condition| condition["type"] == "Ready")
        .unwrap();
    let taints = node["spec"]["taints"]
        .as_array()
        .cloned()
        .unwrap_or_default();
    let tainted = |effect: &str| {
        taints.iter().any(|taint| {
            taint["key"] == "node.kubernetes.io/unreachable" && taint["effect"] == effect
        })
    };
    let as_expected = |effect: &&str| tainted(effect) == effects.contains(effect);
    ready["status"] == "Unknown" && ["NoSchedule", "NoExecute"].iter().all(as_expected)
}

fn pods(cluster: &Cluster, wanted: impl Fn(&Value) -> bool) -> Vec<Value> {
    let list = cluster.kubectl_json(&["get", "pods"]);
    list["items"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|pod| wanted(pod))
        .cloned()
        .collect()
}

fn names(pods: &[Value]) -> BTreeSet<String> {
    pods.iter()
        .map(|pod| pod["metadata"]["name"].as_str().unwrap().to_string())
        .collect()
}
