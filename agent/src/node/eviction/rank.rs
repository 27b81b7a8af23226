//! Chooses the pod to evict, and words its status message. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use types::pod::{Pod, ResourceRequirements};
use types::quantity::Quantity;

use super::monitor::Breach;
use crate::resources::thresholds::Signal;

/// A pod with its use of the resource that is short.
pub(super) struct Candidate {
    pub pod: Arc<Pod>,
    /// `None` if nothing of it has started.
    pub used: Option<u64>,
    /// By container name, for the message.
    pub containers: BTreeMap<String, u64>,
}

/// Pods that have not started go first, then those above their request. Within each group the lowest priority goes first, and then
/// the highest use above the request. PIDs and inodes cannot be requested.
pub(super) fn first(candidates: &[Candidate], signal: Signal) -> Option<&Candidate> {
    candidates.iter().min_by_key(|candidate| {
        let request = candidate.pod.spec.requests().get(signal.resource());
        let excess = i128::from(candidate.used.unwrap_or(0)) - i128::from(request);
        let within_request = signal != Signal::Pids && excess <= 0;
        let priority = candidate.pod.spec.priority;
        (
            candidate.used.is_some(),
            within_request,
            priority,
            Reverse(excess),
        )
    })
}

pub(super) fn message(victim: &Candidate, breach: &Breach) -> String {
    let (signal, pod) = (breach.signal, &victim.pod);
    let resource = signal.resource();
    let mut message = format!(
        "The node was low on resource: {resource}. Threshold quantity: {}, available: {}. ",
        signal.quantity(breach.threshold),
        signal.quantity(breach.available)
    );
    let request = |resources: &ResourceRequirements| resources.request(resource).cloned();
    let mut blame = |kind: &str, name: &str, used: u64, request: Quantity| {
        let used = signal.quantity(used);
        message.push_str(&format!(
            "{kind} {name} was using {used}, request is {request}, has larger consumption of {resource}. "
        ));
    };
    if let Some((request, used)) = request(&pod.spec.resources).zip(victim.used) {
        blame("Pod", &pod.metadata.name, used, request);
    }
    for (name, used) in &victim.containers {
        let request = pod
            .container(name)
            .and_then(|spec| request(&spec.resources));
        let request = request.unwrap_or_else(Quantity::zero);
        if signal.quantity(*used) > request {
            blame("Container", name, *used, request);
        }
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn candidate(name: &str, priority: i64, request: u64, used: Option<u64>) -> Candidate {
        let requests =
            json!({"memory": request.to_string(), "ephemeral-storage": request.to_string()});
        let spec = json!({"priority": priority, "containers": [{"name": "c", "resources": {"requests": requests}}]});
        Candidate {
            pod: Arc::new(Pod::parse(&json!({"metadata": {"name": name}, "spec": spec})).unwrap()),
            used,
            containers: BTreeMap::from_iter(used.map(|used| ("c".to_owned(), used))),
        }
    }

    #[test]
    fn pods_are_ranked_by_excess_and_priority() {
        let by_request = ["pending", "far-over", "over", "important", "within"];
        let by_count = ["pending", "within", "over", "far-over", "important"];
        for (signal, expected) in [
            (Signal::Memory, by_request),
            (Signal::NodeFs, by_request),
            (Signal::NodeFsInodes, by_count),
            (Signal::Pids, by_count),
        ] {
            let mut left = vec![
                candidate("within", -5, 900, Some(900)),
                candidate("important", 10, 0, Some(5000)),
                candidate("over", 0, 500, Some(510)),
                candidate("far-over", 0, 0, Some(100)),
                candidate("pending", 20, 0, None),
            ];
            let mut order = Vec::new();
            while let Some(name) = first(&left, signal).map(|one| one.pod.metadata.name.clone()) {
                left.retain(|one| one.pod.metadata.name != name);
                order.push(name);
            }
            assert_eq!(order, expected, "{signal}");
        }
    }

    #[test]
    fn the_message_names_the_containers_above_their_request() {
        let breach = Breach {
            signal: Signal::AllocatableMemory,
            hard: true,
            threshold: 100 << 20,
            available: 2048,
        };
        let start =
            "The node was low on resource: memory. Threshold quantity: 100Mi, available: 2Ki. ";
        assert_eq!(message(&candidate("p", 0, 10, Some(10)), &breach), start);
        assert_eq!(
            message(&candidate("p", 0, 10, Some(4096)), &breach),
            format!(
                "{start}Container c was using 4Ki, request is 10, has larger consumption of memory. "
            )
        );
    }
}
