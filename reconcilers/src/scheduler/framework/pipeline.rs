//! Runs a profile's plugins for one pod, and shares their results between pods as far as each plugin's [`Caching`] allows.

use crate::scheduler::node_info::{NodeInfo, same};
use crate::scheduler::plugin::{Caching, Cycle, Plugin, PreBind, PreFilter, Unfit};
use crate::world::CachedObject;
use eventstore::Text;
use std::collections::BTreeSet;
use std::sync::Arc;

/// For each plugin, the results for this many distinct pods are kept.
const MAX_SHARED: usize = 32;
/// A search passes at least this many nodes through one plugin before it turns to the next.
const MIN_BATCH: usize = 128;

pub struct Pipeline {
    slots: Vec<Slot>,
    /// How many nodes have been filtered: a measure of the work done.
    pub visits: usize,
}

struct Slot {
    plugin: Box<dyn Plugin>,
    /// The most recently used come first.
    shared: Vec<Shared>,
}

/// One plugin's results for the pods that are like `model`. By node index, each with the node's version; 0 means not computed.
struct Shared {
    model: Arc<CachedObject>,
    passes: Vec<(u32, bool)>,
    scores: Vec<(u32, i64)>,
}

/// The outcome of the pre-filters.
#[derive(Default)]
pub struct Prepared {
    /// The plugins whose filters must run, in order.
    pub active: Vec<usize>,
    /// If set, no other node is considered.
    pub only: Option<Vec<usize>>,
    /// The plugins that narrowed or rejected the nodes.
    pub narrowed_by: Vec<&'static str>,
    pub rejected: Option<Unfit>,
}

impl Prepared {
    fn allows(&self, node: usize) -> bool {
        self.only.as_ref().is_none_or(|only| only.contains(&node))
    }

    /// The reason for the nodes that are not in `only`.
    pub fn excluded_reason(&self) -> String {
        let mut names = self.narrowed_by.clone();
        names.sort_unstable();
        format!("node(s) didn't satisfy plugin(s) [{}]", names.join(" "))
    }
}

pub struct Search {
    pub feasible: Vec<usize>,
    /// How many nodes were considered, from the start of the search on.
    pub examined: usize,
}

impl Pipeline {
    pub fn new(plugins: impl Iterator<Item = Box<dyn Plugin>>) -> Self {
        let slots = plugins.map(|plugin| Slot {
            plugin,
            shared: Vec::new(),
        });
        Self {
            slots: slots.collect(),
            visits: 0,
        }
    }

    pub fn plugin(&self, number: usize) -> &dyn Plugin {
        &*self.slots[number].plugin
    }

    pub fn plugin_mut(&mut self, number: usize) -> &mut dyn Plugin {
        &mut *self.slots[number].plugin
    }

    pub fn prepare(&mut self, cycle: &Cycle<'_>) -> Prepared {
        let mut prepared = Prepared::default();
        let mut only: Option<BTreeSet<Text>> = None;
        for number in &cycle.settings.filters {
            let plugin = self.plugin_mut(*number);
            match plugin.pre_filter(cycle) {
                PreFilter::Skip => continue,
                PreFilter::Run => {}
                PreFilter::Only(mut names) => {
                    names.retain(|name| only.as_ref().is_none_or(|only| only.contains(name)));
                    only = Some(names);
                    prepared.narrowed_by.push(plugin.name());
                }
                PreFilter::Reject(unfit) => {
                    prepared.narrowed_by = vec![plugin.name()];
                    prepared.rejected = Some(unfit);
                    only = Some(BTreeSet::new());
                    break;
                }
            }
            prepared.active.push(*number);
        }
        let find = |name: Text| cycle.cluster.find(&name);
        prepared.only = only.map(|names| names.into_iter().filter_map(find).collect());
        if let Some((number, unfit)) = self.first_error(cycle, &prepared) {
            prepared.narrowed_by = vec![self.plugin(number).name()];
            prepared.rejected = Some(unfit);
            prepared.only = Some(Vec::new());
        }
        prepared
    }

    /// See [`Plugin::nodes_with_errors`].
    fn first_error(&self, cycle: &Cycle<'_>, prepared: &Prepared) -> Option<(usize, Unfit)> {
        prepared.active.iter().find_map(|number| {
            let mut nodes = self
                .plugin(*number)
                .nodes_with_errors(cycle.cluster.nodes());
            nodes.retain(|node| prepared.allows(node.index));
            nodes.into_iter().find_map(|node| {
                let (first, unfit) = self.check(cycle, prepared, node).err()?;
                let why = format!("node {}: {}", node.name, unfit.reasons.join(", "));
                (first == *number).then(|| (first, Unfit::unresolvable(why)))
            })
        })
    }

    /// Runs the filters on one node. The error names the first plugin that rejects it.
    ///
    /// The pod must fit both with and without the nominated pods of equal or higher priority, because these may never arrive.
    /// One that waits for its devices counts whatever its priority is, until a preemption displaces it.
    pub fn check(
        &self,
        cycle: &Cycle<'_>,
        prepared: &Prepared,
        node: &NodeInfo,
    ) -> Result<(), (usize, Unfit)> {
        let filter = |node: &NodeInfo| {
            prepared.active.iter().try_for_each(|number| {
                let result = self.plugin(*number).filter(cycle, node);
                result.map_err(|unfit| (*number, unfit))
            })
        };
        let mut ahead = node.nominated.iter().filter(|other| {
            let priority = other.pod().map(|other| other.priority);
            (priority >= Some(cycle.pod.priority) || cycle.cluster.awaits_devices(other))
                && !same(other, cycle.cached)
        });
        if let Some(first) = ahead.next() {
            let mut crowded = node.clone();
            crowded.assume(first, 1);
            ahead.for_each(|other| crowded.assume(other, 1));
            filter(&crowded)?;
        }
        filter(node)
    }

    /// Like `check`, and the pre-filters must allow the node.
    pub fn fits(&self, cycle: &Cycle<'_>, prepared: &Prepared, node: usize) -> bool {
        let is_allowed = prepared.allows(node);
        let node = &cycle.cluster.nodes()[node];
        is_allowed && self.check(cycle, prepared, node).is_ok()
    }

    /// Filters the nodes in a circle from the index `start`, until enough are feasible.
    pub fn search(&mut self, cycle: &Cycle<'_>, prepared: &Prepared, start: usize) -> Search {
        let nodes = cycle.cluster.nodes();
        if let Some(only) = &prepared.only {
            let mut feasible = only.clone();
            feasible.retain(|index| self.check(cycle, prepared, &nodes[*index]).is_ok());
            self.visits += only.len();
            let examined = nodes.len();
            return Search { feasible, examined };
        }
        let wanted = cycle.settings.nodes_to_find(nodes.len());
        let mut circle = (start..nodes.len()).chain(0..start);
        let (mut feasible, mut examined) = (Vec::new(), 0);
        while feasible.len() < wanted && examined < nodes.len() {
            let size = MIN_BATCH.max(wanted - feasible.len());
            let mut batch = Vec::from_iter(circle.by_ref().take(size));
            examined += batch.len();
            for number in &prepared.active {
                self.slots[*number].filter(cycle, &mut batch);
            }
            feasible.extend(batch.into_iter().filter(|index| {
                let node = &nodes[*index];
                node.nominated.is_empty() || self.check(cycle, prepared, node).is_ok()
            }));
        }
        self.visits += examined;
        if let Some(first_unwanted) = feasible.get(wanted) {
            examined = (first_unwanted + nodes.len() - start) % nodes.len();
            feasible.truncate(wanted);
        }
        Search { feasible, examined }
    }

    /// The total score of each node. `each` gets every scoring plugin's normalized scores, which are empty if all are 0.
    pub fn score(
        &mut self,
        cycle: &Cycle<'_>,
        feasible: &[&NodeInfo],
        mut each: impl FnMut(&[i64]),
    ) -> Vec<i64> {
        let mut totals = vec![0; feasible.len()];
        for (number, weight) in &cycle.settings.scores {
            let scores = self.slots[*number].score(cycle, feasible);
            for (total, score) in totals.iter_mut().zip(&scores) {
                *total += weight * score;
            }
            each(&scores);
        }
        totals
    }

    pub fn pre_bind(&self, cycle: &Cycle<'_>, prepared: &Prepared, node: &NodeInfo) -> PreBind {
        let mut all = PreBind::default();
        for number in &prepared.active {
            let own = self.plugin(*number).pre_bind(cycle, node);
            all.writes.extend(own.writes);
            all.expectations.extend(own.expectations);
            all.wait = all.wait.or(own.wait);
            all.deadline = all.deadline.into_iter().chain(own.deadline).min();
            all.extended_claim = all.extended_claim.or(own.extended_claim);
        }
        all
    }

    pub fn nomination_failed(&self, prepared: &Prepared) -> bool {
        let mut active = prepared.active.iter();
        active.any(|number| self.plugin(*number).nomination_failed())
    }
}

impl Slot {
    /// Removes the nodes that the plugin rejects.
    fn filter(&mut self, cycle: &Cycle<'_>, batch: &mut Vec<usize>) {
        let (plugin, nodes) = (&*self.plugin, cycle.cluster.nodes());
        let passes = |node: &NodeInfo| plugin.filter(cycle, node).is_ok();
        match shared(&mut self.shared, plugin.caching(), cycle) {
            None => batch.retain(|index| passes(&nodes[*index])),
            Some((shared, per_node)) => {
                shared.passes.resize(nodes.len(), (0, false));
                batch.retain(|index| cached(&mut shared.passes, per_node, &nodes[*index], passes));
            }
        }
    }

    fn score(&mut self, cycle: &Cycle<'_>, feasible: &[&NodeInfo]) -> Vec<i64> {
        if !self.plugin.pre_score(cycle, feasible) {
            return Vec::new();
        }
        let (plugin, feasible) = (&*self.plugin, feasible.iter());
        let score = |node: &NodeInfo| plugin.score(cycle, node);
        let mut scores: Vec<i64> = match shared(&mut self.shared, plugin.caching(), cycle) {
            None => feasible.map(|node| score(node)).collect(),
            Some((shared, per_node)) => {
                shared.scores.resize(cycle.cluster.nodes().len(), (0, 0));
                let scores = feasible.map(|node| cached(&mut shared.scores, per_node, node, score));
                scores.collect()
            }
        };
        plugin.normalize(&mut scores);
        scores
    }
}

/// The results that the pod may use, and whether they depend on a node's pods.
fn shared<'a>(
    known: &'a mut Vec<Shared>,
    caching: Caching,
    cycle: &Cycle<'_>,
) -> Option<(&'a mut Shared, bool)> {
    let (alike, per_node) = match caching {
        Caching::PerTemplate(alike) => (alike, false),
        Caching::PerNode(alike) => (alike, true),
        Caching::PerWorkload | Caching::Never => return None,
    };
    let found = known.iter().position(|shared| {
        let model = shared.model.pod();
        model.is_some_and(|model| model.scheduler == cycle.pod.scheduler && alike(model, cycle.pod))
    });
    let position = found.unwrap_or_else(|| {
        known.truncate(MAX_SHARED - 1);
        known.push(Shared {
            model: cycle.cached.clone(),
            passes: Vec::new(),
            scores: Vec::new(),
        });
        known.len() - 1
    });
    known[..=position].rotate_right(1);
    Some((&mut known[0], per_node))
}

fn cached<T: Copy>(
    results: &mut [(u32, T)],
    per_node: bool,
    node: &NodeInfo,
    compute: impl Fn(&NodeInfo) -> T,
) -> T {
    let version = if per_node { node.version } else { 1 };
    let result = &mut results[node.index];
    if result.0 != version {
        *result = (version, compute(node));
    }
    result.1
}
