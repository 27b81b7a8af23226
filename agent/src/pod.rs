//! The part of a v1 Pod that an agent reads, typed. Whatever else the object holds is not looked at, and nothing is ever written
//! back from here: a status is computed afresh in `status`.
//!
//! The API has validated and defaulted the pod; what is missing all the same gets Kubernetes' default here, so that a pod from an old
//! version of the API still runs.

mod container;
mod security;
mod volume;

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

pub use container::*;
pub use security::*;
pub use volume::*;

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Pod {
    pub metadata: Meta,
    pub spec: PodSpec,
    /// As others left it: conditions that are not ours are carried over from here.
    pub status: Value,
}

impl Pod {
    /// Reads a pod object. Explicit nulls count as absent, as in Kubernetes.
    pub fn parse(object: &Value) -> Result<Pod, serde_json::Error> {
        let mut object = object.clone();
        drop_nulls(&mut object);
        serde_json::from_value(object)
    }

    pub fn is_deleted(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }

    /// Seconds its processes have between SIGTERM and SIGKILL.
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
            .containers
            .iter()
            .chain(&self.spec.init_containers)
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
    pub containers: Vec<Container>,
    pub init_containers: Vec<Container>,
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
    pub resources: Resources,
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

fn drop_nulls(value: &mut Value) {
    match value {
        Value::Object(map) => {
            map.retain(|_, field| !field.is_null());
            map.values_mut().for_each(drop_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(drop_nulls),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn nulls_and_unknown_fields_are_nothing() {
        let pod = Pod::parse(&json!({
            "metadata": {"name": "p", "creationTimestamp": null, "labels": null},
            "spec": {"containers": [{"name": "c", "resources": null, "hatch": 1}], "restartPolicy": "Never"},
            "status": {},
        }))
        .unwrap();
        assert_eq!(pod.spec.restart_policy, RestartPolicy::Never);
        assert_eq!(pod.spec.containers[0].name, "c");
    }

    #[test]
    fn pull_policy_follows_the_tag() {
        for (image, set, expected) in [
            ("busybox", None, "Always"),
            ("busybox:latest", None, "Always"),
            ("busybox:1.36", None, "IfNotPresent"),
            ("registry:5000/busybox", None, "Always"),
            ("registry:5000/busybox:1", None, "IfNotPresent"),
            ("busybox@sha256:00", None, "IfNotPresent"),
            ("busybox", Some("Never"), "Never"),
        ] {
            let container = Container {
                image: image.into(),
                image_pull_policy: set.map(str::to_owned),
                ..Default::default()
            };
            assert_eq!(container.pull_policy(), expected, "{image}");
        }
    }
}
