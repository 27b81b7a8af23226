//! NodeAffinity: filters by `nodeSelector` and required node affinity, and scores by the weights of the preferred terms that match.

use super::normalize;
use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Caching, Cycle, Plugin, PreFilter, Unfit};
use crate::world::{NodeTerm, PreferredTerm, term_holds};
use eventstore::Text;
use std::collections::BTreeSet;
use types::selector::Operator;

#[derive(Clone, Debug)]
pub struct NodeAffinity;

impl Plugin for NodeAffinity {
    fn name(&self) -> &'static str {
        "NodeAffinity"
    }

    fn caching(&self) -> Caching {
        Caching::PerTemplate(|a, b| {
            a.node_selector == b.node_selector
                && a.required_terms == b.required_terms
                && a.preferred_terms == b.preferred_terms
        })
    }

    fn pre_filter(&mut self, cycle: &Cycle<'_>) -> PreFilter {
        let (pod, added) = (cycle.pod, &cycle.args().node_affinity.added_affinity);
        let terms = pod.required_terms.as_deref();
        if terms.is_none() && pod.node_selector.is_empty() && added.required.is_none() {
            return PreFilter::Skip;
        }
        let mut names = BTreeSet::new();
        for term in terms.unwrap_or_default() {
            match named_nodes(term) {
                Some(named) => names.extend(named),
                None => return PreFilter::Run,
            }
        }
        match terms {
            None | Some([]) => PreFilter::Run,
            Some(_) if names.is_empty() => {
                PreFilter::Reject(Unfit::unresolvable("pod affinity terms conflict"))
            }
            Some(_) => PreFilter::Only(names),
        }
    }

    fn filter(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> Result<(), Unfit> {
        let holds = |term| term_holds(term, &node.cached);
        let added = cycle.args().node_affinity.added_affinity.required.as_ref();
        if added.is_some_and(|added| !added.node_selector_terms.iter().any(holds)) {
            Err(Unfit::unresolvable(
                "node(s) didn't match scheduler-enforced node affinity",
            ))
        } else if !cycle.pod.matches_node(&node.cached) {
            Err(Unfit::unresolvable(
                "node(s) didn't match Pod's node affinity/selector",
            ))
        } else {
            Ok(())
        }
    }

    fn pre_score(&mut self, cycle: &Cycle<'_>, _: &[&NodeInfo]) -> bool {
        preferred(cycle).next().is_some()
    }

    fn score(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> i64 {
        preferred(cycle)
            .filter(|term| term_holds(&term.preference, &node.cached))
            .map(|term| term.weight.clamp(0, 100))
            .sum()
    }

    fn normalize(&self, scores: &mut [i64]) {
        normalize::higher_is_better(scores);
    }
}

/// The pod's preferred terms, and those that its profile adds.
fn preferred<'a>(cycle: &Cycle<'a>) -> impl Iterator<Item = &'a PreferredTerm> + use<'a> {
    let added = &cycle.args().node_affinity.added_affinity.preferred;
    cycle.pod.preferred_terms.iter().chain(added)
}

/// The only nodes that a term can match, if it lists them by name, as that of a DaemonSet's pod does.
fn named_nodes(term: &NodeTerm) -> Option<BTreeSet<Text>> {
    let fields = term.match_fields.iter();
    fields
        .filter(|field| field.key == "metadata.name" && field.operator == Operator::In)
        .map(|field| BTreeSet::from_iter(field.values.iter().cloned()))
        .reduce(|names, more| &names & &more)
}
