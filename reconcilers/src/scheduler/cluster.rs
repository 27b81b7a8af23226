//! The nodes and the placed pods as one round sees them: the world, plus the round's own placements and nominations.

use super::indexes;
use super::node_info::{NodeInfo, same};
use crate::devices::binding;
use crate::world::{CachedObject, NodeUse, Placements, TermKind, World};
use eventstore::Text;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

pub struct Cluster {
    nodes: Vec<NodeInfo>,
    /// (name, index), sorted.
    by_name: Vec<(Text, usize)>,
    placements: Placements,
    reserved: Vec<Arc<CachedObject>>,
    moves: Vec<Move>,
    touched: Vec<usize>,
    has_anti_affine_nominees: bool,
    awaiting_devices: BTreeSet<Uuid>,
    domains: RefCell<BTreeMap<Text, Arc<Domains>>>,
}

/// The round placed a pod (1), or took that back (-1).
pub struct Move {
    pub pod: Arc<CachedObject>,
    pub node: usize,
    pub sign: i32,
}

/// The values of one node label, numbered.
#[derive(Debug)]
pub struct Domains {
    /// By node index. None for a node without the label.
    pub of_node: Vec<Option<u32>>,
    pub count: usize,
}

impl Cluster {
    pub fn new(world: &World) -> Self {
        let unused = Arc::new(NodeUse::default());
        let living = world.nodes().map(|(cached, _)| cached);
        let living = living.filter(|cached| !cached.object.is_terminating());
        let mut nodes = Vec::from_iter(living.enumerate().map(|(rank, cached)| {
            let used = world.node_use(&cached.object.key.name).unwrap_or(&unused);
            let mut node = NodeInfo::new(cached, used.clone());
            node.index = rank;
            node
        }));
        let mut by_name = Vec::from_iter(nodes.iter().map(|node| (node.name.clone(), 0)));
        nodes.sort_by_cached_key(|node| node.seed);
        for (index, node) in nodes.iter_mut().enumerate() {
            let rank = std::mem::replace(&mut node.index, index);
            by_name[rank].1 = index;
        }
        let mut cluster = Self {
            nodes,
            by_name,
            placements: world.placements().clone(),
            reserved: Vec::new(),
            moves: Vec::new(),
            touched: Vec::new(),
            has_anti_affine_nominees: false,
            awaiting_devices: BTreeSet::new(),
            domains: RefCell::default(),
        };
        for (node, pod) in indexes::nominated(world) {
            if let Some(node) = cluster.find(node) {
                cluster.add_nominee(pod, node);
            }
            if binding::has_conditions(world, pod) {
                cluster.awaiting_devices.insert(pod.object.uid());
            }
        }
        cluster
    }

    /// The nodes that are not terminating, ordered by a hash of the name, so that any run of them is a fair sample of the zones.
    pub fn nodes(&self) -> &[NodeInfo] {
        &self.nodes
    }

    pub fn find(&self, name: &str) -> Option<usize> {
        let by_name = &self.by_name;
        let found = by_name.binary_search_by(|(each, _)| each.as_str().cmp(name));
        found.ok().map(|position| by_name[position].1)
    }

    /// The node that the pod's status nominates it for, if that exists.
    pub fn nominated_node(&self, pod: &CachedObject) -> Option<usize> {
        self.find(pod.pod()?.nominated.as_deref()?)
    }

    /// Whether a pod with required anti-affinity is or was nominated for a node.
    pub fn has_anti_affine_nominees(&self) -> bool {
        self.has_anti_affine_nominees
    }

    /// Whether a nominated pod has been given devices with binding conditions.
    pub fn awaits_devices(&self, pod: &CachedObject) -> bool {
        self.awaiting_devices.contains(&pod.object.uid())
    }

    pub fn placements(&self) -> &Placements {
        &self.placements
    }

    pub fn reserved(&self) -> &[Arc<CachedObject>] {
        &self.reserved
    }

    /// It only grows, so a cache remembers its length and later catches up.
    pub fn moves(&self) -> &[Move] {
        &self.moves
    }

    /// The index of the node of each change, including nominations and preemptions. It only grows.
    pub fn touched(&self) -> &[usize] {
        &self.touched
    }

    pub fn domains(&self, label: &Text) -> Arc<Domains> {
        let number = || {
            let mut numbers: BTreeMap<&Text, u32> = BTreeMap::new();
            let of_node = Vec::from_iter(self.nodes.iter().map(|node| {
                let next = numbers.len() as u32;
                let value = node.cached.meta.labels.get(label)?;
                Some(*numbers.entry(value).or_insert(next))
            }));
            let count = numbers.len();
            Arc::new(Domains { of_node, count })
        };
        let mut known = self.domains.borrow_mut();
        known.entry(label.clone()).or_insert_with(number).clone()
    }

    /// Invalidates what is cached about a node.
    pub fn touch(&mut self, node: usize) {
        self.nodes[node].version += 1;
        self.touched.push(node);
    }

    pub fn place(&mut self, pod: &Arc<CachedObject>, node: usize) {
        self.nominate(pod, None);
        self.nodes[node].placed.push(pod.clone());
        self.reserved.push(pod.clone());
        self.record(pod, node, 1);
    }

    pub fn unplace(&mut self, pod: &Arc<CachedObject>, node: usize) {
        self.nodes[node].placed.retain(|other| !same(pod, other));
        self.reserved.retain(|other| !same(pod, other));
        self.record(pod, node, -1);
    }

    /// Replaces the nomination that the pod's status has.
    pub fn nominate(&mut self, pod: &Arc<CachedObject>, node: Option<usize>) {
        if let Some(former) = self.nominated_node(pod) {
            let nominated = &mut self.nodes[former].nominated;
            nominated.retain(|other| !same(pod, other));
            self.touch(former);
        }
        if let Some(node) = node {
            self.add_nominee(pod, node);
            self.touch(node);
        }
    }

    /// Ends and returns the nominations for a node of the pods below a priority.
    pub fn displace_nominated(&mut self, node: usize, priority: i64) -> Vec<Arc<CachedObject>> {
        self.touch(node);
        let is_lower = |other: &mut Arc<CachedObject>| {
            other.pod().is_some_and(|other| other.priority < priority)
        };
        let nominated = &mut self.nodes[node].nominated;
        nominated.extract_if(.., is_lower).collect()
    }

    fn add_nominee(&mut self, cached: &Arc<CachedObject>, node: usize) {
        let pod = cached.pod();
        self.has_anti_affine_nominees |= pod.is_some_and(|it| it.has_term(TermKind::AntiAffinity));
        self.nodes[node].nominated.push(cached.clone());
    }

    fn record(&mut self, pod: &Arc<CachedObject>, node: usize, sign: i32) {
        self.nodes[node].count(pod, sign.into());
        self.placements.add(pod, &self.nodes[node].name, sign);
        let pod = pod.clone();
        self.moves.push(Move { pod, node, sign });
        self.touch(node);
    }
}
