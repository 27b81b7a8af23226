//! The node's pressure conditions, and which new pods a node under pressure refuses.

use std::collections::BTreeSet;

use types::conditions::{Condition, status_of};
use types::pod::{Pod, QosClass};

const MEMORY_PRESSURE_TAINT: &str = "node.kubernetes.io/memory-pressure";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    Memory,
    Disk,
    Pid,
}

pub type Pressures = BTreeSet<Pressure>;

impl Pressure {
    pub const ALL: [Pressure; 3] = [Self::Memory, Self::Disk, Self::Pid];

    pub fn condition_type(self) -> &'static str {
        match self {
            Self::Memory => "MemoryPressure",
            Self::Disk => "DiskPressure",
            Self::Pid => "PIDPressure",
        }
    }

    /// The end of the condition's and the Event's reason, and of the condition's message.
    fn texts(self, holds: bool) -> (&'static str, &'static str) {
        match (self, holds) {
            (Self::Memory, true) => ("InsufficientMemory", "insufficient memory available"),
            (Self::Memory, false) => ("SufficientMemory", "sufficient memory available"),
            (Self::Disk, true) => ("DiskPressure", "disk pressure"),
            (Self::Disk, false) => ("NoDiskPressure", "no disk pressure"),
            (Self::Pid, true) => ("InsufficientPID", "insufficient PID available"),
            (Self::Pid, false) => ("SufficientPID", "sufficient PID available"),
        }
    }

    pub fn condition(self, holds: bool) -> Condition {
        let (reason, message) = self.texts(holds);
        Condition::new(
            self.condition_type(),
            status_of(holds),
            &format!("KubeletHas{reason}"),
            format!("kubelet has {message}"),
        )
    }

    /// The reason of the Event that records a change of the condition.
    pub fn event_reason(self, holds: bool) -> String {
        format!("NodeHas{}", self.texts(holds).0)
    }
}

/// Why the node refuses a pod that is not critical. Under memory pressure alone it refuses only BestEffort pods that do not tolerate it.
pub fn refusal(pressures: &Pressures, pod: &Pod) -> Option<String> {
    let mut tolerations = pod.spec.tolerations.iter();
    let bears_memory_pressure = pod.spec.qos_class() != QosClass::BestEffort
        || tolerations.any(|one| one.tolerates(MEMORY_PRESSURE_TAINT, "", "NoSchedule"));
    let bears = |pressure: &Pressure| *pressure == Pressure::Memory && bears_memory_pressure;
    if pressures.iter().all(bears) {
        return None;
    }
    let names = Vec::from_iter(pressures.iter().map(|one| one.condition_type()));
    Some(format!("The node had condition: [{}]. ", names.join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn memory_pressure_refuses_best_effort_pods_and_other_pressure_all() {
        let best_effort = json!({"containers": [{}]});
        let tolerant = json!({"containers": [{}], "tolerations": [{"key": MEMORY_PRESSURE_TAINT, "operator": "Exists"}]});
        let burstable = json!({"containers": [{"resources": {"requests": {"cpu": "1m"}}}]});
        let (memory, disk, pid) = (Pressure::Memory, Pressure::Disk, Pressure::Pid);
        for (pressures, spec, named) in [
            (vec![], &best_effort, None),
            (vec![memory], &best_effort, Some("MemoryPressure")),
            (vec![memory], &tolerant, None),
            (vec![memory], &burstable, None),
            (vec![disk], &burstable, Some("DiskPressure")),
            (
                vec![pid, memory],
                &tolerant,
                Some("MemoryPressure PIDPressure"),
            ),
        ] {
            let pod = Pod::parse(&json!({"spec": spec})).unwrap();
            let expected = named.map(|named| format!("The node had condition: [{named}]. "));
            assert_eq!(
                refusal(&pressures.into_iter().collect(), &pod),
                expected,
                "{spec}"
            );
        }
    }
}
