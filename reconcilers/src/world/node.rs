//! What decisions read of a Node.

use super::Resources;
use super::json::{ConditionJson, time};
use super::node_images::{ImageJson, NodeImages};
use eventstore::{Text, Time};
use ipnet::IpNet;
use serde::Deserialize;
use std::net::IpAddr;
use types::json::or_default;
use types::node_notices;
use types::pod::{FeatureSet, NodeDescription};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Node {
    pub unschedulable: bool,
    pub taints: Vec<Taint>,
    /// What pods may ask of it in all.
    pub allocatable: Resources,
    /// Its condition Ready: "True", "False" or "Unknown"; None when it has none yet.
    pub ready: Option<String>,
    pub ready_reason: String,
    /// `spec.podCIDRs`, or `spec.podCIDR`, without host bits.
    pub pod_cidrs: Vec<IpNet>,
    pub internal_ips: Vec<IpAddr>,
    pub external_ips: Vec<IpAddr>,
    pub images: NodeImages,
    /// The ports of Services on which its host listens, like `22/TCP`.
    pub ports_in_use: Vec<Text>,
    pub features: FeatureSet,
    pub claim_support: ClaimSupport,
}

/// Which ResourceClaims a node's agent or kubelet prepares. With any other, it would start the pod without its devices.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClaimSupport {
    None,
    /// Those of `spec.resourceClaims`.
    Declared,
    /// Also the one that the scheduler makes for extended resources.
    #[default]
    Extended,
}

impl ClaimSupport {
    /// Agents have claims from release 0.4 on, and extended resources from 0.7. Kubelets have the latter by default from 1.36.
    fn of(kubelet_version: &str) -> Self {
        let numbers = |version: &str| {
            let mut numbers = version.split('.').map(|it| it.parse::<u32>().ok());
            numbers.next().flatten().zip(numbers.next().flatten())
        };
        match kubelet_version.split_once("-reckon-") {
            Some((_, release)) => match numbers(release) {
                Some((0, ..=3)) => Self::None,
                Some((0, 4..=6)) => Self::Declared,
                _ => Self::Extended,
            },
            None => match numbers(kubelet_version.trim_start_matches('v')) {
                Some((1, ..=35)) => Self::Declared,
                _ => Self::Extended,
            },
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Taint {
    pub key: Text,
    #[serde(deserialize_with = "or_default")]
    pub value: Text,
    pub effect: Text,
    #[serde(deserialize_with = "time")]
    pub time_added: Option<Time>,
}

#[derive(Deserialize)]
struct NodeJson {
    #[serde(default, deserialize_with = "or_default")]
    spec: SpecJson,
    #[serde(default, deserialize_with = "or_default")]
    status: StatusJson,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SpecJson {
    #[serde(deserialize_with = "or_default")]
    unschedulable: bool,
    #[serde(deserialize_with = "or_default")]
    taints: Vec<Taint>,
    #[serde(rename = "podCIDR", deserialize_with = "or_default")]
    pod_cidr: String,
    #[serde(rename = "podCIDRs", deserialize_with = "or_default")]
    pod_cidrs: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct AddressJson {
    #[serde(rename = "type", deserialize_with = "or_default")]
    kind: String,
    #[serde(deserialize_with = "or_default")]
    address: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct StatusJson {
    allocatable: Option<Resources>,
    capacity: Option<Resources>,
    #[serde(deserialize_with = "or_default")]
    conditions: Vec<ConditionJson>,
    #[serde(deserialize_with = "or_default")]
    addresses: Vec<AddressJson>,
    #[serde(deserialize_with = "or_default")]
    images: Vec<ImageJson>,
    #[serde(rename = "nodeInfo", deserialize_with = "or_default")]
    info: InfoJson,
    #[serde(rename = "declaredFeatures", deserialize_with = "or_default")]
    declared_features: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct InfoJson {
    #[serde(deserialize_with = "or_default")]
    kubelet_version: String,
    #[serde(deserialize_with = "or_default")]
    container_runtime_version: String,
}

impl Node {
    pub(super) fn decode(json: &[u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(json).map(Self::of)
    }

    fn of(json: NodeJson) -> Self {
        let in_use = json
            .status
            .conditions
            .iter()
            .filter(|it| it.name == node_notices::PORTS_IN_USE && it.status == "True");
        let ports_in_use = in_use
            .flat_map(|it| it.message.split(node_notices::SEPARATOR))
            .map(Text::from)
            .collect();
        let ready = json
            .status
            .conditions
            .into_iter()
            .find(|condition| condition.name == "Ready");
        let addresses = |kind: &str| {
            let addresses = json.status.addresses.iter();
            addresses
                .filter(|address| address.kind == kind)
                .filter_map(|address| address.address.parse().ok())
                .collect()
        };
        let pod_cidrs = match json.spec.pod_cidrs.as_slice() {
            [] => std::slice::from_ref(&json.spec.pod_cidr),
            listed => listed,
        };
        let declared = json.status.declared_features.iter();
        let description = NodeDescription {
            declared_features: declared.map(String::as_str).collect(),
            kubelet_version: &json.status.info.kubelet_version,
            runtime_version: &json.status.info.container_runtime_version,
        };
        Self {
            features: description.features(),
            pod_cidrs: pod_cidrs
                .iter()
                .filter_map(|cidr| Some(cidr.parse::<IpNet>().ok()?.trunc()))
                .collect(),
            internal_ips: addresses("InternalIP"),
            external_ips: addresses("ExternalIP"),
            images: NodeImages::of(&json.status.images),
            claim_support: ClaimSupport::of(&json.status.info.kubelet_version),
            ports_in_use,
            unschedulable: json.spec.unschedulable,
            taints: json.spec.taints,
            // The API fills allocatable from capacity; a node written before that has only one of them.
            allocatable: json
                .status
                .allocatable
                .or(json.status.capacity)
                .unwrap_or_default(),
            ready_reason: ready.as_ref().map_or_default(|ready| ready.reason.clone()),
            ready: ready.map(|ready| ready.status),
        }
    }
}
