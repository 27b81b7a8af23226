//! A node that is registered through the API and renews a Lease, as a kubelet does.

use std::time::{Duration, Instant};

use serde_json::Value;
use types::conditions;

use crate::harness::cluster::{Cluster, Options};
use crate::harness::wait;

const GRACE: Duration = Duration::from_secs(6);

/// The Lease's time is far in the future, which must not keep the node ready.
const NODES: &str = r#"
apiVersion: v1
kind: Node
metadata: {name: kubelet}
status: {conditions: [{type: Ready, status: "True"}]}
---
apiVersion: v1
kind: Node
metadata: {name: without-lease}
status: {conditions: [{type: Ready, status: "True"}]}
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: kubelet, namespace: kube-node-lease}
spec: {holderIdentity: kubelet, renewTime: "2099-01-01T00:00:00.000000Z"}
"#;

#[test]
#[ignore = "system"]
fn a_silent_node_is_lost_a_full_grace_period_after_a_change_of_leader() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--node-grace", &format!("{}s", GRACE.as_secs())],
    });
    let api = cluster.api(1);
    let node = |name: &str| api.get(&format!("/api/v1/nodes/{name}")).body;
    let ready =
        |node: &Value| conditions::find(&node["status"], "Ready").unwrap()["status"].clone();
    let successor = match cluster.leader().as_str() {
        "server-2" => "server-3",
        _ => "server-2",
    };
    cluster.apply(NODES);
    std::thread::sleep(GRACE / 3);
    let handed_over = Instant::now();
    cluster.lead(successor);
    let lost = wait::until("the node to be lost", 60, || {
        let node = node("kubelet");
        if ready(&node) == "Unknown" && node["spec"]["taints"].is_array() {
            Ok(node)
        } else {
            Err(node)
        }
    });
    assert!(handed_over.elapsed() >= GRACE, "{lost}");
    assert_eq!(
        lost["spec"]["taints"][0]["key"],
        "node.kubernetes.io/unreachable"
    );
    assert_eq!(ready(&node("without-lease")), "True");
    let why = cluster.reckon_json(&["why", "node", "kubelet"]);
    assert_eq!(why["state"]["waiting"][0]["reason"], "Heartbeat", "{why}");
    cluster.stop();
}
