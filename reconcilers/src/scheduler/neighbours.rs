//! The filters that depend on where other pods are, for one round.
//!
//! The placed pods are read once for all pods of an owner that look alike; what the round binds afterwards is added to that.

use super::filter::{PodAffinity, TopologySpread};
use super::indexes;
use crate::world::{CachedObject, Pod, PodTerm, World, resource};
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

#[derive(Debug, Default)]
pub struct Neighbours {
    /// (pod, node) of this round's binds.
    placed: Vec<(Arc<CachedObject>, Arc<CachedObject>)>,
    /// One of them has required anti-affinity.
    placed_anti_affine: bool,
    /// By owner; pods without one share an entry.
    known: BTreeMap<Option<Uuid>, Counted>,
}

#[derive(Debug)]
struct Counted {
    /// The pod that this was counted for.
    model: Arc<CachedObject>,
    /// How many of the round's binds are in it.
    placed: usize,
    affinity: PodAffinity,
    spread: TopologySpread,
}

impl Neighbours {
    pub fn place(&mut self, pod: &Arc<CachedObject>, node: &Arc<CachedObject>) {
        self.placed_anti_affine |= pod.pod().is_some_and(|pod| !pod.anti_affinity().is_empty());
        self.placed.push((pod.clone(), node.clone()));
    }

    /// Says of a node why it is ruled out. None: no other pod matters to this one.
    pub fn filter<'a>(
        &'a mut self,
        world: &'a World,
        cached: &'a Arc<CachedObject>,
        pod: &'a Pod,
    ) -> Option<impl Fn(&CachedObject) -> Option<&'static str> + 'a> {
        if pod.topology.is_none()
            && !self.placed_anti_affine
            && indexes::anti_affine(world).next().is_none()
        {
            return None;
        }
        let own = (&**cached, pod);
        let counted = self
            .known
            .entry(cached.meta.controller_uid())
            .or_insert_with(|| Counted::read(world, cached, pod));
        if !alike(&counted.model, cached) {
            *counted = Counted::read(world, cached, pod);
        }
        for (other, node) in &self.placed[counted.placed..] {
            counted.add(world, own, other, node);
        }
        counted.placed = self.placed.len();
        let counted = &*counted;
        let limits = counted.spread.limits(own);
        Some(move |node: &CachedObject| {
            let skewed = counted.spread.filter(pod, &limits, node);
            skewed.or_else(|| counted.affinity.filter(world, own, node))
        })
    }
}

/// Whether two pods are the same in everything that these filters read.
fn alike(a: &CachedObject, b: &CachedObject) -> bool {
    a.object.key.namespace == b.object.key.namespace
        && a.meta.labels == b.meta.labels
        && a.pod().zip(b.pod()).is_some_and(|(a, b)| {
            a.topology == b.topology
                && a.node_selector == b.node_selector
                && a.required_terms == b.required_terms
                && a.tolerations == b.tolerations
        })
}

impl Counted {
    fn read(world: &World, cached: &Arc<CachedObject>, pod: &Pod) -> Self {
        let mut counted = Self {
            model: cached.clone(),
            placed: 0,
            affinity: PodAffinity::default(),
            spread: TopologySpread::new(world, pod),
        };
        let own = (&**cached, pod);
        for (other, _) in indexes::anti_affine(world) {
            if let Some(node) = node_of(world, other) {
                counted.affinity.add(world, own, other, node);
            }
        }
        if let Some(topology) = &pod.topology {
            let mut terms = topology.affinity.iter().chain(&topology.anti_affinity);
            let namespace =
                (!terms.any(PodTerm::crosses_namespaces)).then_some(&*cached.object.key.namespace);
            for other in world.list(resource::PODS, namespace) {
                if let Some(node) = node_of(world, other) {
                    counted.add(world, own, other, node);
                }
            }
        }
        counted
    }

    fn add(
        &mut self,
        world: &World,
        own: (&CachedObject, &Pod),
        other: &CachedObject,
        node: &CachedObject,
    ) {
        self.affinity.add(world, own, other, node);
        self.spread.add(own, other, node);
    }
}

/// The node that a pod occupies. A finished pod occupies none.
fn node_of<'a>(world: &'a World, pod: &CachedObject) -> Option<&'a CachedObject> {
    let name = pod.pod().filter(|pod| !pod.finished())?.node.as_ref()?;
    world.node(name).map(|(node, _)| &**node)
}
