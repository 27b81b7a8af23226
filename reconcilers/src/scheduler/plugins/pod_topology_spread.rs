//! PodTopologySpread: enforces topology spread constraints with `DoNotSchedule`.
//! Source: Kubernetes' documentation, "Pod Topology Spread Constraints".

use super::node_affinity::matches_required;
use super::placed_pods::{PlacedPods, Summary, placed};
use super::taint_toleration::untolerated_taint;
use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Cycle, Plugin, PreFilter, Unfit};
use crate::world::{CachedObject, Pod, Spread};
use eventstore::Text;
use std::collections::BTreeMap;

const SKEWED: &str = "node(s) didn't match pod topology spread constraints";
const UNLABELLED: &str =
    "node(s) didn't match pod topology spread constraints (missing required label)";

#[derive(Clone, Debug, Default)]
pub struct PodTopologySpread {
    placed: PlacedPods<Counts>,
    /// For each constraint of the pod, how many matching pods a domain may have and still take this one.
    limits: Vec<i64>,
}

impl Plugin for PodTopologySpread {
    fn name(&self) -> &'static str {
        "PodTopologySpread"
    }

    fn pre_filter(&mut self, cycle: &Cycle<'_>) -> PreFilter {
        if constraints(cycle.pod).is_empty() {
            return PreFilter::Skip;
        }
        self.placed.select(cycle);
        self.limits = self.placed.current().limits(cycle);
        PreFilter::Run
    }

    fn filter(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> Result<(), Unfit> {
        let all = constraints(cycle.pod).iter().zip(&self.placed.current().0);
        for ((spread, counts), limit) in all.zip(&self.limits) {
            let Some(domain) = node.cached.meta.labels.get(&spread.topology_key) else {
                return Err(Unfit::because(UNLABELLED));
            };
            if counts.get(domain).copied().unwrap_or(0) > *limit {
                return Err(Unfit::because(SKEWED));
            }
        }
        Ok(())
    }

    fn reserve(&mut self, cycle: &Cycle<'_>, node: &NodeInfo) {
        self.placed.reserve(cycle, node);
    }
}

/// For each constraint of the pod, the number of matching pods in each eligible domain.
#[derive(Clone, Debug, Default)]
struct Counts(Vec<BTreeMap<Text, i64>>);

impl Summary for Counts {
    fn read(cycle: &Cycle<'_>) -> Self {
        let empty = constraints(cycle.pod).iter().map(|spread| {
            let domains = cycle
                .world
                .nodes()
                .filter_map(|(node, _)| domain(spread, cycle.pod, node));
            domains.map(|domain| (domain.clone(), 0)).collect()
        });
        let mut counts = Self(empty.collect());
        for (other, node) in placed(cycle.world, Some(&cycle.cached.object.key.namespace)) {
            counts.add(cycle, other, node);
        }
        counts
    }

    fn add(&mut self, cycle: &Cycle<'_>, other: &CachedObject, node: &CachedObject) {
        for (spread, counts) in constraints(cycle.pod).iter().zip(&mut self.0) {
            if spread.counts(cycle.cached, other)
                && let Some(count) =
                    domain(spread, cycle.pod, node).and_then(|domain| counts.get_mut(domain))
            {
                *count += 1;
            }
        }
    }
}

impl Counts {
    fn limits(&self, cycle: &Cycle<'_>) -> Vec<i64> {
        let limits = constraints(cycle.pod)
            .iter()
            .zip(&self.0)
            .map(|(spread, counts)| {
                let least = counts
                    .values()
                    .copied()
                    .min()
                    .filter(|_| counts.len() >= spread.min_domains);
                least.unwrap_or(0).saturating_add(spread.max_skew)
                    - i64::from(spread.counts(cycle.cached, cycle.cached))
            });
        limits.collect()
    }
}

fn constraints(pod: &Pod) -> &[Spread] {
    pod.topology
        .as_ref()
        .map_or(&[], |topology| &topology.spread)
}

/// The node's domain, if the node counts for this constraint.
fn domain<'a>(spread: &Spread, pod: &Pod, node: &'a CachedObject) -> Option<&'a Text> {
    let labels = &node.meta.labels;
    let eligible = constraints(pod)
        .iter()
        .all(|any| labels.contains_key(&any.topology_key))
        && (spread.node_affinity_policy.as_deref() == Some("Ignore")
            || matches_required(node, pod))
        && (spread.node_taints_policy.as_deref() != Some("Honor")
            || untolerated_taint(node.node()?, pod).is_none());
    labels.get(&spread.topology_key).filter(|_| eligible)
}
