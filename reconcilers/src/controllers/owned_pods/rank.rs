//! Which pods go first when there are too many. Source: Kubernetes' ActivePodsWithRanks, KEP-2255 (pod deletion cost).

use super::OwnedPod;
use crate::world::{CachedObject, PodPhase, TypedView, World, resource};
use eventstore::Text;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// What is compared, in this order; the smallest goes first.
type Rank = (
    bool,
    u8,
    bool,
    i64,
    Reverse<usize>,
    Reverse<i64>,
    Reverse<i64>,
    Reverse<i64>,
    Text,
);

/// Sorts pods so that those to delete first come first. `crowds` may be empty, and then the nodes do not matter.
pub fn sort_for_deletion(pods: &mut [OwnedPod], crowds: &BTreeMap<Text, usize>) {
    pods.sort_by_cached_key(|held| rank(held, crowds));
}

fn rank(held: &OwnedPod, crowds: &BTreeMap<Text, usize>) -> Rank {
    let OwnedPod { cached, pod } = held;
    let cost = cached
        .meta
        .annotation("controller.kubernetes.io/pod-deletion-cost")
        .and_then(|cost| cost.parse::<i32>().ok())
        .unwrap_or(0);
    let phase = match pod.phase {
        PodPhase::Pending => 0,
        PodPhase::Unknown => 1,
        PodPhase::Running | PodPhase::Succeeded | PodPhase::Failed => 2,
    };
    (
        // One that no node has yet goes before one that runs.
        pod.node.is_some(),
        phase,
        pod.ready,
        i64::from(cost),
        // Doubled up on its node.
        Reverse(
            pod.node
                .as_ref()
                .and_then(|node| crowds.get(node))
                .copied()
                .unwrap_or(0),
        ),
        // Ready the shortest time.
        Reverse(pod.ready_since.map_or(i64::MAX, |since| since.ms())),
        Reverse(pod.restarts),
        // Newest.
        Reverse(cached.object.stamps.created.ms()),
        // So that the order is total.
        cached.object.key.name.clone(),
    )
}

/// How many active pods of this set, and of the other sets of its Deployment, are on each node.
pub fn crowds(world: &World, set: &CachedObject, active: &[OwnedPod]) -> BTreeMap<Text, usize> {
    let mut crowds: BTreeMap<Text, usize> = BTreeMap::new();
    let mut count = |node: &Option<Text>| {
        if let Some(node) = node {
            *crowds.entry(node.clone()).or_insert(0) += 1;
        }
    };
    active.iter().for_each(|held| count(&held.pod.node));
    let Some(owner) = set.meta.controller_uid() else {
        return crowds;
    };
    for sibling in world
        .controlled(owner, resource::REPLICA_SETS)
        .filter(|sibling| sibling.object.uid() != set.object.uid())
    {
        for cached in world.controlled(sibling.object.uid(), resource::PODS) {
            if let TypedView::Pod(pod) = &cached.view
                && pod.active(cached)
            {
                count(&pod.node);
            }
        }
    }
    crowds
}
