//! Divides the node's CPU, memory and storage among its pods: cgroups, the resources in CRI requests, and node pressure.

use std::collections::HashMap;

use k8s_cri::v1 as cri;
use types::pod::{Container, Pod, ResourceRequirements};
use types::quantity::Quantity;

pub const CPU_PERIOD_US: i64 = 100_000;

/// Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct NodeResources {
    /// `/reckon-1a2b3c4d`.
    pub cgroup_root: String,
    pub memory_bytes: i64,
    pub cgroup_v2: bool,
}

impl NodeResources {
    /// The parent of the cgroups of the pod's sandbox and containers.
    pub fn cgroup_parent(&self, pod: &Pod) -> String {
        format!("{}/pod{}", self.cgroup_root, pod.metadata.uid)
    }

    /// For creating or resizing a container: a request is a share, a limit a quota of each 100 ms.
    pub fn for_container(&self, pod: &Pod, spec: &Container) -> cri::LinuxContainerResources {
        let asked = &spec.resources;
        let cpu_request = asked.request("cpu").map_or(0, Quantity::milli_value);
        let memory_request = asked.request("memory").map_or(0, Quantity::value);
        let quota = cpu_quota_us(asked).unwrap_or(0);
        cri::LinuxContainerResources {
            cpu_period: if quota > 0 { CPU_PERIOD_US } else { 0 },
            cpu_quota: quota,
            cpu_shares: (cpu_request * 1024 / 1000).clamp(2, 262_144),
            memory_limit_in_bytes: asked.limits.get("memory").map_or(0, Quantity::value),
            oom_score_adj: oom_score_adj(pod, memory_request, self.memory_bytes),
            // The OOM killer ends all processes of a container, so that none is left half working.
            unified: if self.cgroup_v2 {
                HashMap::from([("memory.oom.group".to_owned(), "1".to_owned())])
            } else {
                HashMap::new()
            },
            ..Default::default()
        }
    }
}

/// The CPU limit as microseconds of each period, no less than the kernel's minimum.
pub fn cpu_quota_us(resources: &ResourceRequirements) -> Option<i64> {
    let milli = resources
        .limits
        .get("cpu")
        .map(Quantity::milli_value)
        .filter(|milli| *milli > 0)?;
    Some(milli.saturating_mul(CPU_PERIOD_US / 1000).max(1_000))
}

/// Guaranteed −997, BestEffort 1000, else by its request's part of the memory.
fn oom_score_adj(pod: &Pod, memory_request: i64, memory_bytes: i64) -> i64 {
    match pod.status.qos_class.as_str() {
        _ if pod.spec.priority_class_name == "system-node-critical" => -997,
        "Guaranteed" => -997,
        "BestEffort" => 1000,
        _ if memory_bytes <= 0 => 999,
        _ => (1000 - 1000 * i128::from(memory_request) / i128::from(memory_bytes)).clamp(3, 999)
            as i64,
    }
}
