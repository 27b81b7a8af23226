//! InterPodAffinity: enforces the pod's required affinity and anti-affinity, and the required anti-affinity of the pods already placed.
//! Source: Kubernetes' documentation, "Inter-pod affinity and anti-affinity".

use super::placed_pods::{PlacedPods, Summary, node_of, placed};
use crate::scheduler::indexes;
use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Cycle, Plugin, PreFilter, Unfit};
use crate::world::{CachedObject, Pod, PodTerm};
use eventstore::Text;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default)]
pub struct InterPodAffinity {
    placed: PlacedPods<Matches>,
    /// The round has bound a pod with required anti-affinity.
    reserved_anti_affine: bool,
}

impl Plugin for InterPodAffinity {
    fn name(&self) -> &'static str {
        "InterPodAffinity"
    }

    fn pre_filter(&mut self, cycle: &Cycle<'_>) -> PreFilter {
        if own_terms(cycle.pod).next().is_none()
            && !self.reserved_anti_affine
            && indexes::anti_affine(cycle.world).next().is_none()
        {
            return PreFilter::Skip;
        }
        self.placed.select(cycle);
        PreFilter::Run
    }

    fn filter(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> Result<(), Unfit> {
        let (matches, node) = (self.placed.current(), &*node.cached);
        let terms = affinity(cycle.pod);
        let near = terms
            .iter()
            .all(|term| matches.wanted.has(&term.topology_key, node));
        // The first of a group of pods with affinity to each other may go to any domain.
        let first = || {
            matches.wanted.0.is_empty()
                && terms.iter().all(|term| {
                    node.meta.labels.contains_key(&term.topology_key)
                        && term.selects(cycle.world, cycle.cached, cycle.cached)
                })
        };
        let reason = if !near && !first() {
            "node(s) didn't match pod affinity rules"
        } else if matches.avoided.has_any(node) {
            "node(s) didn't match pod anti-affinity rules"
        } else if matches.barred.has_any(node) {
            "node(s) didn't satisfy existing pods anti-affinity rules"
        } else {
            return Ok(());
        };
        Err(Unfit::because(reason))
    }

    fn reserve(&mut self, cycle: &Cycle<'_>, node: &NodeInfo) {
        self.reserved_anti_affine |= !cycle.pod.anti_affinity().is_empty();
        self.placed.reserve(cycle, node);
    }
}

/// The topology domains that matter to the pod being scheduled.
#[derive(Clone, Debug, Default)]
struct Matches {
    /// Domains with a pod that matches all of its affinity terms.
    wanted: Domains,
    /// Domains with a pod that one of its anti-affinity terms selects.
    avoided: Domains,
    /// Domains with a pod whose anti-affinity selects it.
    barred: Domains,
}

impl Summary for Matches {
    fn read(cycle: &Cycle<'_>) -> Self {
        let mut matches = Self::default();
        for (other, _) in indexes::anti_affine(cycle.world) {
            if let Some(node) = node_of(cycle.world, other) {
                matches.add(cycle, other, node);
            }
        }
        if own_terms(cycle.pod).next().is_some() {
            let crosses = own_terms(cycle.pod).any(PodTerm::crosses_namespaces);
            let namespace = (!crosses).then_some(&*cycle.cached.object.key.namespace);
            for (other, node) in placed(cycle.world, namespace) {
                matches.add(cycle, other, node);
            }
        }
        matches
    }

    /// Adding a pod twice changes nothing.
    fn add(&mut self, cycle: &Cycle<'_>, other: &CachedObject, node: &CachedObject) {
        let Cycle {
            world,
            cached: own,
            pod,
        } = *cycle;
        if affinity(pod)
            .iter()
            .all(|term| term.selects(world, own, other))
        {
            for term in affinity(pod) {
                self.wanted.add(term, node);
            }
        }
        for term in pod.anti_affinity() {
            if term.selects(world, own, other) {
                self.avoided.add(term, node);
            }
        }
        for term in other.pod().into_iter().flat_map(Pod::anti_affinity) {
            if term.selects(world, other, own) {
                self.barred.add(term, node);
            }
        }
    }
}

/// Topology domains: values of node labels, by label.
#[derive(Clone, Debug, Default)]
struct Domains(BTreeMap<Text, BTreeSet<Text>>);

impl Domains {
    fn add(&mut self, term: &PodTerm, node: &CachedObject) {
        if let Some(value) = node.meta.labels.get(&term.topology_key) {
            let values = self.0.entry(term.topology_key.clone()).or_default();
            values.insert(value.clone());
        }
    }

    fn has(&self, key: &Text, node: &CachedObject) -> bool {
        let values = self.0.get(key).zip(node.meta.labels.get(key));
        values.is_some_and(|(values, value)| values.contains(value))
    }

    fn has_any(&self, node: &CachedObject) -> bool {
        self.0.keys().any(|key| self.has(key, node))
    }
}

fn affinity(pod: &Pod) -> &[PodTerm] {
    pod.topology
        .as_ref()
        .map_or(&[], |topology| &topology.affinity)
}

fn own_terms(pod: &Pod) -> impl Iterator<Item = &PodTerm> {
    affinity(pod).iter().chain(pod.anti_affinity())
}
