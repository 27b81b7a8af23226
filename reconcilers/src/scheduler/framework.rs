//! Runs a profile's plugins over the nodes, for all pods of one round.
//!
//! The results of plugins that declare [`Caching::PerTemplate`] are computed once for the pods of an owner that look alike.
//! Nodes with equal total scores are ordered by a hash of the node's name and the pod's uid.

mod trace;

pub use trace::{Candidate, Rejection, Trace};

use super::node_info::NodeInfo;
use super::plugin::{Caching, Cycle, Plugin, PreFilter};
use crate::world::{CachedObject, World};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

/// How many nodes each reason rules out.
pub type Reasons = BTreeMap<Cow<'static, str>, usize>;

/// A plugin's loops over the nodes. They are compiled for each plugin, so that a pod costs one virtual call per plugin, not per node.
pub trait RoundPlugin: Plugin {
    /// Removes the nodes that the plugin rejects from `filtered`, and counts the reasons.
    fn filter_nodes(&mut self, cycle: &Cycle<'_>, nodes: &[NodeInfo], filtered: &mut Filtered);

    /// The raw scores of the nodes at these indexes.
    fn score_nodes(&self, cycle: &Cycle<'_>, nodes: &[NodeInfo], indexes: &[usize]) -> Vec<i64>;
}

impl<P: Plugin> RoundPlugin for P {
    fn filter_nodes(&mut self, cycle: &Cycle<'_>, nodes: &[NodeInfo], filtered: &mut Filtered) {
        if self.pre_filter(cycle) == PreFilter::Skip {
            return;
        }
        filtered.feasible.retain(|index| {
            let Err(unfit) = self.filter(cycle, &nodes[*index]) else {
                return true;
            };
            for reason in unfit.0 {
                *filtered.reasons.entry(reason).or_insert(0) += 1;
            }
            false
        });
    }

    fn score_nodes(&self, cycle: &Cycle<'_>, nodes: &[NodeInfo], indexes: &[usize]) -> Vec<i64> {
        let scores = indexes
            .iter()
            .map(|index| self.score(cycle, &nodes[*index]));
        scores.collect()
    }
}

#[derive(Clone)]
pub struct Filtered {
    /// Indexes of the nodes that passed the filters so far.
    feasible: Vec<usize>,
    reasons: Reasons,
}

impl Filtered {
    fn of(indexes: impl IntoIterator<Item = usize>) -> Self {
        Self {
            feasible: indexes.into_iter().collect(),
            reasons: Reasons::new(),
        }
    }
}

/// The results of the plugins that cache per template.
struct TemplateResults {
    /// The pod that they were computed for.
    model: Arc<CachedObject>,
    filtered: Filtered,
    /// Raw scores by plugin, then by node index. Empty for a plugin without a weight.
    scores: Vec<Vec<i64>>,
}

/// The best node for a pod.
pub struct Choice {
    /// An index into [`Framework::nodes`].
    pub node: usize,
    /// How many nodes passed all filters.
    pub feasible: usize,
}

/// The scheduler's state during one round.
pub struct Framework {
    nodes: Vec<NodeInfo>,
    /// The plugins that cache per template, and the others; each with its weight.
    per_template: Vec<(Box<dyn RoundPlugin>, i64)>,
    per_pod: Vec<(Box<dyn RoundPlugin>, i64)>,
    /// The latest results for each owner.
    templates: BTreeMap<Uuid, Arc<TemplateResults>>,
}

impl Framework {
    pub fn new(world: &World, plugins: impl Iterator<Item = (Box<dyn RoundPlugin>, i64)>) -> Self {
        let (per_template, per_pod) =
            plugins.partition(|(plugin, _)| matches!(plugin.caching(), Caching::PerTemplate(_)));
        Self {
            nodes: NodeInfo::all(world),
            per_template,
            per_pod,
            templates: BTreeMap::new(),
        }
    }

    /// In the order of their names.
    pub fn nodes(&self) -> &[NodeInfo] {
        &self.nodes
    }

    pub fn choose(&mut self, cycle: &Cycle<'_>) -> Result<Choice, Reasons> {
        let template = self.template_results(cycle);
        let mut filtered = template.filtered.clone();
        for (plugin, _) in &mut self.per_pod {
            plugin.filter_nodes(cycle, &self.nodes, &mut filtered);
        }
        let Filtered { feasible, reasons } = filtered;
        let totals = self.total_scores(cycle, &template, &feasible);
        let ranked = feasible
            .iter()
            .zip(totals)
            .map(|(index, total)| (total, self.nodes[*index].tie_break(cycle.cached), *index));
        let (_, _, node) = ranked.max().ok_or(reasons)?;
        Ok(Choice {
            node,
            feasible: feasible.len(),
        })
    }

    /// Whether one node passes all filters.
    pub fn fits(&mut self, cycle: &Cycle<'_>, node: usize) -> bool {
        let mut filtered = Filtered::of([node]);
        for (plugin, _) in self.per_template.iter_mut().chain(&mut self.per_pod) {
            plugin.filter_nodes(cycle, &self.nodes, &mut filtered);
        }
        !filtered.feasible.is_empty()
    }

    /// Counts the pod on this node for the rest of the round.
    pub fn reserve(&mut self, cycle: &Cycle<'_>, node: usize) {
        let node = &mut self.nodes[node];
        node.add_pod(cycle.cached, cycle.pod);
        for (plugin, _) in self.per_template.iter_mut().chain(&mut self.per_pod) {
            plugin.reserve(cycle, node);
        }
    }

    fn total_scores(
        &self,
        cycle: &Cycle<'_>,
        template: &TemplateResults,
        feasible: &[usize],
    ) -> Vec<i64> {
        let mut totals = vec![0; feasible.len()];
        let mut add = |plugin: &dyn RoundPlugin, weight: i64, mut scores: Vec<i64>| {
            plugin.normalize(&mut scores);
            for (total, score) in totals.iter_mut().zip(scores) {
                *total += weight * score;
            }
        };
        for ((plugin, weight), scores) in self.per_template.iter().zip(&template.scores) {
            if *weight > 0 {
                add(
                    &**plugin,
                    *weight,
                    feasible.iter().map(|index| scores[*index]).collect(),
                );
            }
        }
        for (plugin, weight) in &self.per_pod {
            if *weight > 0 {
                add(
                    &**plugin,
                    *weight,
                    plugin.score_nodes(cycle, &self.nodes, feasible),
                );
            }
        }
        totals
    }

    fn template_results(&mut self, cycle: &Cycle<'_>) -> Arc<TemplateResults> {
        let Some(owner) = cycle.cached.meta.controller_uid() else {
            return self.run_per_template(cycle);
        };
        if let Some(known) = self.templates.get(&owner)
            && self.same_template(&known.model, cycle)
        {
            return known.clone();
        }
        let results = self.run_per_template(cycle);
        self.templates.insert(owner, results.clone());
        results
    }

    fn same_template(&self, model: &CachedObject, cycle: &Cycle<'_>) -> bool {
        model.pod().is_some_and(|model| {
            self.per_template.iter().all(|(plugin, _)| {
                matches!(plugin.caching(), Caching::PerTemplate(same) if same(model, cycle.pod))
            })
        })
    }

    fn run_per_template(&mut self, cycle: &Cycle<'_>) -> Arc<TemplateResults> {
        let mut filtered = Filtered::of(0..self.nodes.len());
        for (plugin, _) in &mut self.per_template {
            plugin.filter_nodes(cycle, &self.nodes, &mut filtered);
        }
        let scores = self.per_template.iter().map(|(plugin, weight)| {
            if *weight == 0 {
                return Vec::new();
            }
            let mut by_node = vec![0; self.nodes.len()];
            let scores = plugin.score_nodes(cycle, &self.nodes, &filtered.feasible);
            for (index, score) in filtered.feasible.iter().zip(scores) {
                by_node[*index] = score;
            }
            by_node
        });
        Arc::new(TemplateResults {
            model: cycle.cached.clone(),
            scores: scores.collect(),
            filtered,
        })
    }
}
