//! Required pod affinity and anti-affinity, the pod's own and that of the pods already placed.
//! Source: Kubernetes' documentation, "Inter-pod affinity and anti-affinity".

use crate::world::{CachedObject, Pod, PodTerm, World};
use eventstore::Text;
use std::collections::{BTreeMap, BTreeSet};

/// What the placed pods mean for one pod.
#[derive(Debug, Default)]
pub struct PodAffinity {
    /// With a pod that matches all of its affinity terms.
    wanted: Domains,
    /// With a pod that one of its anti-affinity terms selects.
    avoided: Domains,
    /// With a pod whose anti-affinity selects it.
    barred: Domains,
}

/// Topology domains: values of node labels, by label.
#[derive(Debug, Default)]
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

impl PodAffinity {
    /// Takes in the pod `other`, which is on `node`. Adding a pod twice changes nothing.
    pub fn add(
        &mut self,
        world: &World,
        (own, pod): (&CachedObject, &Pod),
        other: &CachedObject,
        node: &CachedObject,
    ) {
        if affinity(pod)
            .iter()
            .all(|term| term.selects(world, own, other))
        {
            affinity(pod)
                .iter()
                .for_each(|term| self.wanted.add(term, node));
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

    pub fn filter(
        &self,
        world: &World,
        (own, pod): (&CachedObject, &Pod),
        node: &CachedObject,
    ) -> Option<&'static str> {
        let terms = affinity(pod);
        let near = terms
            .iter()
            .all(|term| self.wanted.has(&term.topology_key, node));
        // The first of a group of pods that want each other may go to any domain.
        let first = || {
            self.wanted.0.is_empty()
                && terms.iter().all(|term| {
                    node.meta.labels.contains_key(&term.topology_key)
                        && term.selects(world, own, own)
                })
        };
        if !near && !first() {
            Some("node(s) didn't match pod affinity rules")
        } else if self.avoided.has_any(node) {
            Some("node(s) didn't match pod anti-affinity rules")
        } else if self.barred.has_any(node) {
            Some("node(s) didn't satisfy existing pods anti-affinity rules")
        } else {
            None
        }
    }
}
