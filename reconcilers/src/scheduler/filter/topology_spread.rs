//! Topology spread constraints with `DoNotSchedule`. Source: Kubernetes' documentation, "Pod Topology Spread Constraints".

use super::{node_affinity, taints};
use crate::world::{CachedObject, Pod, Spread, World};
use eventstore::Text;
use std::collections::BTreeMap;

const SKEWED: &str = "node(s) didn't match pod topology spread constraints";
const UNLABELLED: &str =
    "node(s) didn't match pod topology spread constraints (missing required label)";

/// For each of one pod's constraints, the matching pods in each eligible domain.
#[derive(Debug)]
pub struct TopologySpread(Vec<BTreeMap<Text, i64>>);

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
            || node_affinity::filter(node, pod).is_none())
        && (spread.node_taints_policy.as_deref() != Some("Honor")
            || taints::filter(node.node()?, pod).is_none());
    labels.get(&spread.topology_key).filter(|_| eligible)
}

impl TopologySpread {
    /// Every eligible domain, with no pod counted yet.
    pub fn new(world: &World, pod: &Pod) -> Self {
        let counts = constraints(pod).iter().map(|spread| {
            let domains = world
                .nodes()
                .filter_map(|(node, _)| domain(spread, pod, node));
            domains.map(|domain| (domain.clone(), 0)).collect()
        });
        Self(counts.collect())
    }

    /// Counts the pod `other`, which is on `node`.
    pub fn add(
        &mut self,
        (own, pod): (&CachedObject, &Pod),
        other: &CachedObject,
        node: &CachedObject,
    ) {
        for (spread, counts) in constraints(pod).iter().zip(&mut self.0) {
            if spread.counts(own, other)
                && let Some(count) =
                    domain(spread, pod, node).and_then(|domain| counts.get_mut(domain))
            {
                *count += 1;
            }
        }
    }

    /// For each constraint, how many pods a domain may already have and still take this one.
    pub fn limits(&self, (own, pod): (&CachedObject, &Pod)) -> Vec<i64> {
        let limits = constraints(pod)
            .iter()
            .zip(&self.0)
            .map(|(spread, counts)| {
                let least = counts
                    .values()
                    .copied()
                    .min()
                    .filter(|_| counts.len() >= spread.min_domains);
                least.unwrap_or(0).saturating_add(spread.max_skew)
                    - i64::from(spread.counts(own, own))
            });
        limits.collect()
    }

    pub fn filter(&self, pod: &Pod, limits: &[i64], node: &CachedObject) -> Option<&'static str> {
        let mut all = constraints(pod).iter().zip(&self.0).zip(limits);
        all.find_map(
            |((spread, counts), limit)| match node.meta.labels.get(&spread.topology_key) {
                None => Some(UNLABELLED),
                Some(domain) => {
                    (counts.get(domain).copied().unwrap_or(0) > *limit).then_some(SKEWED)
                }
            },
        )
    }
}
