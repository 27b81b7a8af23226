//! The node proxy with kubectl, and `examples/prometheus`: Prometheus, in a pod, finds and scrapes servers, nodes and pods.

use std::process::Command;

use serde_json::Value;

use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::hosts::succeed;
use crate::harness::wait;

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../examples/prometheus");
const NODE: &str = "/api/v1/nodes/agent-1/proxy";
const API: &str = "/api/v1/namespaces/monitoring/services/prometheus:http/proxy/api/v1";

#[test]
#[ignore = "long"]
fn full_prometheus_discovers_and_scrapes_the_cluster() {
    let Some(prometheus) = prerequisites::program("prometheus") else {
        return;
    };
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &[],
    });
    let mut build = Command::new(format!("{EXAMPLE}/build-image"));
    build.arg(cluster.path("images"));
    succeed(build.env("PROMETHEUS", prometheus), "");
    cluster.up();
    cluster.kubectl(&["apply", "-k", EXAMPLE]);
    let rollout = "rollout status -n monitoring deployment/prometheus --timeout=120s";
    cluster.kubectl(&Vec::from_iter(rollout.split(' ')));

    the_node_proxy_serves_the_agents_endpoints(&cluster);
    the_node_proxy_needs_its_permission(&cluster);
    for (query, expected) in [
        (r#"sum(up{job="reckon"})"#, "3"),
        (
            r#"sum(up{job=~"nodes|node-resources",instance="agent-1"})"#,
            "2",
        ),
        (r#"sum(up{job="pods",namespace="monitoring"})"#, "1"),
        ("sum(reckon_raft_leads)", "1"),
        ("kubelet_running_pods", "1"),
        ("kubelet_pod_start_duration_seconds_count", "1"),
        ("count(container_memory_working_set_bytes > 0)", "1"),
        ("count(rate(pod_cpu_usage_seconds_total[2m]) > 0)", "1"),
    ] {
        let path = format!("{API}/query?query={}", percent_encoded(query));
        wait::until(&format!("{query} to be {expected}"), 90, || {
            let output = cluster.kubectl_with(&["get", "--raw", &path], "");
            let answer: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
            let is_expected = answer["data"]["result"][0]["value"][1] == expected;
            is_expected.then_some(()).ok_or_else(|| said_by(&output))
        });
    }
    wait::until("every rule to be evaluated and not to fire", 60, || {
        let answer = get(&cluster, &format!("{API}/rules"));
        let groups = answer["data"]["groups"].as_array().unwrap();
        assert_eq!(groups.len(), 3);
        let mut rules = groups
            .iter()
            .flat_map(|group| group["rules"].as_array().unwrap());
        let other = rules.find(|rule| rule["health"] != "ok" || rule["state"] == "firing");
        other.cloned().map_or(Ok(()), Err)
    });
    cluster.stop();
}

fn the_node_proxy_serves_the_agents_endpoints(cluster: &Cluster) {
    // Two of the three servers do not hold the node's session.
    for server in 0..3 {
        let server = format!("--server=https://127.0.0.1:{}", cluster.port + server);
        let path = "/api/v1/nodes/agent-1:10250/proxy/healthz";
        assert_eq!(cluster.kubectl(&[&server, "get", "--raw", path]), "ok");
    }
    let config = get(cluster, &format!("{NODE}/configz"));
    assert_eq!(config["kubeletconfig"]["maxPods"], 110);
    let pods = get(cluster, &format!("{NODE}/pods"));
    assert_eq!(pods["items"][0]["spec"]["serviceAccountName"], "prometheus");
    assert_eq!(pods["items"][0]["status"]["phase"], "Running");

    let summary = get(cluster, &format!("{NODE}/stats/summary"));
    assert_eq!(summary["pods"][0]["podRef"]["namespace"], "monitoring");
    for figure in [
        "/node/memory/availableBytes",
        "/node/fs/capacityBytes",
        "/node/runtime/imageFs/capacityBytes",
        "/pods/0/containers/0/cpu/usageCoreNanoSeconds",
        "/pods/0/containers/0/memory/rssBytes",
        "/pods/0/containers/0/logs/usedBytes",
        "/pods/0/ephemeral-storage/usedBytes",
    ] {
        let found = summary.pointer(figure).and_then(Value::as_u64);
        assert!(found > Some(0), "{figure}: {summary}");
    }

    // Another port of the node's address: here that of a server, which needs no credentials for this path.
    let path = format!("/api/v1/nodes/https:agent-1:{}/proxy/livez", cluster.port);
    assert_eq!(cluster.kubectl(&["get", "--raw", &path]).trim(), "ok");
}

fn the_node_proxy_needs_its_permission(cluster: &Cluster) {
    let path = format!("{NODE}/metrics");
    let user = "--as=system:serviceaccount:monitoring:default";
    let refused = said_by(&cluster.kubectl_with(&[user, "get", "--raw", &path], ""));
    assert!(
        refused.contains(r#"cannot get resource "nodes/proxy""#),
        "{refused}"
    );
}

fn get(cluster: &Cluster, path: &str) -> Value {
    serde_json::from_str(&cluster.kubectl(&["get", "--raw", path])).unwrap()
}

fn percent_encoded(text: &str) -> String {
    Vec::from_iter(text.bytes().map(|byte| format!("%{byte:02X}"))).concat()
}
