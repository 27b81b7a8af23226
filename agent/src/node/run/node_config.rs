//! The agent's settings that tie it to its machine: the container runtime, static pods and shutdown.

use std::path::PathBuf;

use crate::node::shutdown::Period;
use crate::pods::static_pods::StaticPodsConfig;

#[derive(Clone, Default)]
pub struct NodeConfig {
    /// The socket of a CRI runtime that is already running. `None`: the agent runs a containerd of its own.
    pub runtime_endpoint: Option<PathBuf>,
    pub static_pods: Option<StaticPodsConfig>,
    /// Empty: the agent does not delay a shutdown of the machine.
    pub shutdown_periods: Vec<Period>,
}
