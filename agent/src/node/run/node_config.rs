//! The agent's settings that tie it to its machine: the container runtime, static pods, shutdown and the kubelet's port.

use std::path::PathBuf;
use std::sync::Arc;

use crate::node::monitoring::listener::{Port, SharedCertificates};
use crate::node::shutdown::Period;
use crate::pods::static_pods::StaticPodsConfig;
use crate::runtime::images::providers::Providers;

#[derive(Clone, Default)]
pub struct NodeConfig {
    /// The socket of a CRI runtime that is already running. `None`: the agent runs a containerd of its own.
    pub runtime_endpoint: Option<PathBuf>,
    pub static_pods: Option<StaticPodsConfig>,
    /// Empty: the agent does not delay a shutdown of the machine.
    pub shutdown_periods: Vec<Period>,
    /// Drop-ins for the agent's own containerd. `None`: `containerd.d` in the data directory.
    pub containerd_config_dir: Option<PathBuf>,
    pub credential_providers: Arc<Providers>,
    pub sets_kernel_defaults: bool,
    /// The `spec.taints` of a new Node.
    pub taints: Vec<serde_json::Value>,
    pub external_ips: Vec<std::net::IpAddr>,
    pub port: Port,
    pub certificates: SharedCertificates,
}
