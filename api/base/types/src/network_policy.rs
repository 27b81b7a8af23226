//! NetworkPolicies, and the pods that they select. The server uses them to choose what a node is sent, and the agent to compute its rules.

mod pod;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use crate::json::{items, text};
use crate::selector::LabelSelector;

pub use pod::{NamedPort, PolicyPod};

/// The name in the store.
pub const RESOURCE: &str = "networking.k8s.io/networkpolicies";
/// Policies name the cluster DNS server as pods of this namespace.
pub const DNS_NAMESPACE: &str = "kube-system";

pub type Labels = BTreeMap<String, String>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkPolicy {
    pub pod_selector: LabelSelector,
    /// `None` if `policyTypes` lacks this direction. An empty list allows nothing.
    pub ingress: Option<Vec<Rule>>,
    pub egress: Option<Vec<Rule>>,
}

/// Allows the connections that match one of its peers and one of its ports. An empty list matches everything.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rule {
    pub peers: Vec<Peer>,
    pub ports: Vec<Port>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Peer {
    Pods(PodPeer),
    Block { cidr: String, except: Vec<String> },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PodPeer {
    /// `None`: the policy's own namespace.
    pub namespaces: Option<LabelSelector>,
    pub pods: LabelSelector,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Port {
    /// `TCP`, `UDP` or `SCTP`.
    pub protocol: String,
    pub number: PortNumber,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PortNumber {
    /// The first and the last.
    Range(u16, u16),
    /// A container port of the pod that accepts the connection.
    Named(String),
}

impl NetworkPolicy {
    /// Reads a stored object. A part that cannot be read allows nothing, and an unreadable `podSelector` isolates every pod.
    pub fn read(object: &Value) -> Self {
        let spec = &object["spec"];
        let rules = |policy_type: &str, list: &str, peers: &str| {
            let mut policy_types = items(&spec["policyTypes"]).iter();
            let applies = policy_types.any(|listed| text(listed) == policy_type);
            let rules = items(&spec[list]).iter();
            applies.then(|| Vec::from_iter(rules.filter_map(|rule| Rule::read(rule, peers))))
        };
        Self {
            pod_selector: selector(&spec["podSelector"]).unwrap_or_default(),
            ingress: rules("Ingress", "ingress", "from"),
            egress: rules("Egress", "egress", "to"),
        }
    }
}

impl Rule {
    fn read(rule: &Value, peers: &str) -> Option<Self> {
        let (peers, ports) = (items(&rule[peers]), items(&rule["ports"]));
        Some(Self {
            peers: peers.iter().map(Peer::read).collect::<Option<_>>()?,
            ports: ports.iter().map(Port::read).collect::<Option<_>>()?,
        })
    }

    pub fn pod_peers(&self) -> impl Iterator<Item = &PodPeer> {
        self.peers.iter().filter_map(|peer| match peer {
            Peer::Pods(peer) => Some(peer),
            Peer::Block { .. } => None,
        })
    }
}

impl Peer {
    fn read(peer: &Value) -> Option<Self> {
        let block = &peer["ipBlock"];
        if block.is_object() {
            let except = items(&block["except"]).iter();
            return Some(Self::Block {
                cidr: text(&block["cidr"]).to_owned(),
                except: except.map(|cidr| text(cidr).to_owned()).collect(),
            });
        }
        let namespaces = match &peer["namespaceSelector"] {
            Value::Null => None,
            namespaces => Some(selector(namespaces)?),
        };
        let pods = selector(&peer["podSelector"])?;
        Some(Self::Pods(PodPeer { namespaces, pods }))
    }
}

impl PodPeer {
    /// Whether a policy in the namespace `own` looks for this peer in `namespace`, which has `labels`.
    pub fn covers_namespace(&self, own: &str, namespace: &str, labels: Option<&Labels>) -> bool {
        match &self.namespaces {
            None => own == namespace,
            Some(selector) => labels.is_some_and(|labels| selector.matches(labels)),
        }
    }
}

impl Port {
    fn read(port: &Value) -> Option<Self> {
        let number = |value: &Value| u16::try_from(value.as_u64()?).ok();
        let number = match (&port["port"], &port["endPort"]) {
            (Value::Null, _) => PortNumber::Range(0, u16::MAX),
            (Value::String(name), _) => PortNumber::Named(name.clone()),
            (only, Value::Null) => PortNumber::Range(number(only)?, number(only)?),
            (first, last) => PortNumber::Range(number(first)?, number(last)?),
        };
        let protocol = port["protocol"].as_str().unwrap_or("TCP").to_owned();
        Some(Self { protocol, number })
    }

    /// The numbers that a named port has on a pod. None for a range.
    pub fn numbers_on(&self, pod: &PolicyPod) -> Vec<u16> {
        let PortNumber::Named(name) = &self.number else {
            return Vec::new();
        };
        let ports = pod.ports.iter();
        let ports = ports.filter(|port| port.name == *name && port.protocol == self.protocol);
        ports.map(|port| port.container_port).collect()
    }
}

/// An absent selector matches everything.
fn selector(object: &Value) -> Option<LabelSelector> {
    match object {
        Value::Null => Some(LabelSelector::default()),
        object => LabelSelector::deserialize(object).ok(),
    }
}
