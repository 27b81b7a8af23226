//! Runs the plugins for one pod as `Framework::choose` does, and keeps what each said. No decision depends on it.

use super::Framework;
use crate::scheduler::plugin::{Cycle, PreFilter};
use eventstore::Text;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Taints can give each node a reason of its own.
const MAX_REJECTIONS: usize = 20;
/// Nodes that are named for one reason.
const MAX_NAMED_NODES: usize = 10;
const MAX_CANDIDATES: usize = 10;

/// How the scheduler filters and ranks the nodes for a pod. Its size does not depend on the number of nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trace {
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

impl Framework {
    pub fn trace(&mut self, cycle: &Cycle<'_>) -> Trace {
        let (feasible, mut rejections) = self.trace_filters(cycle);
        rejections.sort_by_key(|rejection| Reverse(rejection.count));
        let omitted_rejections = rejections.len().saturating_sub(MAX_REJECTIONS);
        rejections.truncate(MAX_REJECTIONS);

        let candidates = feasible.iter().map(|index| {
            let node = &self.nodes[*index];
            let candidate = Candidate {
                node: node.name.clone(),
                total: 0,
                scores: Vec::new(),
            };
            (candidate, node.tie_break(cycle.cached), *index)
        });
        let mut ranked = Vec::from_iter(candidates);
        let mut weights = Vec::new();
        let plugins = self.per_template.iter().chain(&self.per_pod);
        for (plugin, weight) in plugins.filter(|(_, weight)| *weight > 0) {
            weights.push((plugin.name(), *weight));
            let mut scores = plugin.score_nodes(cycle, &self.nodes, &feasible);
            plugin.normalize(&mut scores);
            for ((candidate, _, _), score) in ranked.iter_mut().zip(scores) {
                candidate.total += weight * score;
                candidate.scores.push(score);
            }
        }
        ranked.sort_by_key(|(candidate, tie_break, index)| {
            Reverse((candidate.total, *tie_break, *index))
        });
        let best = ranked.into_iter().take(MAX_CANDIDATES);
        Trace {
            nodes: self.nodes.len(),
            feasible: feasible.len(),
            rejections,
            omitted_rejections,
            weights,
            candidates: best.map(|(candidate, _, _)| candidate).collect(),
        }
    }

    /// The indexes of the feasible nodes, and why the others are not.
    fn trace_filters(&mut self, cycle: &Cycle<'_>) -> (Vec<usize>, Vec<Rejection>) {
        let mut feasible = Vec::from_iter(0..self.nodes.len());
        let mut rejections = Vec::new();
        for (plugin, _) in self.per_template.iter_mut().chain(&mut self.per_pod) {
            if plugin.pre_filter(cycle) == PreFilter::Skip {
                continue;
            }
            let mut by_reason: BTreeMap<_, Vec<&Text>> = BTreeMap::new();
            feasible.retain(|index| {
                let node = &self.nodes[*index];
                let Err(unfit) = plugin.filter(cycle, node) else {
                    return true;
                };
                for reason in unfit.0 {
                    by_reason.entry(reason).or_default().push(&node.name);
                }
                false
            });
            rejections.extend(by_reason.into_iter().map(|(reason, nodes)| Rejection {
                plugin: plugin.name(),
                reason: reason.into_owned(),
                count: nodes.len(),
                nodes: nodes.into_iter().take(MAX_NAMED_NODES).cloned().collect(),
            }));
        }
        (feasible, rejections)
    }
}
