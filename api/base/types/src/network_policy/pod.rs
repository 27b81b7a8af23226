//! The part of a pod that NetworkPolicies depend on. This is what a server sends to an agent, as JSON.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::Labels;
use crate::json::or_default;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PolicyPod {
    pub uid: String,
    pub node: String,
    pub labels: Labels,
    pub ips: Vec<IpAddr>,
    pub ports: Vec<NamedPort>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NamedPort {
    pub name: String,
    pub protocol: String,
    pub container_port: u16,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredPod {
    metadata: Metadata,
    spec: Spec,
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Metadata {
    uid: String,
    #[serde(deserialize_with = "or_default")]
    labels: Labels,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    node_name: String,
    host_network: bool,
    #[serde(deserialize_with = "or_default")]
    containers: Vec<Container>,
    #[serde(deserialize_with = "or_default")]
    init_containers: Vec<Container>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Container {
    restart_policy: String,
    #[serde(deserialize_with = "or_default")]
    ports: Vec<NamedPort>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    phase: String,
    #[serde(rename = "podIP")]
    pod_ip: String,
    #[serde(rename = "podIPs", deserialize_with = "or_default")]
    pod_ips: Vec<Address>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Address {
    ip: String,
}

impl PolicyPod {
    /// Reads a stored pod. `None` if no policy applies to it: it is not bound, uses the host's network, or has finished.
    pub fn of_stored(json: &[u8]) -> Option<Self> {
        let pod: StoredPod = serde_json::from_slice(json).ok()?;
        let (spec, status) = (pod.spec, pod.status);
        let finished = matches!(status.phase.as_str(), "Succeeded" | "Failed");
        if spec.node_name.is_empty() || spec.host_network || finished {
            return None;
        }
        let mut ips = Vec::from_iter(status.pod_ips.into_iter().map(|address| address.ip));
        if ips.is_empty() {
            ips.push(status.pod_ip);
        }
        let sidecars = spec.init_containers.into_iter();
        let sidecars = sidecars.filter(|container| container.restart_policy == "Always");
        let containers = spec.containers.into_iter().chain(sidecars);
        let ports = containers.flat_map(|container| container.ports);
        Some(Self {
            uid: pod.metadata.uid,
            node: spec.node_name,
            labels: pod.metadata.labels,
            ips: ips.iter().filter_map(|ip| ip.parse().ok()).collect(),
            ports: ports.filter(|port| !port.name.is_empty()).collect(),
        })
    }
}
