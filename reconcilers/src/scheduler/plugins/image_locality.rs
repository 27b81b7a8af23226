//! ImageLocality: prefers the nodes that already have the pod's images. An image counts with its size times the share of the nodes
//! that have it, so that a rare image does not draw all its pods to one node.

use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Caching, Cycle, MAX_SCORE, Plugin, PreFilter};
use crate::world::ImageId;

/// Images below this total give no score.
const MIN_BYTES: i64 = 23 << 20;
/// The total for each container that gives `MAX_SCORE`.
const MAX_BYTES: i64 = 1000 << 20;

#[derive(Clone, Debug, Default)]
pub struct ImageLocality {
    /// The images of the pod that any node has, each with the number of those nodes.
    present: Vec<(ImageId, i64)>,
}

impl Plugin for ImageLocality {
    fn name(&self) -> &'static str {
        "ImageLocality"
    }

    fn caching(&self) -> Caching {
        Caching::PerTemplate(|a, b| a.images == b.images)
    }

    fn pre_filter(&mut self, _: &Cycle<'_>) -> PreFilter {
        PreFilter::Skip
    }

    fn pre_score(&mut self, cycle: &Cycle<'_>, _: &[&NodeInfo]) -> bool {
        let images = cycle.pod.images.iter();
        let counts = images.map(|image| (*image, cycle.world.images().nodes_with(*image)));
        self.present = counts.filter(|(_, nodes)| *nodes > 0).collect();
        !self.present.is_empty()
    }

    fn score(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> i64 {
        let all_nodes = cycle.cluster.nodes().len() as i64;
        let sizes = self.present.iter().filter_map(|(image, nodes)| {
            Some(node.node().images.size(*image)?.saturating_mul(*nodes) / all_nodes)
        });
        let most = MAX_BYTES * cycle.pod.images.len() as i64;
        let bytes = sizes.fold(0, i64::saturating_add).clamp(MIN_BYTES, most);
        MAX_SCORE * (bytes - MIN_BYTES) / (most - MIN_BYTES)
    }
}
