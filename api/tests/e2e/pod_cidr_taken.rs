//! A Node is deleted while its agent is down and its pods run, and another machine gets its pod CIDR.

use serde_json::json;

use crate::harness::cluster::reckon;
use crate::harness::networked::{Networked, becomes, pod};
use crate::harness::wait;

#[test]
#[ignore = "system"]
fn an_agent_whose_range_was_taken_moves_its_running_pods_to_a_new_one() {
    let cluster = Networked::new(&["server-1", "node-1", "node-2", "node-3"]);
    let field = |object: &str, path: &str| {
        cluster.eventually(&["get", object, "-o", &format!("jsonpath={{{path}}}")])
    };
    let peer = |node: &str, from: &str, to: &str| {
        cluster.get_from_pod(node, from, &format!("{to}:8080/cgi-bin/peer"))
    };
    cluster.start_server("server-1", reckon());
    cluster.start_agent("node-1", reckon(), &[]);
    cluster.wait_for_node("node-1");
    let near = cluster.run_pod(&pod("near", "node-1"));

    // A static pod outlives its Node, and no drain would end it. It records that it was asked to stop.
    let returning = cluster.hosts.host("node-2");
    let mut manifest = pod("static", "node-2");
    let script = "trap 'touch /notes/stopped; exit' TERM; while sleep 1; do :; done";
    let image = manifest["spec"]["containers"][0]["image"].clone();
    manifest["spec"]["terminationGracePeriodSeconds"] = json!(5);
    manifest["spec"]["volumes"] = json!([{"name": "notes", "hostPath": {"path": returning.path("notes"), "type": "DirectoryOrCreate"}}]);
    manifest["spec"]["containers"]
        .as_array_mut()
        .unwrap()
        .push(json!({
            "name": "database", "image": image, "command": ["/bin/sh", "-c", script],
            "volumeMounts": [{"name": "notes", "mountPath": "/notes"}],
        }));
    cluster.write("node-2", "manifests/static.json", &manifest.to_string());
    let manifests = format!("--pod-manifest-path={}", returning.path("manifests"));
    cluster.start_agent("node-2", reckon(), &[&manifests]);
    let reachable_address = || {
        wait::until("the static pod to be reachable", 120, || {
            let address = field("pod/static-node-2", ".status.podIP");
            let seen = peer("node-1", &near, &address);
            (seen == near && peer("node-2", &address, &near) == address)
                .then_some(address)
                .ok_or(seen)
        })
    };
    let before = reachable_address();
    let range = field("node/node-2", ".spec.podCIDR");

    returning.stop("reckon", "KILL");
    cluster.hosts.kubectl(&["delete", "node", "node-2"]);
    cluster.start_agent("node-3", reckon(), &[]);
    cluster.wait_for_node("node-3");
    assert_eq!(field("node/node-3", ".spec.podCIDR"), range);
    let taker = cluster.run_pod(&pod("taker", "node-3"));

    returning.start_again("reckon");
    cluster.wait_for_node("node-2");
    let after = reachable_address();
    assert_ne!(after, before);
    assert!(std::fs::exists(returning.path("notes/stopped")).unwrap());
    assert_ne!(field("node/node-2", ".spec.podCIDR"), range);
    assert_eq!(field("node/node-3", ".spec.podCIDR"), range);

    // The old range now leads to its new node, from the pods and from the host.
    becomes(
        "the static pod as the new node's pod sees it",
        &after,
        || peer("node-2", &after, &taker),
    );
    becomes(
        "the new node's pod as the static pod sees it",
        &taker,
        || peer("node-3", &taker, &after),
    );
    for address in [&near, &taker] {
        assert_eq!(
            cluster.get("node-2", &format!("{address}:8080/version")),
            "1"
        );
    }
}
