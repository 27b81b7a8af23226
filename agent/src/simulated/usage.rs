//! The usage that a simulated node reports. Each container of a running pod uses what the pod's annotations say, or nothing.

use serde_json::Value;
use types::json::{items, text};
use types::quantity::Quantity;

use super::{SimulatedNode, names};
use crate::proto::{ContainerUsage, PodUsage, Usage};

const CPU: &str = "reckon.dev/simulated-cpu";
const MEMORY: &str = "reckon.dev/simulated-memory";

impl SimulatedNode {
    /// The node uses what its pods use.
    pub(super) fn usage(&self, window_ms: u32) -> Usage {
        let running = self
            .pods
            .values()
            .filter(|pod| pod.started.is_some() && !pod.gone);
        let pods = Vec::from_iter(running.filter_map(|pod| pod.usage.clone()));
        let total = |amount: fn(&ContainerUsage) -> u64| {
            let containers = pods.iter().flat_map(|pod| &pod.containers);
            containers.map(amount).fold(0, u64::saturating_add)
        };
        Usage {
            node_name: String::new(),
            time_ms: (self.wall_clock)().timestamp_millis(),
            window_ms,
            cpu_nanocores: total(|container| container.cpu_nanocores),
            memory_bytes: total(|container| container.memory_bytes),
            pods,
        }
    }
}

/// A stand-in leaves out pods without the annotations, or a fork's autoscalers would find every workload idle.
pub(super) fn of_pod(pod: &Value, is_stand_in: bool) -> Option<PodUsage> {
    let [cpu, memory] =
        [CPU, MEMORY].map(|name| Quantity::from_json(&pod["metadata"]["annotations"][name]));
    if is_stand_in && cpu.is_none() && memory.is_none() {
        return None;
    }
    let millicores = cpu.map_or(0, |cpu| cpu.milli_value().max(0).unsigned_abs());
    let memory_bytes = memory.map_or(0, |memory| memory.value().max(0).unsigned_abs());
    let sidecars = items(&pod["spec"]["initContainers"]).iter();
    let sidecars = sidecars.filter(|container| container["restartPolicy"] == "Always");
    let containers = items(&pod["spec"]["containers"]).iter().chain(sidecars);
    let usage = |container: &Value| ContainerUsage {
        name: text(&container["name"]).to_owned(),
        cpu_nanocores: millicores.saturating_mul(1_000_000),
        memory_bytes,
    };
    let (namespace, name) = names(pod);
    Some(PodUsage {
        namespace,
        name,
        uid: text(&pod["metadata"]["uid"]).to_owned(),
        containers: containers.map(usage).collect(),
    })
}
