//! Whether a pod fits the node: its operating system, resources, node affinity, host ports and NoExecute taints. Pure.

use serde::Deserialize;
use serde_json::Value;
use types::json::{items, text};
use types::pod::{ContainerPort, Pod};
use types::quota::is_extended;
use types::resources::Resources;

use super::{Rejection, State, demand};

const OS: &str = "linux";
const OS_LABEL: &str = "kubernetes.io/os";
const ANY_ADDRESS: &str = "0.0.0.0";
/// A rejection names the first resource that is short, in this order; others follow by name.
const FIRST_RESOURCES: [&str; 4] = ["pods", "cpu", "memory", "ephemeral-storage"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Shortage {
    pub resource: String,
    pub requested: i64,
    pub used: i64,
    pub capacity: i64,
}

impl Shortage {
    pub fn missing(&self) -> i64 {
        let free = self.capacity.saturating_sub(self.used);
        self.requested.saturating_sub(free)
    }

    pub fn rejection(&self) -> Rejection {
        let Self {
            resource,
            requested,
            used,
            capacity,
        } = self;
        let message = format!(
            "Node didn't have enough resource: {resource}, requested: {requested}, used: {used}, capacity: {capacity}"
        );
        Rejection::new(format!("OutOf{resource}"), message)
    }
}

pub(super) fn check_os(pod: &Pod) -> Result<(), Rejection> {
    if (pod.metadata.labels.get(OS_LABEL)).is_some_and(|os| os != OS) {
        return Err(Rejection::new(
            "PodOSSelectorNodeLabelDoesNotMatch",
            "Failed to admit pod as the `kubernetes.io/os` label doesn't match node label",
        ));
    }
    if pod.spec.os.as_ref().is_some_and(|os| os.name != OS) {
        return Err(Rejection::new(
            "PodOSNotSupported",
            "Failed to admit pod as the OS field doesn't match node OS",
        ));
    }
    Ok(())
}

impl State {
    /// An extended resource that the Node does not have is not checked, because it may belong to the cluster and not to a node.
    pub(super) fn shortages(&self, pod: &Pod) -> Vec<Shortage> {
        let used = self.used_without(&pod.metadata.uid);
        let stored = self
            .node
            .as_ref()
            .map(|node| &node["status"]["allocatable"]);
        let stored = stored.and_then(|list| Resources::deserialize(list).ok());
        let stored = stored.unwrap_or_default();
        let shortages = demand(pod).0.into_iter().filter_map(|(name, requested)| {
            let capacity = if is_extended(&name) {
                *stored.0.get(&name)?
            } else {
                self.allocatable.get(&name)
            };
            let shortage = Shortage {
                used: used.get(&name),
                resource: name.into(),
                requested,
                capacity,
            };
            (shortage.missing() > 0).then_some(shortage)
        });
        let mut shortages: Vec<Shortage> = shortages.collect();
        shortages.sort_by_key(|shortage| {
            let mut first = FIRST_RESOURCES.iter();
            let position = first.position(|name| *name == shortage.resource);
            position.unwrap_or(FIRST_RESOURCES.len())
        });
        shortages
    }

    /// The checks that preemption cannot help with. Those that need the Node are skipped until a server has sent it.
    pub(super) fn check_placement(&self, pod: &Pod) -> Result<(), Rejection> {
        let node = self.node.as_ref();
        let (name, why) = if node.is_some_and(|node| !matches_node(pod, node)) {
            (
                "NodeAffinity",
                "node(s) didn't match Pod's node affinity/selector",
            )
        } else if (self.admitted.values()).any(|other| share_a_host_port(pod, other)) {
            (
                "NodePorts",
                "node(s) didn't have free ports for the requested pod ports",
            )
        } else if !super::is_static(pod) && node.is_some_and(|node| !tolerates(pod, node)) {
            (
                "TaintToleration",
                "node(s) had taints that the pod didn't tolerate",
            )
        } else {
            return Ok(());
        };
        let message = format!("Predicate {name} failed: {why}");
        Err(Rejection::new(name, message))
    }
}

fn matches_node(pod: &Pod, node: &Value) -> bool {
    let (name, labels) = (text(&node["metadata"]["name"]), &node["metadata"]["labels"]);
    let mut selector = pod.spec.node_selector.iter();
    let required = pod.spec.affinity.node_affinity.required.as_ref();
    selector.all(|(key, value)| labels[key.as_str()] == value.as_str())
        && required.is_none_or(|required| {
            let mut terms = required.node_selector_terms.iter();
            terms.any(|term| term.matches(name, labels))
        })
}

fn tolerates(pod: &Pod, node: &Value) -> bool {
    let taints = items(&node["spec"]["taints"]).iter();
    let mut taints = taints.filter(|taint| taint["effect"] == "NoExecute");
    taints.all(|taint| {
        let (key, value) = (text(&taint["key"]), text(&taint["value"]));
        let mut tolerations = pod.spec.tolerations.iter();
        tolerations.any(|toleration| toleration.tolerates(key, value, "NoExecute"))
    })
}

fn share_a_host_port(pod: &Pod, other: &Pod) -> bool {
    let is_any = |port: &ContainerPort| port.host_ip.is_empty() || port.host_ip == ANY_ADDRESS;
    let conflict = |a: &ContainerPort, b: &ContainerPort| {
        a.host_port == b.host_port
            && protocol(a) == protocol(b)
            && (is_any(a) || is_any(b) || a.host_ip == b.host_ip)
    };
    host_ports(pod).any(|wanted| host_ports(other).any(|held| conflict(wanted, held)))
}

/// The API's defaults give each port of a pod on the host's network a `hostPort`.
fn host_ports(pod: &Pod) -> impl Iterator<Item = &ContainerPort> {
    let inits = pod.spec.init_containers.iter();
    let running = inits.filter(|init| init.is_sidecar());
    let running = running.chain(&pod.spec.containers);
    let ports = running.flat_map(|container| &container.ports);
    ports.filter(|port| port.host_port > 0)
}

fn protocol(port: &ContainerPort) -> &str {
    match port.protocol.as_str() {
        "" => "TCP",
        protocol => protocol,
    }
}
