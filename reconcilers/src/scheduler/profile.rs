//! A profile: the table of plugins and weights that the scheduler runs.

use super::framework::RoundPlugin;
use super::plugin::Plugin;
use super::plugins::{
    InterPodAffinity, NodeAffinity, NodePorts, NodeResourcesFit, NodeUnschedulable,
    PodTopologySpread, SelectorSpread, TaintToleration,
};
use std::fmt;

/// Filters run in the order of the rows. A node's score is the sum of each plugin's normalized score times its weight.
pub struct Profile {
    rows: Vec<Row>,
}

struct Row {
    name: &'static str,
    weight: u16,
    instantiate: Box<dyn Fn() -> Box<dyn RoundPlugin> + Send + Sync>,
}

/// Kubernetes' order and weights.
impl Default for Profile {
    fn default() -> Self {
        Self::empty()
            .with(NodeUnschedulable, 0)
            .with(TaintToleration, 3)
            .with(NodeAffinity, 2)
            .with(NodePorts, 0)
            .with(NodeResourcesFit::default(), 1)
            .with(PodTopologySpread::default(), 0)
            .with(InterPodAffinity::default(), 0)
            .with(SelectorSpread::default(), 2)
    }
}

impl Profile {
    pub fn empty() -> Self {
        Self { rows: Vec::new() }
    }

    /// Appends a plugin, or replaces the one of the same name in its place. With weight 0 the plugin does not score.
    #[must_use]
    pub fn with(
        mut self,
        plugin: impl Plugin + Clone + Send + Sync + 'static,
        weight: u16,
    ) -> Self {
        let row = Row {
            name: plugin.name(),
            weight,
            instantiate: Box::new(move || Box::new(plugin.clone())),
        };
        match self.rows.iter_mut().find(|known| known.name == row.name) {
            Some(known) => *known = row,
            None => self.rows.push(row),
        }
        self
    }

    /// Fresh plugins for one round, with their weights.
    pub(super) fn instantiate(&self) -> impl Iterator<Item = (Box<dyn RoundPlugin>, i64)> {
        self.rows
            .iter()
            .map(|row| ((row.instantiate)(), i64::from(row.weight)))
    }
}

impl fmt::Debug for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map()
            .entries(self.rows.iter().map(|row| (row.name, row.weight)))
            .finish()
    }
}
