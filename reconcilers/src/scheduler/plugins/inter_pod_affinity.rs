//! InterPodAffinity: enforces the pod's required affinity and anti-affinity, and the required anti-affinity of the pods already placed.
//! Scores by the preferred terms of both sides. Source: Kubernetes' documentation, "Inter-pod affinity and anti-affinity".

use super::counts::{Counted, Tallies};
use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Caching, Cycle, Helped, MAX_SCORE, Plugin, PreFilter, Unfit, Wake};
use crate::world::{CachedObject, Delta, Placements, Pod, PodTerm, TermKind, World, resource};
use std::sync::Arc;

/// The lists hold the numbers of the tallies for the pod that is being scheduled.
#[derive(Clone, Debug, Default)]
pub struct InterPodAffinity {
    filter_tallies: Tallies,
    /// For each affinity term, the pods that match all of these terms.
    wanted: Vec<usize>,
    matches_itself: bool,
    /// For each anti-affinity term, the pods that it selects.
    avoided: Vec<usize>,
    /// For each anti-affinity term of other pods that selects this one, the pods that have it.
    barring: Vec<usize>,
    score_tallies: Tallies,
    /// (tally, weight of each pod in it).
    scored: Vec<(usize, i64)>,
}

impl Plugin for InterPodAffinity {
    fn name(&self) -> &'static str {
        "InterPodAffinity"
    }

    fn caching(&self) -> Caching {
        Caching::PerWorkload
    }

    fn pre_filter(&mut self, cycle: &Cycle<'_>) -> PreFilter {
        let tallies = &mut self.filter_tallies;
        tallies.begin();
        let mut select =
            |counted, term: &PodTerm| tallies.select(cycle, counted, &term.topology_key, None);
        let own = Vec::from_iter(PodTerm::of(cycle.cached));
        let of_kind = |kind| own.iter().filter(move |term| term.kind == kind);
        let all = of_kind(TermKind::Affinity).map(|term| term.selector.clone());
        let all = Counted::Selected(all.collect());
        self.matches_itself = all.count(cycle.world, cycle.cached) > 0;
        self.wanted = of_kind(TermKind::Affinity)
            .map(|term| select(all.clone(), term))
            .collect();
        self.avoided = of_kind(TermKind::AntiAffinity)
            .map(|term| select(Counted::Selected(vec![term.selector.clone()]), term))
            .collect();
        self.barring = (terms_selecting(cycle).iter())
            .filter(|term| term.kind == TermKind::AntiAffinity)
            .map(|term| select(Counted::Having(term.clone()), term))
            .collect();
        let is_free = self.wanted.is_empty() && self.avoided.is_empty() && self.barring.is_empty();
        if is_free && !cycle.cluster.has_anti_affine_nominees() {
            return PreFilter::Skip;
        }
        PreFilter::Run
    }

    fn filter(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> Result<(), Unfit> {
        let has_pods = |number: &usize| {
            let count = self.filter_tallies.get(*number).at(cycle.world, node);
            count.is_some_and(|count| count > 0)
        };
        if !self.wanted.iter().all(has_pods) && !self.may_be_first(cycle, node) {
            Err(Unfit::unresolvable(
                "node(s) didn't match pod affinity rules",
            ))
        } else if self.avoided.iter().any(has_pods) {
            Err(Unfit::because(
                "node(s) didn't match pod anti-affinity rules",
            ))
        } else if self.barring.iter().any(has_pods) || is_barred_by_nominee(cycle, node) {
            Err(Unfit::because(
                "node(s) didn't satisfy existing pods anti-affinity rules",
            ))
        } else {
            Ok(())
        }
    }

    fn pre_score(&mut self, cycle: &Cycle<'_>, _: &[&NodeInfo]) -> bool {
        let args = &cycle.args().inter_pod_affinity;
        self.score_tallies.begin();
        self.scored.clear();
        let mut add = |counted, term: &PodTerm, weight| {
            let number = (self.score_tallies).select(cycle, counted, &term.topology_key, None);
            self.scored.push((number, weight));
        };
        let mut has_preferred = false;
        for term in PodTerm::of(cycle.cached) {
            if let TermKind::Preferred(weight) = term.kind {
                has_preferred = true;
                add(
                    Counted::Selected(vec![term.selector.clone()]),
                    &term,
                    weight,
                );
            }
        }
        if args.ignore_preferred_terms_of_existing_pods && !has_preferred {
            return false;
        }
        for term in terms_selecting(cycle) {
            let weight = match term.kind {
                TermKind::Preferred(weight) => weight,
                TermKind::Affinity => args.hard_pod_affinity_weight,
                TermKind::AntiAffinity => continue,
            };
            add(Counted::Having(term.clone()), &term, weight);
        }
        !self.scored.is_empty()
    }

    fn score(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> i64 {
        let scores = self.scored.iter().filter_map(|(number, weight)| {
            Some(weight * self.score_tallies.get(*number).at(cycle.world, node)?)
        });
        scores.sum()
    }

    fn normalize(&self, scores: &mut [i64]) {
        let lowest = scores.iter().copied().min().unwrap_or(0);
        let range = scores.iter().copied().max().unwrap_or(0) - lowest;
        for score in scores {
            *score = MAX_SCORE * (*score - lowest) / range.max(1);
        }
    }

    fn wakes(&self) -> Vec<Wake> {
        vec![
            Wake {
                resource: resource::PODS,
                helps: helped_by_pod,
            },
            // Terms select namespaces by label.
            Wake {
                resource: resource::NAMESPACES,
                helps: |delta, _| {
                    if delta.labels_changed() {
                        Helped::All
                    } else {
                        Helped::Nobody
                    }
                },
            },
        ]
    }

    fn concerns(&self, pod: &Pod) -> bool {
        pod.has_term(TermKind::Affinity) || pod.has_term(TermKind::AntiAffinity)
    }
}

impl InterPodAffinity {
    /// The first of a group of pods with affinity to each other may go to any node that has the topology labels.
    fn may_be_first(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> bool {
        self.matches_itself
            && self.wanted.iter().all(|number| {
                let tally = self.filter_tallies.get(*number);
                tally.counting_domain(node.index).is_some()
                    && tally.total + tally.assumed(cycle.world, node) == 0
            })
    }
}

fn terms_selecting(cycle: &Cycle<'_>) -> Vec<Arc<PodTerm>> {
    let placements = cycle.cluster.placements();
    placements.terms_selecting(cycle.world, cycle.cached)
}

/// A nominated pod may have a term that no placed pod has, and so no tally counts.
fn is_barred_by_nominee(cycle: &Cycle<'_>, node: &NodeInfo) -> bool {
    let added = node.assumed().iter().filter(|(_, sign)| *sign > 0);
    added.flat_map(|(pod, _)| PodTerm::of(pod)).any(|term| {
        term.kind == TermKind::AntiAffinity
            && node.cached.meta.labels.contains_key(&term.topology_key)
            && term.selector.selects(cycle.world, cycle.cached)
    })
}

fn helped_by_pod(delta: &Delta, _: &World) -> Helped {
    let is_anti_affine = |cached: &Arc<CachedObject>| {
        (cached.pod()).is_some_and(|pod| pod.has_term(TermKind::AntiAffinity))
    };
    if Placements::alike(delta.before.as_deref(), delta.after.as_deref()) {
        Helped::Nobody
    } else if delta.labels_changed() && delta.versions().any(is_anti_affine) {
        // Its terms compare with its own labels, and keep away pods that have no terms themselves.
        Helped::All
    } else {
        Helped::Concerned
    }
}
