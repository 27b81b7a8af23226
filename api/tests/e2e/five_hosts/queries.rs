//! What the test asks the cluster about the guestbook, with kubectl.

use std::net::SocketAddr;

use serde_json::Value;

use super::install::AGENTS;
use crate::harness::cluster::{run, said_by};
use crate::harness::hosts::Hosts;

/// Whether a command in a pod prints exactly this.
pub fn prints(hosts: &Hosts, pod: &str, command: &[&str], expected: &str) -> Result<(), String> {
    let output = run(
        hosts.kubectl_command(&["exec", pod, "--"]).args(command),
        "",
    );
    let matches = String::from_utf8_lossy(&output.stdout).trim() == expected;
    matches.then_some(()).ok_or_else(|| said_by(&output))
}

/// The front end's node port on each node.
pub fn node_ports(hosts: &Hosts) -> [SocketAddr; 2] {
    let service = hosts.kubectl_json(&["get", "service", "frontend"]);
    let port = service["spec"]["ports"][0]["nodePort"].as_u64().unwrap();
    AGENTS.map(|agent| (hosts.host(agent).address, u16::try_from(port).unwrap()).into())
}

pub fn cluster_ip(hosts: &Hosts, service: &str) -> String {
    text(&hosts.kubectl_json(&["get", "service", service])["spec"]["clusterIP"])
}

/// A replica on the node that does not have the primary.
pub fn remote_replica(hosts: &Hosts) -> Value {
    let primary = &pods(hosts, "role=master")[0];
    let mut replicas = pods(hosts, "role=replica").into_iter();
    let remote = replicas.find(|pod| pod["spec"]["nodeName"] != primary["spec"]["nodeName"]);
    remote.expect("the scheduler spreads two replicas over two nodes")
}

/// The ids of the guestbook's containers.
pub fn containers(hosts: &Hosts) -> Vec<String> {
    let id = |pod: &Value| text(&pod["status"]["containerStatuses"][0]["containerID"]);
    pods(hosts, "tier").iter().map(id).collect()
}

pub fn names(hosts: &Hosts, selector: &str) -> Vec<String> {
    let name = |pod: &Value| text(&pod["metadata"]["name"]);
    pods(hosts, selector).iter().map(name).collect()
}

pub fn pods(hosts: &Hosts, selector: &str) -> Vec<Value> {
    let list = hosts.kubectl_json(&["get", "pods", &format!("--selector={selector}")]);
    list["items"].as_array().unwrap().clone()
}

pub fn text(value: &Value) -> String {
    value.as_str().unwrap().to_string()
}
