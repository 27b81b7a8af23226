//! NodeAffinity: filters by `nodeSelector` and required node affinity, and scores by the weights of the preferred terms that match.

use super::normalize;
use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Caching, Cycle, Plugin, Unfit};
use crate::world::{CachedObject, NodeTerm, Pod};
use types::selector::Labels;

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

    fn filter(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> Result<(), Unfit> {
        if matches_required(&node.cached, cycle.pod) {
            return Ok(());
        }
        Err(Unfit::because(
            "node(s) didn't match Pod's node affinity/selector",
        ))
    }

    fn score(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> i64 {
        let terms = cycle.pod.preferred_terms.iter();
        terms
            .filter(|term| term_holds(&term.preference, &node.cached))
            .map(|term| term.weight.clamp(0, 100))
            .sum()
    }

    fn normalize(&self, scores: &mut [i64]) {
        normalize::higher_is_better(scores);
    }
}

/// Whether the node matches the pod's `nodeSelector` and its required node affinity.
pub fn matches_required(node: &CachedObject, pod: &Pod) -> bool {
    let selected = pod
        .node_selector
        .iter()
        .all(|(name, value)| node.meta.labels.get(name) == Some(value));
    selected
        && pod
            .required_terms
            .as_ref()
            .is_none_or(|terms| terms.iter().any(|term| term_holds(term, node)))
}

/// Whether all requirements of a term hold. An empty term matches no node.
fn term_holds(term: &NodeTerm, node: &CachedObject) -> bool {
    if term.match_expressions.is_empty() && term.match_fields.is_empty() {
        return false;
    }
    term.match_expressions
        .iter()
        .all(|requirement| requirement.matches(node.meta.labels.label(&requirement.key)))
        && term.match_fields.iter().all(|requirement| {
            let field = (&*requirement.key == "metadata.name").then_some(&node.object.key.name);
            requirement.matches(field.map(|name| name.as_str()))
        })
}
