//! A node as one round sees it: its capacity, and what the pods on it request, including those that the round has bound.

use crate::world::{CachedObject, Node, NodeUse, Pod, TypedView, World, resource, weight_of};
use eventstore::Text;
use std::sync::Arc;

/// The resources that every pod is checked against, in the order of `NodeInfo::allocatable` and `NodeInfo::requested`.
pub const BASIC_RESOURCES: [&str; 3] = ["cpu", "memory", "pods"];

#[derive(Debug)]
pub struct NodeInfo {
    pub name: Text,
    pub revision: u64,
    pub cached: Arc<CachedObject>,
    /// Copies of the amounts of [`BASIC_RESOURCES`], which save a map lookup for each pod and node.
    pub allocatable: [i64; 3],
    pub requested: [i64; 3],
    pub used: NodeUse,
    /// A hash of the name, for `tie_break`.
    seed: u64,
}

impl NodeInfo {
    /// The nodes that are not terminating, in the order of their names.
    pub(super) fn all(world: &World) -> Vec<Self> {
        let nodes = world
            .list(resource::NODES, None)
            .filter_map(|cached| match &cached.view {
                TypedView::Node(node) if !cached.object.is_terminating() => {
                    Some(Self::new(world, cached, node))
                }
                _ => None,
            });
        nodes.collect()
    }

    fn new(world: &World, cached: &Arc<CachedObject>, node: &Node) -> Self {
        let name = cached.object.key.name.clone();
        let used = world.node_use(&name).cloned().unwrap_or_default();
        Self {
            allocatable: BASIC_RESOURCES.map(|resource| node.allocatable.get(resource)),
            requested: BASIC_RESOURCES.map(|resource| used.requested.get(resource)),
            revision: cached.object.revision(),
            cached: cached.clone(),
            seed: seed(name.as_bytes()),
            used,
            name,
        }
    }

    pub fn node(&self) -> &Node {
        match &self.cached.view {
            TypedView::Node(node) => node,
            _ => unreachable!("a NodeInfo is made from a Node"),
        }
    }

    pub(super) fn add_pod(&mut self, cached: &CachedObject, pod: &Pod) {
        self.used.add(cached, pod);
        for (requested, name) in self.requested.iter_mut().zip(BASIC_RESOURCES) {
            *requested = requested.saturating_add(pod.requests.get(name));
        }
    }

    /// Orders nodes with equal scores: deterministically, but differently for each pod.
    pub(super) fn tie_break(&self, pod: &CachedObject) -> u64 {
        mix(self.seed
            ^ pod.object.stamps.uid.as_u64_pair().0.rotate_left(32)
            ^ pod.object.stamps.uid.as_u64_pair().1)
    }

    /// The reason that a bind records in the log, for `reckon why`. `fitting` of `nodes` passed the filters.
    pub(super) fn why(&self, pod: &Pod, fitting: usize, nodes: usize) -> String {
        let (cpu, memory) = weight_of(pod);
        let percent = |used: i64, allocatable: i64| {
            if allocatable > 0 {
                used.saturating_mul(100) / allocatable
            } else {
                0
            }
        };
        let cpu = percent(
            self.used.weighed_cpu.saturating_add(cpu),
            self.allocatable[0],
        );
        let memory = percent(
            self.used.weighed_memory.saturating_add(memory),
            self.allocatable[1],
        );
        format!(
            "{fitting} of {nodes} nodes fit; {} then has {cpu}% of its cpu and {memory}% of its memory asked for",
            self.name
        )
    }
}

/// FNV-1a: names to numbers, the same on every machine.
fn seed(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// The finalizer of SplitMix64: every bit of the result depends on every bit of the input.
fn mix(mut bits: u64) -> u64 {
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}
