//! Keeps what others own of an agent's Node: a cloud provider's addresses, labels and provider ID, and the conditions of other components.
//!
//! An agent that expects a cloud-controller-manager says so by the taint in its Hello. Only a new Node gets that taint.

use serde_json::{Value, json};
use types::conditions;
use types::json::{ensure_map, items, text};

const UNINITIALIZED: &str = "node.cloudprovider.kubernetes.io/uninitialized";
const PROVIDED_NODE_IP: &str = "alpha.kubernetes.io/provided-node-ip";
/// An agent gives this condition its first value at most. The provider's route controller, or a network plugin, owns it.
const NETWORK_UNAVAILABLE: &str = "NetworkUnavailable";
const PROVIDER_LABELS: [&str; 6] = [
    "topology.kubernetes.io/region",
    "topology.kubernetes.io/zone",
    "node.kubernetes.io/instance-type",
    "failure-domain.beta.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone",
    "beta.kubernetes.io/instance-type",
];

/// What the Node in a Hello says about its cloud provider.
pub(super) struct Cloud {
    external: bool,
    node_ip: Option<String>,
}

impl Cloud {
    pub fn of(said: &Value) -> Self {
        let mut taints = items(&said["spec"]["taints"]).iter();
        let external = taints.any(|taint| taint["key"] == UNINITIALIZED);
        let node_ip = said["metadata"]["annotations"][PROVIDED_NODE_IP].as_str();
        Self {
            external,
            node_ip: node_ip.filter(|_| external).map(str::to_owned),
        }
    }

    pub fn annotate(&self, node: &mut Value) {
        if let Some(ip) = &self.node_ip {
            node["metadata"]["annotations"][PROVIDED_NODE_IP] = json!(ip);
        } else if let Some(Value::Object(annotations)) = node.pointer_mut("/metadata/annotations") {
            annotations.shift_remove(PROVIDED_NODE_IP);
        }
    }

    /// Whether the provider's value of this label wins over the agent's.
    pub fn owns_label(&self, name: &str) -> bool {
        self.external && PROVIDER_LABELS.contains(&name)
    }

    /// The status of a Hello, for a Node that exists. Its addresses only stand in until the Node has any.
    pub fn merge_first_status(&self, stored: &Value, reported: &Value) -> Value {
        let mut reported = reported.clone();
        if !items(&stored["addresses"]).is_empty() {
            self.drop_provisional_addresses(&mut reported);
        }
        merge_status(stored, &reported)
    }

    pub fn drop_provisional_addresses(&self, status: &mut Value) {
        if self.external {
            ensure_map(status).shift_remove("addresses");
        }
    }
}

/// The reported status, with the stored addresses if it has none, and with the stored resources, volumes and conditions that are not the agent's.
pub(super) fn merge_status(stored: &Value, reported: &Value) -> Value {
    let mut status = reported.clone();
    if let (None, Some(addresses)) = (reported.get("addresses"), stored.get("addresses")) {
        status["addresses"] = addresses.clone();
    }
    super::extended::keep(stored, &mut status);
    // The attach and detach controller writes it.
    match stored.get("volumesAttached") {
        Some(attached) => status["volumesAttached"] = attached.clone(),
        None => _ = ensure_map(&mut status).shift_remove("volumesAttached"),
    }
    for condition in items(&stored["conditions"]) {
        let name = text(&condition["type"]);
        let is_the_agents =
            conditions::find(reported, name).is_some() || types::node_notices::ALL.contains(&name);
        if name == NETWORK_UNAVAILABLE || !is_the_agents {
            conditions::put(&mut status, name, condition.clone());
        }
    }
    status
}
