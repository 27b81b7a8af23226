//! The fields of a pod's status that controllers read.

use serde::{Deserialize, Serialize};

use crate::Text;

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PodStatus {
    pub resource_claim_statuses: Vec<super::PodResourceClaim>,
    pub extended_resource_claim_status: Option<Box<ExtendedClaimStatus>>,
    pub phase: PodPhase,
    pub qos_class: Text,
    pub nominated_node_name: Text,
    pub conditions: Vec<PodCondition>,
    #[serde(rename = "podIP")]
    pub pod_ip: Option<Text>,
    #[serde(rename = "podIPs")]
    pub pod_ips: Vec<PodIp>,
    pub container_statuses: Vec<ContainerStatus>,
}

impl PodStatus {
    pub fn condition(&self, name: &str) -> Option<&PodCondition> {
        self.conditions
            .iter()
            .find(|condition| condition.name == name)
    }

    /// Whether the pod gets this extended resource through a ResourceClaim, and not from the node.
    pub fn is_served_by_claim(&self, resource: &str) -> bool {
        let claim = self.extended_resource_claim_status.iter();
        let mut mappings = claim.flat_map(|it| &it.request_mappings);
        mappings.any(|it| it.resource_name == resource)
    }
}

/// The ResourceClaim that the scheduler has made for a pod's extended resources (KEP-5004).
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ExtendedClaimStatus {
    pub resource_claim_name: Text,
    pub request_mappings: Vec<RequestMapping>,
}

impl ExtendedClaimStatus {
    /// On the claim, with the value `true`.
    pub const ANNOTATION: &str = "resource.kubernetes.io/extended-resource-claim";
}

/// A container gets the devices of this request for one of its extended resources.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RequestMapping {
    pub container_name: Text,
    pub resource_name: Text,
    pub request_name: Text,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum PodPhase {
    #[default]
    Pending,
    Running,
    Succeeded,
    Failed,
    /// Also any other string, because the API does not validate the phase.
    #[serde(other)]
    Unknown,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PodCondition {
    #[serde(rename = "type")]
    pub name: Text,
    pub status: Text,
    pub reason: Text,
    pub message: String,
    /// RFC 3339.
    pub last_transition_time: Option<Text>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct PodIp {
    pub ip: Text,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ContainerStatus {
    pub restart_count: i64,
}
