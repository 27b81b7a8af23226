//! NodeResourcesFit: the requests of a node's pods must not exceed its allocatable resources, of which the number of pods is one.
//! Scores with the LeastAllocated strategy: the share of cpu and memory that stays free with the pod on the node.

use crate::scheduler::node_info::{BASIC_RESOURCES, NodeInfo};
use crate::scheduler::plugin::{Cycle, MAX_SCORE, Plugin, PreFilter, Unfit};
use crate::world::{Pod, weight_of};
use eventstore::Text;
use std::borrow::Cow;

/// The fields describe the pod that is being scheduled.
#[derive(Clone, Debug, Default)]
pub struct NodeResourcesFit {
    basic_requests: [i64; 3],
    requests_others: bool,
    /// The cpu and memory that the pod counts for in scoring.
    scored: (i64, i64),
}

impl Plugin for NodeResourcesFit {
    fn name(&self) -> &'static str {
        "NodeResourcesFit"
    }

    fn pre_filter(&mut self, cycle: &Cycle<'_>) -> PreFilter {
        let requests = &cycle.pod.requests;
        *self = Self {
            basic_requests: BASIC_RESOURCES.map(|name| requests.get(name)),
            requests_others: requests
                .0
                .keys()
                .any(|name| !BASIC_RESOURCES.contains(&&**name)),
            scored: weight_of(cycle.pod),
        };
        PreFilter::Run
    }

    fn filter(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> Result<(), Unfit> {
        let basic_fit = self
            .basic_requests
            .iter()
            .enumerate()
            .all(|(index, request)| {
                *request == 0
                    || node.requested[index].saturating_add(*request) <= node.allocatable[index]
            });
        if basic_fit && (!self.requests_others || insufficient(node, cycle.pod).next().is_none()) {
            return Ok(());
        }
        Err(Unfit(insufficient(node, cycle.pod).map(reason).collect()))
    }

    fn score(&self, _: &Cycle<'_>, node: &NodeInfo) -> i64 {
        let cpu = node.used.weighed_cpu.saturating_add(self.scored.0);
        let memory = node.used.weighed_memory.saturating_add(self.scored.1);
        (free_share(cpu, node.allocatable[0]) + free_share(memory, node.allocatable[1])) / 2
    }
}

/// The resources of which the node has less left than the pod requests.
fn insufficient<'a>(node: &'a NodeInfo, pod: &'a Pod) -> impl Iterator<Item = &'a Text> {
    let allocatable = &node.node().allocatable;
    let exceeding = pod.requests.0.iter().filter(move |(name, amount)| {
        node.used.requested.get(name).saturating_add(**amount) > allocatable.get(name)
    });
    exceeding.map(|(name, _)| name)
}

fn reason(resource: &Text) -> Cow<'static, str> {
    if resource == "pods" {
        "Too many pods".into()
    } else {
        format!("Insufficient {resource}").into()
    }
}

fn free_share(used: i64, allocatable: i64) -> i64 {
    if allocatable <= 0 {
        return 0;
    }
    let free = allocatable.saturating_sub(used).clamp(0, allocatable);
    free.saturating_mul(MAX_SCORE) / allocatable
}
