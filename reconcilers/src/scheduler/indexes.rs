//! The scheduler's indexes. A pod that is bound at its first attempt enters none of them, unless it belongs to a group.

use super::{pod_group, settings};
use crate::world::{CachedObject, Index, Pod, World, resource};
use eventstore::{Key, Text};
use std::sync::Arc;

pub const ALL: [Index; 4] = [PARKED, NOMINATED, pod_group::MEMBERS, settings::PROFILES];

/// A plain set: all members share the empty index key.
const PARKED: Index = Index {
    resource: resource::PODS,
    name: "parked",
    keys: |cached| Vec::from_iter(is_parked(cached).then(Text::default)),
};

const NOMINATED: Index = Index {
    resource: resource::PODS,
    name: "nominated",
    keys: |cached| Vec::from_iter(nomination(cached).cloned()),
};

/// The pod, if it needs a node: it is unbound, and neither finished nor being deleted.
pub fn unbound(cached: &CachedObject) -> Option<&Pod> {
    let pod = cached.pod()?;
    (pod.node.is_none() && pod.active(cached)).then_some(pod)
}

pub fn nomination(cached: &CachedObject) -> Option<&Text> {
    unbound(cached)?.nominated.as_ref()
}

/// The message of the condition PodScheduled, if that says Unschedulable.
pub fn unschedulable_message(pod: &Pod) -> Option<&str> {
    let (status, reason, message) = pod.scheduled.as_ref()?;
    (status == "False" && reason == "Unschedulable").then_some(message.as_str())
}

/// Whether the pod's status shows a failed attempt. Any other unbound pod is queued, or will be when that status is written.
pub fn is_parked(cached: &CachedObject) -> bool {
    unbound(cached)
        .is_some_and(|pod| pod.nominated.is_some() || unschedulable_message(pod).is_some())
}

pub fn parked(world: &World) -> impl Iterator<Item = &Arc<CachedObject>> {
    world.lookup(&PARKED, "")
}

/// (node, pod) of every nomination.
pub fn nominated(world: &World) -> impl Iterator<Item = (&Text, &Arc<CachedObject>)> {
    world.lookup_prefix(&NOMINATED, "")
}

pub fn nominated_for(world: &World, node: &str) -> Vec<Key> {
    let pods = world.lookup(&NOMINATED, node);
    pods.map(|cached| cached.object.key.clone()).collect()
}

/// PrioritySort: higher priority first, then the older pod.
pub fn queue_order(cached: &CachedObject) -> (i64, i64) {
    let priority = cached.pod().map_or(0, |pod| pod.priority);
    (-priority, cached.object.stamps.created.ms())
}
