//! The controllers of ResourceClaims: they are made from `templates`, keep their `reservations` while pods need them, and lose their pods
//! to the `taints` of their devices.

pub mod reservations;
pub mod taint_rules;
pub mod taints;
pub mod templates;

use crate::world::CachedObject;

/// On a claim that was made for a pod: the name of the pod's entry.
const ENTRY_ANNOTATION: &str = "resource.kubernetes.io/pod-claim-name";

/// Whether none of its containers runs, or ever will.
fn is_done(cached: &CachedObject) -> bool {
    cached
        .pod()
        .is_some_and(|pod| pod.finished() || (cached.object.is_terminating() && pod.node.is_none()))
}
