//! The NetworkPolicies, pods and namespaces that the server has sent to this node. A clone is cheap.

use std::sync::Arc;

use imbl::OrdMap;
use serde::Deserialize;
use types::network_policy::{self, Labels, NetworkPolicy, PolicyPod};

use crate::cluster::{ObjectName, store};

pub const PODS: &str = "pods";
pub const NAMESPACES: &str = "namespaces";

#[derive(Debug, Clone, Default)]
pub struct PolicyObjects {
    pub(super) policies: OrdMap<ObjectName, Arc<NetworkPolicy>>,
    pub(super) pods: OrdMap<ObjectName, Arc<PolicyPod>>,
    pub(super) namespaces: OrdMap<String, Arc<Namespace>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Namespace {
    labels: Labels,
}

impl PolicyObjects {
    pub fn holds(resource: &str) -> bool {
        matches!(resource, network_policy::RESOURCE | PODS | NAMESPACES)
    }

    /// As [`crate::cluster::Cluster::set`].
    pub fn set(
        &mut self,
        resource: &str,
        name: ObjectName,
        json: Option<&[u8]>,
    ) -> Result<(), serde_json::Error> {
        match resource {
            network_policy::RESOURCE => store(&mut self.policies, name, json.map(policy)),
            PODS => store(&mut self.pods, name, json.map(serde_json::from_slice)),
            NAMESPACES => store(
                &mut self.namespaces,
                name.name,
                json.map(serde_json::from_slice),
            ),
            _ => Ok(()),
        }
    }

    pub(super) fn namespace_labels(&self, name: &str) -> Option<&Labels> {
        self.namespaces.get(name).map(|namespace| &namespace.labels)
    }
}

fn policy(json: &[u8]) -> serde_json::Result<NetworkPolicy> {
    let object: serde_json::Value = serde_json::from_slice(json)?;
    Ok(NetworkPolicy::read(&object))
}
