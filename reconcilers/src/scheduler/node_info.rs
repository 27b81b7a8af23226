//! A node as one round sees it: its capacity, and what the pods on it request, including those that the round has placed.

use crate::world::{CachedObject, Node, NodeUse, Pod, TypedView, World, name_hash, weight_of};
use eventstore::Text;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct NodeInfo {
    pub name: Text,
    pub cached: Arc<CachedObject>,
    pub used: Arc<NodeUse>,
    /// The position in `Cluster::nodes`.
    pub(super) index: usize,
    /// Starts at 1, and grows whenever the node's pods change.
    pub(super) version: u32,
    /// The pods that the round has placed here.
    pub(super) placed: Vec<Arc<CachedObject>>,
    /// The unbound pods that name it in `status.nominatedNodeName`.
    pub(super) nominated: Vec<Arc<CachedObject>>,
    assumed: Vec<(Arc<CachedObject>, i64)>,
    /// A hash of the name.
    pub(super) seed: u64,
}

impl NodeInfo {
    pub(super) fn new(cached: &Arc<CachedObject>, used: Arc<NodeUse>) -> Self {
        let name = cached.object.key.name.clone();
        Self {
            seed: mix(name_hash(&[&name])),
            cached: cached.clone(),
            index: 0,
            version: 1,
            placed: Vec::new(),
            nominated: Vec::new(),
            assumed: Vec::new(),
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

    /// The unfinished pods on the node: bound, placed by this round, or assumed to be there.
    pub fn pods<'a>(&'a self, world: &'a World) -> impl Iterator<Item = &'a Arc<CachedObject>> {
        let bound = world.pods_on(&self.name).filter(|(_, pod)| !pod.finished());
        let added = self.assumed.iter().filter(|(_, sign)| *sign > 0);
        bound
            .map(|(cached, _)| cached)
            .filter(|cached| self.assumed.iter().all(|(other, _)| !same(cached, other)))
            .chain(&self.placed)
            .chain(added.map(|(cached, _)| cached))
    }

    /// How a hypothetical node differs from the real one: pods that are added (1) and removed (-1). `used` and `pods` include these
    /// changes. A plugin that counted pods in `pre_filter` must correct its counts by them.
    pub fn assumed(&self) -> &[(Arc<CachedObject>, i64)] {
        &self.assumed
    }

    /// Makes the node hypothetical. Assuming the opposite takes it back.
    pub(super) fn assume(&mut self, cached: &Arc<CachedObject>, sign: i64) {
        self.count(cached, sign);
        let mut assumed = self.assumed.iter();
        match assumed.rposition(|(other, _)| same(cached, other)) {
            Some(position) => drop(self.assumed.swap_remove(position)),
            None => self.assumed.push((cached.clone(), sign)),
        }
    }

    pub(super) fn count(&mut self, cached: &CachedObject, sign: i64) {
        match (cached.pod(), Arc::make_mut(&mut self.used)) {
            (Some(pod), used) if sign > 0 => used.add(pod),
            (Some(pod), used) => used.subtract(pod),
            (None, _) => {}
        }
    }

    /// Orders nodes with equal scores: deterministically, but differently for each pod.
    pub(super) fn tie_break(&self, pod_seed: u64) -> u64 {
        mix(self.seed ^ pod_seed)
    }

    /// The node's load with the pod, for the reason that a bind records in the log.
    pub(super) fn load_with(&self, pod: &Pod) -> String {
        let (cpu, memory) = weight_of(pod);
        let percent = |used: i64, resource: &str| match self.node().allocatable.get(resource) {
            ..=0 => 0,
            allocatable => used.saturating_mul(100) / allocatable,
        };
        let cpu = percent(self.used.weighed_cpu.saturating_add(cpu), "cpu");
        let memory = percent(self.used.weighed_memory.saturating_add(memory), "memory");
        format!(
            "{} then has {cpu}% of its cpu and {memory}% of its memory asked for",
            self.name
        )
    }
}

pub(super) fn same(a: &CachedObject, b: &CachedObject) -> bool {
    a.object.uid() == b.object.uid()
}

/// A hash of the pod's uid.
pub(super) fn pod_seed(pod: &CachedObject) -> u64 {
    let (high, low) = pod.object.uid().as_u64_pair();
    mix(high.rotate_left(32) ^ low)
}

/// The finalizer of SplitMix64: every bit of the result depends on every bit of the input.
fn mix(mut bits: u64) -> u64 {
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}
