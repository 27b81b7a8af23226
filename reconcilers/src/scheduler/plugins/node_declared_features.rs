//! NodeDeclaredFeatures: a pod goes only to a node with the features that it needs (KEP-5328).

use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Caching, Cycle, Plugin, PreFilter, Unfit};

#[derive(Clone, Debug)]
pub struct NodeDeclaredFeatures;

impl Plugin for NodeDeclaredFeatures {
    fn name(&self) -> &'static str {
        "NodeDeclaredFeatures"
    }

    fn caching(&self) -> Caching {
        Caching::PerTemplate(|a, b| a.features == b.features)
    }

    fn pre_filter(&mut self, cycle: &Cycle<'_>) -> PreFilter {
        if cycle.pod.features.is_empty() {
            PreFilter::Skip
        } else {
            PreFilter::Run
        }
    }

    fn filter(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> Result<(), Unfit> {
        if cycle.pod.features.without(node.node().features).is_empty() {
            return Ok(());
        }
        Err(Unfit::unresolvable(
            "node(s) didn't match Pod's required features",
        ))
    }
}
