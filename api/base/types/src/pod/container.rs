//! A container's spec: image, environment, ports, resources, probes and hooks.

use serde::Deserialize;

use super::{ResourceRequirements, RestartPolicy, SecurityContext, VolumeDevice, VolumeMount};
use crate::quantity::Quantity;

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Container {
    pub name: String,
    pub image: String,
    pub command: Vec<String>,
    pub args: Vec<String>,
    pub working_dir: String,
    pub env: Vec<EnvVar>,
    pub env_from: Vec<EnvFrom>,
    pub ports: Vec<ContainerPort>,
    pub resources: ResourceRequirements,
    pub volume_mounts: Vec<VolumeMount>,
    pub volume_devices: Vec<VolumeDevice>,
    pub liveness_probe: Option<Probe>,
    pub readiness_probe: Option<Probe>,
    pub startup_probe: Option<Probe>,
    pub lifecycle: Lifecycle,
    pub termination_message_path: Option<String>,
    pub termination_message_policy: String,
    pub image_pull_policy: Option<String>,
    pub security_context: SecurityContext,
    /// Overrides the pod's. `Always` makes an init container a sidecar (KEP-753).
    pub restart_policy: Option<String>,
    pub restart_policy_rules: Vec<RestartRule>,
    pub resize_policy: Vec<ResizePolicy>,
    /// Only of ephemeral containers: the container whose PID namespace it joins.
    pub target_container_name: String,
    pub tty: bool,
    pub stdin: bool,
    pub stdin_once: bool,
}

impl Container {
    /// The policy that overrides the pod's, if any.
    pub fn own_restart_policy(&self) -> Option<RestartPolicy> {
        match self.restart_policy.as_deref()? {
            "Always" => Some(RestartPolicy::Always),
            "OnFailure" => Some(RestartPolicy::OnFailure),
            "Never" => Some(RestartPolicy::Never),
            _ => None,
        }
    }

    /// An init container that goes on running beside the others (KEP-753).
    pub fn is_sidecar(&self) -> bool {
        self.own_restart_policy() == Some(RestartPolicy::Always)
    }

    pub fn probes(&self) -> impl Iterator<Item = &Probe> {
        [
            &self.startup_probe,
            &self.liveness_probe,
            &self.readiness_probe,
        ]
        .into_iter()
        .flatten()
    }

    /// The action of the first restart rule that matches the exit code (KEP-5307).
    pub fn restart_action(&self, exit_code: i32) -> Option<&str> {
        let mut rules = self.restart_policy_rules.iter();
        let rule = rules.find(|rule| {
            let listed = rule.exit_codes.values.contains(&exit_code);
            match rule.exit_codes.operator.as_str() {
                "In" => listed,
                "NotIn" => !listed,
                _ => false,
            }
        });
        rule.map(|rule| rule.action.as_str())
    }

    /// `IfNotPresent`, unless the tag is `latest` or missing.
    pub fn pull_policy(&self) -> &str {
        match self.image_pull_policy.as_deref() {
            Some(policy) if !policy.is_empty() => policy,
            _ if self.image.contains('@') => "IfNotPresent",
            _ => match self
                .image
                .rsplit('/')
                .next()
                .unwrap_or_default()
                .split_once(':')
            {
                None | Some((_, "latest")) => "Always",
                Some(_) => "IfNotPresent",
            },
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RestartRule {
    /// `Restart` or `RestartAllContainers`.
    pub action: String,
    pub exit_codes: ExitCodes,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct ExitCodes {
    /// `In` or `NotIn`.
    pub operator: String,
    pub values: Vec<i32>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ResizePolicy {
    pub resource_name: String,
    /// `NotRequired` or `RestartContainer`.
    pub restart_policy: String,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EnvVar {
    pub name: String,
    pub value: String,
    pub value_from: Option<EnvSource>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EnvSource {
    pub field_ref: Option<FieldRef>,
    pub resource_field_ref: Option<ResourceFieldRef>,
    pub config_map_key_ref: Option<KeyRef>,
    pub secret_key_ref: Option<KeyRef>,
    pub file_key_ref: Option<FileKeyRef>,
}

/// A variable in a file of an emptyDir volume (KEP-3721).
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct FileKeyRef {
    pub volume_name: String,
    pub path: String,
    pub key: String,
    pub optional: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct FieldRef {
    pub field_path: String,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ResourceFieldRef {
    pub container_name: String,
    pub resource: String,
    pub divisor: Option<Quantity>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct KeyRef {
    pub name: String,
    pub key: String,
    pub optional: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EnvFrom {
    pub prefix: String,
    pub config_map_ref: Option<ObjectRef>,
    pub secret_ref: Option<ObjectRef>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct ObjectRef {
    pub name: String,
    pub optional: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ContainerPort {
    pub name: String,
    pub container_port: i32,
    pub host_port: i32,
    #[serde(rename = "hostIP")]
    pub host_ip: String,
    pub protocol: String,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Probe {
    pub http_get: Option<HttpGet>,
    pub tcp_socket: Option<TcpSocket>,
    pub grpc: Option<Grpc>,
    pub exec: Option<Exec>,
    pub initial_delay_seconds: Option<u32>,
    pub timeout_seconds: Option<u32>,
    pub period_seconds: Option<u32>,
    pub success_threshold: Option<u32>,
    pub failure_threshold: Option<u32>,
    pub termination_grace_period_seconds: Option<i64>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Lifecycle {
    pub post_start: Option<Hook>,
    pub pre_stop: Option<Hook>,
    /// Such as `SIGUSR1`. Empty for the image's signal (KEP-4960).
    pub stop_signal: String,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Hook {
    pub exec: Option<Exec>,
    pub http_get: Option<HttpGet>,
    pub sleep: Option<Sleep>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Grpc {
    pub port: i32,
    pub service: String,
    /// `TLS`, `Plaintext` or empty.
    pub mode: String,
}

impl Grpc {
    pub fn uses_tls(&self) -> bool {
        self.mode == "TLS"
    }
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Sleep {
    pub seconds: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Exec {
    pub command: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct HttpGet {
    pub path: String,
    pub port: Port,
    pub host: String,
    pub scheme: String,
    pub http_headers: Vec<HttpHeader>,
    /// `HTTP1`, `HTTP2` or empty.
    pub protocol: String,
}

impl HttpGet {
    /// HTTP/2 without TLS, with prior knowledge. As in Kubernetes, this applies to probes and not to hooks.
    pub fn uses_h2c(&self) -> bool {
        self.protocol == "HTTP2"
    }
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct HttpHeader {
    pub name: String,
    pub value: String,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct TcpSocket {
    pub port: Port,
    pub host: String,
}

/// A number, or the name of one of the container's ports.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(untagged)]
pub enum Port {
    Number(u16),
    Name(String),
}

impl Default for Port {
    fn default() -> Self {
        Port::Number(0)
    }
}

impl Port {
    pub fn resolve(&self, container: &Container) -> Option<u16> {
        match self {
            Port::Number(number) => Some(*number),
            Port::Name(name) => container
                .ports
                .iter()
                .find(|port| port.name == *name)
                .and_then(|port| u16::try_from(port.container_port).ok())
                .or_else(|| name.parse().ok()),
        }
    }
}
