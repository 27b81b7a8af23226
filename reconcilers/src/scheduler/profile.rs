//! The table of plugins with their default order and weights. A stored configuration selects from it: see `settings`.

use super::plugin::Plugin;
use super::plugins::{
    BalancedAllocation, DynamicResources, ImageLocality, InterPodAffinity, NodeAffinity,
    NodeDeclaredFeatures, NodePorts, NodeResourcesFit, NodeUnschedulable, NodeVolumeLimits,
    PodTopologySpread, TaintToleration, VolumeBinding, VolumeRestrictions, VolumeZone,
};
use std::fmt;

/// Filters run in the order of the rows. A node's score is the sum of each plugin's normalized score times its weight.
pub struct Profile {
    rows: Vec<Row>,
}

struct Row {
    name: &'static str,
    weight: u16,
    instantiate: Box<dyn Fn() -> Box<dyn Plugin> + Send + Sync>,
}

/// Kubernetes' order and weights. Its plugins SchedulingGates, PrioritySort, DefaultPreemption and DefaultBinder are parts of the
/// scheduler itself, and NodeName has nothing to do, because a pod that names a node is already bound.
impl Default for Profile {
    fn default() -> Self {
        Self::empty()
            .with(NodeUnschedulable, 0)
            .with(TaintToleration, 3)
            .with(NodeAffinity, 2)
            .with(NodePorts, 0)
            .with(NodeResourcesFit, 1)
            .with(VolumeRestrictions::default(), 0)
            .with(NodeVolumeLimits::default(), 0)
            .with(VolumeBinding::default(), 0)
            .with(VolumeZone::default(), 0)
            .with(PodTopologySpread::default(), 2)
            .with(InterPodAffinity::default(), 2)
            .with(DynamicResources::default(), 2)
            .with(BalancedAllocation, 1)
            .with(ImageLocality::default(), 1)
            .with(NodeDeclaredFeatures, 0)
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

    /// Fresh plugins, in the order of the rows.
    pub(super) fn instantiate(&self) -> impl Iterator<Item = Box<dyn Plugin>> {
        self.rows.iter().map(|row| (row.instantiate)())
    }

    pub(super) fn weights(&self) -> Vec<(&'static str, i64)> {
        let rows = self.rows.iter();
        rows.map(|row| (row.name, row.weight.into())).collect()
    }
}

impl fmt::Debug for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.weights()).finish()
    }
}
