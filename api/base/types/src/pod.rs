//! The one typed view of a v1 Pod, read by the agent, the controllers and the server. Unknown fields are ignored.
//!
//! It is never written back, because that would drop those fields. Read it with [`Pod::parse`] or [`Pod::decode`], which
//! treat null as unset.

mod container;
mod features;
mod fields;
pub mod references;
mod reported;
mod resources;
mod scheduling;
mod security;
mod status;
pub mod storage;
#[cfg(test)]
mod tests;
mod volume;

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use crate::Text;
use crate::json::{drop_nulls, object_at};
use crate::resources::ResourceList;
use crate::toleration::Toleration;

pub use container::*;
pub use features::{Feature, FeatureSet, NodeDescription};
pub use fields::Fields;
pub use reported::{FOREIGN_STATUS_FIELDS, merged_status};
pub use resources::*;
pub use scheduling::*;
pub use security::*;
pub use status::*;
pub use volume::*;

/// Marks the API's copy of a static pod. Its value is the static pod's uid.
pub const MIRROR_ANNOTATION: &str = "kubernetes.io/config.mirror";

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Pod {
    pub metadata: Meta,
    pub spec: PodSpec,
    pub status: PodStatus,
    /// The whole status, from which the agent carries over the fields of other writers. Only [`Pod::parse`] fills it.
    #[serde(skip)]
    pub raw_status: Value,
    /// The objects that the agent is sent with the pod. Only [`Pod::parse`] fills it.
    #[serde(skip)]
    pub references: Vec<references::Reference>,
}

impl Pod {
    /// Reads every field, for the agent. Malformed placement constraints are left out, because they cannot matter to a
    /// pod that is on its node.
    pub fn parse(object: &Value) -> Result<Pod, serde_json::Error> {
        let mut object = object.clone();
        drop_nulls(&mut object);
        let mut pod = Pod::deserialize(&object).or_else(|_| {
            if let Some(spec) = object_at(&mut object, "spec") {
                spec.shift_remove("affinity");
                spec.shift_remove("topologySpreadConstraints");
            }
            Pod::deserialize(&object)
        })?;
        pod.references = references::sent_to_agent(&object, &pod.metadata.name);
        pod.raw_status = object.get_mut("status").map_or_default(Value::take);
        Ok(pod)
    }

    /// Reads only `fields` from stored JSON. The others keep their defaults, cost no allocation, and cannot cause an error.
    pub fn decode(json: &[u8], fields: Fields) -> Result<Pod, serde_json::Error> {
        fields.decode(json)
    }

    pub fn is_deleted(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }

    /// Seconds between SIGTERM and SIGKILL.
    pub fn grace_s(&self) -> u32 {
        let grace = self
            .metadata
            .deletion_grace_period_seconds
            .or(self.spec.termination_grace_period_seconds)
            .unwrap_or(30);
        grace.clamp(0, i64::from(u32::MAX)) as u32
    }

    pub fn container(&self, name: &str) -> Option<&Container> {
        self.spec
            .all_containers()
            .find(|container| container.name == name)
    }

    /// `namespace/name`, for messages.
    pub fn path(&self) -> String {
        format!("{}/{}", self.metadata.namespace, self.metadata.name)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Meta {
    pub name: String,
    pub namespace: String,
    pub uid: String,
    pub generation: Option<i64>,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    pub deletion_timestamp: Option<String>,
    pub deletion_grace_period_seconds: Option<i64>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PodSpec {
    pub resource_claims: Vec<PodResourceClaim>,
    pub containers: Vec<Container>,
    pub init_containers: Vec<Container>,
    pub ephemeral_containers: Vec<Container>,
    pub volumes: Vec<Volume>,
    pub restart_policy: RestartPolicy,
    pub termination_grace_period_seconds: Option<i64>,
    pub active_deadline_seconds: Option<i64>,
    pub dns_policy: String,
    #[serde(rename = "dnsConfig")]
    pub dns_config: DnsConfig,
    pub host_network: bool,
    #[serde(rename = "hostPID")]
    pub host_pid: bool,
    #[serde(rename = "hostIPC")]
    pub host_ipc: bool,
    pub share_process_namespace: bool,
    pub hostname: String,
    pub subdomain: String,
    #[serde(rename = "setHostnameAsFQDN")]
    pub set_hostname_as_fqdn: bool,
    pub hostname_override: String,
    /// Whether the Services of the pod's namespace become environment variables. Unset means true.
    pub enable_service_links: Option<bool>,
    pub host_aliases: Vec<HostAlias>,
    pub security_context: PodSecurityContext,
    pub node_name: String,
    pub service_account_name: String,
    pub readiness_gates: Vec<ReadinessGate>,
    pub image_pull_secrets: Vec<ObjectRef>,
    pub host_users: Option<bool>,
    pub runtime_class_name: String,
    pub priority_class_name: String,
    /// For all containers together (KEP-2837).
    pub resources: ResourceRequirements,
    pub overhead: ResourceList,
    pub priority: i64,
    pub preemption_policy: Text,
    pub scheduler_name: Option<Text>,
    pub scheduling_gates: Vec<SchedulingGate>,
    pub node_selector: BTreeMap<Text, Text>,
    pub affinity: Affinity,
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,
    pub tolerations: Vec<Toleration>,
    pub os: Option<PodOs>,
}

impl PodSpec {
    /// The init, regular and ephemeral containers, in this order.
    pub fn all_containers(&self) -> impl Iterator<Item = &Container> {
        let regular = self.init_containers.iter().chain(&self.containers);
        regular.chain(&self.ephemeral_containers)
    }

    /// The emptyDir volumes in memory, with their names.
    pub fn memory_volumes(&self) -> impl Iterator<Item = (&str, &EmptyDir)> {
        let volumes = self.volumes.iter();
        volumes
            .filter_map(|volume| Some((volume.name.as_str(), volume.empty_dir.as_ref()?)))
            .filter(|(_, dir)| dir.is_in_memory())
    }

    /// Whether a volume in memory has another `sizeLimit` in `other`, a version of the same pod.
    pub fn differs_in_volume_sizes(&self, other: &PodSpec) -> bool {
        self.memory_volumes().any(|(name, own)| {
            let mut others = other.memory_volumes();
            others.any(|(other, dir)| other == name && dir.size_limit != own.size_limit)
        })
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
pub enum RestartPolicy {
    #[default]
    Always,
    OnFailure,
    Never,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ReadinessGate {
    pub condition_type: String,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct DnsConfig {
    pub nameservers: Vec<String>,
    pub searches: Vec<String>,
    pub options: Vec<DnsOption>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct DnsOption {
    pub name: String,
    pub value: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct HostAlias {
    pub ip: String,
    pub hostnames: Vec<String>,
}
