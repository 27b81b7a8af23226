//! NodeResourcesBalancedAllocation: prefers the nodes on which the pod brings the requested shares of cpu and memory closer together.

use super::node_resources_fit::scored_allocatable;
use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Caching, Cycle, MAX_SCORE, Plugin, PreFilter};

#[derive(Clone, Debug)]
pub struct BalancedAllocation;

impl Plugin for BalancedAllocation {
    fn name(&self) -> &'static str {
        "NodeResourcesBalancedAllocation"
    }

    fn caching(&self) -> Caching {
        Caching::PerNode(|a, b| a.requests == b.requests)
    }

    fn pre_filter(&mut self, _: &Cycle<'_>) -> PreFilter {
        PreFilter::Skip
    }

    /// A pod that requests none of the resources changes no balance.
    fn pre_score(&mut self, cycle: &Cycle<'_>, _: &[&NodeInfo]) -> bool {
        let mut resources = cycle.args().balanced_allocation.resources.iter();
        resources.any(|(name, _)| cycle.pod.requests.get(name) > 0)
    }

    fn score(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> i64 {
        let resources = cycle.args().balanced_allocation.resources.iter();
        let shares = Vec::from_iter(resources.filter_map(|(name, _)| {
            let allocatable = scored_allocatable(cycle.pod, node, name)?;
            let used = node.used.requested.get(name);
            let amounts = [used, used.saturating_add(cycle.pod.requests.get(name))];
            Some(amounts.map(|amount| (amount as f64 / allocatable as f64).min(1.0)))
        }));
        let [without, with] = [0, 1].map(|case| balance(shares.iter().map(|share| share[case])));
        MAX_SCORE / 2 + (MAX_SCORE / 2 + with - without) / 2
    }
}

/// `MAX_SCORE` less the standard deviation in percent. IEEE 754 fixes the results of these operations, so all machines agree.
fn balance(shares: impl ExactSizeIterator<Item = f64> + Clone) -> i64 {
    let count = shares.len().max(1) as f64;
    let mean = shares.clone().sum::<f64>() / count;
    let squares: f64 = shares.map(|share| (share - mean) * (share - mean)).sum();
    ((1.0 - (squares / count).sqrt()) * MAX_SCORE as f64) as i64
}
