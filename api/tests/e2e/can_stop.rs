//! `reckon member can-stop` before and during the loss of a server, and what `why -A` and `status` say of servers and nodes that are down.

use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options, reckon, said_by};
use crate::harness::wait;

const NODES: &str = r#"
apiVersion: v1
kind: Node
metadata: {name: ready}
status: {conditions: [{type: Ready, status: "True"}]}
---
apiVersion: v1
kind: Node
metadata: {name: broken}
status: {conditions: [{type: Ready, status: "False"}]}
"#;

/// Runs a command, checks its exit code, and returns both streams.
#[track_caller]
fn exits_with(cluster: &Cluster, code: i32, line: &str) -> String {
    let output = cluster.reckon(&Vec::from_iter(line.split(' ')));
    let said = said_by(&output);
    assert_eq!(output.status.code(), Some(code), "{line}: {said}");
    said
}

/// Returns the flag for the kubeconfig of a user who may view all namespaces, and neither servers nor nodes.
fn viewer(cluster: &Cluster) -> String {
    let bind = "create clusterrolebinding viewer --clusterrole=view --user=viewer";
    cluster.kubectl(&Vec::from_iter(bind.split(' ')));
    let created = cluster.reckon(&["kubeconfig", "--user", "viewer"]);
    assert!(created.status.success(), "{}", said_by(&created));

    let path = cluster.path("viewer.kubeconfig");
    std::fs::write(&path, created.stdout).unwrap();
    format!("--kubeconfig={}", path.display())
}

#[test]
#[ignore = "system"]
fn the_gate_is_closed_while_another_server_is_down() {
    let cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--no-restart"],
    });
    let viewer = viewer(&cluster);
    for name in ["server-1", "server-2", "3"] {
        exits_with(&cluster, 0, &format!("member can-stop {name} --wait 1m"));
    }
    let servers_down = || cluster.reckon_json(&["why", "-A"])["serversDown"].take();
    assert_eq!(servers_down(), json!([]));

    // The servers' own reports still count server-3 for some seconds.
    let arguments = cluster.stop_member("server-3");
    let said = exits_with(&cluster, 4, "member can-stop server-2");
    assert!(said.contains("server-3 does not count"), "{said}");
    exits_with(&cluster, 4, "member can-stop server-1 --wait 1s");
    exits_with(&cluster, 0, "member can-stop server-3 --wait 1m");

    wait::until("why -A to name the server", 30, || {
        let down = servers_down();
        (down == json!(["server-3"])).then_some(()).ok_or(down)
    });
    let said = exits_with(&cluster, 0, "why -A");
    assert!(said.contains("from the leader: server-3."), "{said}");
    for format in ["", " -o json"] {
        let said = exits_with(&cluster, 0, &format!("why -A {viewer}{format}"));
        let is_silent = !said.contains("Servers that") && !said.contains("serversDown");
        assert!(is_silent, "{said}");
    }
    let line = format!("member can-stop server-3 --wait 1m {viewer}");
    let said = exits_with(&cluster, 1, &line);
    assert!(said.contains("Forbidden"), "{said}");

    let _third = cluster.start_member("server-3", reckon(), &arguments);
    let report = cluster.reckon_json(&["member", "can-stop", "server-2", "--wait", "1m"]);
    assert_eq!(report["verdict"], "yes", "{report}");
    assert_eq!(report["counted"], json!(["server-1", "server-3"]));
    cluster.stop_member("server-2");
    cluster.kubectl(&["create", "configmap", "without-server-2"]);
}

#[test]
#[ignore = "system"]
fn one_server_cannot_stop_and_status_names_its_broken_node() {
    let mut cluster = Cluster::one_server();
    let said = exits_with(&cluster, 4, "member can-stop server-1 --wait 1m");
    assert!(said.contains("fewer than three servers"), "{said}");
    assert!(!said.contains("Waiting"), "{said}");
    let said = exits_with(&cluster, 1, "member can-stop server-9 --wait 1m");
    assert!(said.contains("server-9 is not a member"), "{said}");

    assert!(!exits_with(&cluster, 0, "status").contains("Nodes that"));
    cluster.apply(NODES);
    let said = exits_with(&cluster, 0, "status");
    assert!(said.contains("not ready (1 of 2): broken."), "{said}");
    let expected = json!({"total": 2, "notReady": ["broken"]});
    assert_eq!(cluster.status()["nodes"], expected);

    cluster.stop();
    let output = cluster.reckon(&["member", "can-stop", "server-1", "-o", "json"]);
    assert_eq!(output.status.code(), Some(4), "{}", said_by(&output));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["verdict"], "unknown", "{report}");
}
