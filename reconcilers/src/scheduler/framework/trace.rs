//! Runs the plugins for one pod as `Framework::schedule` does, and keeps what each said. No decision depends on it.

use super::pipeline::{Pipeline, Prepared};
use crate::scheduler::node_info::pod_seed;
use crate::scheduler::plugin::{Cycle, Unfit};
use eventstore::Text;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A plugin can give each node a reason of its own.
const MAX_REJECTIONS: usize = 20;
/// Nodes that are named for one reason.
const MAX_NAMED_NODES: usize = 10;
const MAX_CANDIDATES: usize = 10;

/// How the scheduler filters and ranks the nodes for a pod. Its size does not depend on the number of nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trace {
    /// How many nodes were considered. In a large cluster that is a sample.
    pub nodes: usize,
    /// How many nodes passed all filters.
    pub feasible: usize,
    /// Those with the most nodes. A node is counted for the first plugin that rejects it, under each of that plugin's reasons.
    pub rejections: Vec<Rejection>,
    pub omitted_rejections: usize,
    /// The plugins that score, with their weights.
    pub weights: Vec<(&'static str, i64)>,
    /// The best feasible nodes. The first is the one that is chosen.
    pub candidates: Vec<Candidate>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    pub plugin: &'static str,
    pub reason: String,
    pub count: usize,
    /// The first by name.
    pub nodes: Vec<Text>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub node: Text,
    /// The sum of each score times its plugin's weight.
    pub total: i64,
    /// Normalized, in the order of `Trace::weights`.
    pub scores: Vec<i64>,
}

impl Pipeline {
    /// `preferred` is the nominated node if it fits; no other is then considered.
    pub fn trace(
        &mut self,
        cycle: &Cycle<'_>,
        prepared: &Prepared,
        start: usize,
        preferred: Option<usize>,
    ) -> Trace {
        let nodes = cycle.cluster.nodes();
        let (feasible, examined) = match preferred {
            Some(node) => (vec![node], vec![node]),
            None => {
                let search = self.search(cycle, prepared, start);
                let circle = (start..nodes.len()).chain(0..start);
                (search.feasible, circle.take(search.examined).collect())
            }
        };
        let mut rejections = self.trace_filters(cycle, prepared, &examined);
        rejections.sort_by_key(|rejection| Reverse(rejection.count));
        let omitted_rejections = rejections.len().saturating_sub(MAX_REJECTIONS);
        rejections.truncate(MAX_REJECTIONS);

        let feasible = Vec::from_iter(feasible.iter().map(|index| &nodes[*index]));
        let mut columns = Vec::new();
        let totals = self.score(cycle, &feasible, |scores| columns.push(scores.to_vec()));
        let (mut ranked, seed) = (Vec::from_iter(0..feasible.len()), pod_seed(cycle.cached));
        ranked.sort_by_key(|row| {
            let node = feasible[*row];
            Reverse((totals[*row], node.tie_break(seed), node.index))
        });
        let candidates = ranked.into_iter().take(MAX_CANDIDATES).map(|row| {
            let scores = columns.iter().map(|column| column.get(row).unwrap_or(&0));
            Candidate {
                node: feasible[row].name.clone(),
                total: totals[row],
                scores: scores.copied().collect(),
            }
        });
        let weights = cycle.settings.scores.iter();
        let weights = weights.map(|(number, weight)| (self.plugin(*number).name(), *weight));
        Trace {
            nodes: examined.len(),
            feasible: feasible.len(),
            rejections,
            omitted_rejections,
            weights: weights.collect(),
            candidates: candidates.collect(),
        }
    }

    /// In the order of the plugins, after those of the pre-filters.
    fn trace_filters(
        &self,
        cycle: &Cycle<'_>,
        prepared: &Prepared,
        examined: &[usize],
    ) -> Vec<Rejection> {
        let mut by_reason: BTreeMap<_, Vec<Text>> = BTreeMap::new();
        for index in examined {
            let node = &cycle.cluster.nodes()[*index];
            let (plugin, unfit) = match &prepared.only {
                Some(only) if !only.contains(index) => {
                    let excluded = || Unfit::unresolvable(prepared.excluded_reason());
                    (None, prepared.rejected.clone().unwrap_or_else(excluded))
                }
                _ => match self.check(cycle, prepared, node) {
                    Ok(()) => continue,
                    Err((number, unfit)) => (Some(number), unfit),
                },
            };
            for reason in unfit.reasons {
                let nodes = by_reason.entry((plugin, reason)).or_default();
                nodes.push(node.name.clone());
            }
        }
        let rejections = by_reason.into_iter().map(|((plugin, reason), mut nodes)| {
            let count = nodes.len();
            nodes.sort();
            nodes.truncate(MAX_NAMED_NODES);
            Rejection {
                plugin: plugin.map_or_else(
                    || prepared.narrowed_by[0],
                    |number| self.plugin(number).name(),
                ),
                reason: reason.into_owned(),
                count,
                nodes,
            }
        });
        rejections.collect()
    }
}
