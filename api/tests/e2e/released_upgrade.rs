//! A running cluster of the last release is upgraded one process at a time, and no pod restarts.

use std::process::Command;

use serde_json::{Value, json};

use crate::cluster::reckon;
use crate::hosts::succeed;
use crate::networked::{Networked, becomes, pod};
use crate::wait;

const SERVERS: [&str; 3] = ["server-1", "server-2", "server-3"];
const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];
/// The highest log level that the release reads.
const RELEASED_LEVEL: u64 = 2;

#[test]
fn full_a_released_cluster_is_upgraded_one_process_at_a_time() {
    let Ok(released) = std::env::var("RECKON_RELEASED") else {
        eprintln!("skipped: RECKON_RELEASED names no program; 'make test-full' sets it");
        return;
    };
    let cluster = Networked::new(&[SERVERS, NODES].concat());
    let [a, b] = start_released(&cluster, &released);
    let (cidrs, containers) = (pod_cidrs(&cluster), containers(&cluster));
    assert_eq!(containers.len(), 3, "{containers:?}");

    // A new agent meets old servers, and an old agent meets new ones.
    for name in [
        "node-1", "server-1", "server-2", "node-3", "server-3", "node-2",
    ] {
        if name == "server-3" {
            // The leader considers raising the level every five seconds.
            std::thread::sleep(std::time::Duration::from_secs(7));
            assert_eq!(level(&cluster), RELEASED_LEVEL);
        }
        cluster.hosts.host(name).stop("reckon", "TERM");
        if name.starts_with("server") {
            cluster.start_server(name, reckon());
            cluster.eventually(&["--context", name, "get", "--raw", "/readyz"]);
        } else {
            cluster.start_agent(name, reckon(), &[]);
        }
        // Both programs go on starting pods.
        for node in &NODES[..2] {
            cluster.run_pod(&pod(&format!("after-{name}-on-{node}"), node));
        }
        assert_eq!(self::containers(&cluster), containers, "after {name}");
    }

    wait::until("the log level to rise", 60, || {
        let level = level(&cluster);
        (level > RELEASED_LEVEL).then_some(()).ok_or(level)
    });
    assert_eq!(pod_cidrs(&cluster), cidrs);
    let events = [
        "get",
        "events",
        "-A",
        "--field-selector=reason=PodCIDRCollision",
    ];
    let names = "--output=jsonpath={.items[*].involvedObject.name}";
    becomes("the nodes with a collision", "node-1 node-3", || {
        cluster.hosts.kubectl(&[&events[..], &[names]].concat())
    });

    // The pods that the release started have all that is new, but for the name servers in their resolv.conf.
    becomes("a as b sees it", &a, || {
        cluster.get_from_pod("node-1", &a, &format!("{b}:8080/cgi-bin/peer"))
    });
    let service = cluster.hosts.kubectl_json(&["get", "service", "b"]);
    let service = service["spec"]["clusterIP"].as_str().unwrap();
    becomes("a as the Service's endpoint sees it", &a, || {
        cluster.get_from_pod("node-1", &a, &format!("{service}/cgi-bin/peer"))
    });
    let host_port = format!("{}:9090/version", cluster.hosts.host("node-2").address);
    assert_eq!(cluster.get("server-1", &host_port), "1");
    let secret = cluster
        .hosts
        .kubectl(&["exec", "a", "--", "cat", "/secret/password"]);
    assert_eq!(secret, "hunter2");
    let rotated = r#"--patch={"stringData":{"password":"rotated"}}"#;
    cluster
        .hosts
        .kubectl(&["patch", "secret", "login", rotated]);
    becomes("the mounted Secret", "rotated", || {
        cluster.get("node-1", &format!("{a}:8080/cgi-bin/cat?/secret/password"))
    });
    let new = cluster.run_pod(&pod("new", "node-1"));
    assert_eq!(cluster.get_from_pod("node-1", &new, "b/cgi-bin/peer"), new);
    assert_eq!(self::containers(&cluster), containers);
}

/// Returns the addresses of the pods `a` on the first node and `b` on the second. The third node has the first one's pod CIDR, as two
/// agents of the release can choose.
fn start_released(cluster: &Networked, released: &str) -> [String; 2] {
    for name in SERVERS {
        cluster.start_server(name, released);
    }
    for name in &NODES[..2] {
        cluster.start_agent(name, released, &[]);
        cluster.wait_for_node(name);
    }
    cluster.write("node-3", "data/cni/subnet", &pod_cidrs(cluster)[0]);
    cluster.start_agent("node-3", released, &[]);
    cluster.wait_for_node("node-3");

    let secret = [
        "create",
        "secret",
        "generic",
        "login",
        "--from-literal=password=hunter2",
    ];
    cluster.hosts.kubectl(&secret);
    let [mut a, mut b, mut c] =
        [("a", 0), ("b", 1), ("c", 2)].map(|(name, node)| pod(name, NODES[node]));
    a["spec"]["volumes"] = json!([{"name": "login", "secret": {"secretName": "login"}}]);
    a["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "login", "mountPath": "/secret"}]);
    b["spec"]["containers"][0]["ports"] = json!([{"containerPort": 8080, "hostPort": 9090}]);
    // The release ignored this field, and a new agent refuses to start such a pod.
    c["spec"]["hostUsers"] = json!(false);
    cluster.run_pod(&c);
    let addresses = [cluster.run_pod(&a), cluster.run_pod(&b)];
    let expose = ["expose", "pod", "b", "--port=80", "--target-port=8080"];
    cluster.hosts.kubectl(&expose);
    addresses
}

fn pod_cidrs(cluster: &Networked) -> Vec<String> {
    let cidrs = cluster.eventually(&["get", "nodes", "-o", "jsonpath={.items[*].spec.podCIDR}"]);
    cidrs.split(' ').map(str::to_string).collect()
}

/// What a restart of one of the release's pods would change.
fn containers(cluster: &Networked) -> Vec<Value> {
    let pods = cluster.eventually(&["get", "pods", "a", "b", "c", "-o", "json"]);
    let pods: Value = serde_json::from_str(&pods).unwrap();
    let identity = |pod: &Value| {
        let container = &pod["status"]["containerStatuses"][0];
        assert!(container["state"]["running"].is_object(), "{container}");
        json!([
            pod["metadata"]["uid"],
            pod["status"]["podIP"],
            container["containerID"],
            container["restartCount"],
            container["state"],
        ])
    };
    pods["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(identity)
        .collect()
}

/// The highest that any member has applied.
fn level(cluster: &Networked) -> u64 {
    let mut status = Command::new(reckon());
    status.env("KUBECONFIG", cluster.hosts.kubeconfig());
    let status = succeed(status.args(["status", "-o", "json"]), "");
    let status: Value = serde_json::from_str(&status).unwrap();
    let members = status["members"].as_array().unwrap().iter();
    members
        .filter_map(|member| member["level"].as_u64())
        .max()
        .unwrap()
}
