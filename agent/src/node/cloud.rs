//! The agent's side of Kubernetes' contract with an external cloud-controller-manager.
//!
//! The Node is registered with a taint that the provider removes once it has initialized the node. From then on the provider owns the
//! node's addresses, so the agent's status reports leave them out.

use std::net::IpAddr;

use serde_json::{Value, json};
use types::conditions::{self, Condition};
use types::json::{ensure_list, ensure_map, text};

const UNINITIALIZED: &str = "node.cloudprovider.kubernetes.io/uninitialized";
const PROVIDED_NODE_IP: &str = "alpha.kubernetes.io/provided-node-ip";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CloudConfig {
    /// A cloud-controller-manager initializes the node.
    pub external: bool,
    /// The provider routes the pod CIDRs, and the node's network is unavailable until it says otherwise.
    pub routes: bool,
    /// `spec.providerID`, for a provider that cannot find the instance by the node's name.
    pub provider_id: Option<String>,
    /// The address that the operator chose, which the provider is to prefer.
    pub node_ip: Option<IpAddr>,
}

impl CloudConfig {
    /// Completes the Node that a session's Hello carries.
    pub(crate) fn describe(&self, node: &mut Value) {
        if let Some(id) = &self.provider_id {
            node["spec"]["providerID"] = json!(id);
        }
        if !self.external {
            return;
        }
        ensure_list(&mut node["spec"]["taints"])
            .push(json!({"key": UNINITIALIZED, "value": "true", "effect": "NoSchedule"}));
        let mut addresses = Vec::new();
        if let Some(ip) = self.node_ip {
            node["metadata"]["annotations"][PROVIDED_NODE_IP] = json!(ip.to_string());
            addresses.push(json!({"type": "InternalIP", "address": ip.to_string()}));
        }
        addresses.push(json!({"type": "Hostname", "address": node["metadata"]["name"]}));
        let status = &mut node["status"];
        status["addresses"] = addresses.into();
        if self.routes {
            let ready = conditions::find(status, "Ready");
            let now = ready.map_or("", |ready| text(&ready["lastHeartbeatTime"]));
            let now = now.to_owned();
            let message = "Node created without a route";
            let unrouted = Condition::new("NetworkUnavailable", "True", "NoRouteCreated", message);
            conditions::set(status, &unrouted, &json!({"lastHeartbeatTime": now}), &now);
        }
    }

    /// Takes out of a status report what the provider owns.
    pub(crate) fn trim(&self, status: &mut Value) {
        if self.external {
            ensure_map(status).shift_remove("addresses");
        }
    }
}
