//! A claim's condition `Unused`, whose `lastTransitionTime` says since when no pod has needed the claim.

use crate::world::{CachedObject, World};
use eventstore::{Time, VERSION_KUBERNETES_1_38};
use serde_json::{Value, json};
use types::conditions::{self, Condition};

pub const UNUSED: &str = "Unused";

/// Whether the format level allows the condition.
pub fn is_use_recorded(world: &World) -> bool {
    world.level >= VERSION_KUBERNETES_1_38
}

/// Sets the condition in `status`, the claim's next status, if the claim is bound. True if that has changed it. Needs `PODS_BY_CLAIM`.
pub fn record_use(world: &World, claim: &CachedObject, status: &mut Value, now: Time) -> bool {
    if !is_use_recorded(world) || claim.object.is_terminating() || status["phase"] != "Bound" {
        return false;
    }

    let condition = if is_used(world, claim) {
        let message = "A pod is currently referencing this PVC";
        Condition::new(UNUSED, "False", "PodUsingPVC", message)
    } else {
        let message = "No pods are currently referencing this PVC";
        Condition::new(UNUSED, "True", "NoPodsUsingPVC", message)
    };
    if conditions::find(status, UNUSED).is_some_and(|it| it["status"] == condition.status) {
        return false;
    }
    conditions::set(status, &condition, &json!({"lastProbeTime": null}), now)
}

/// A pod counts from its creation, even without a node, until it has finished or is gone.
fn is_used(world: &World, claim: &CachedObject) -> bool {
    let key = &claim.object.key;
    world.pods_using(key).any(|(cached, pod)| {
        let is_owner = claim.meta.controller_uid() == Some(cached.object.uid());
        let mut named = pod.claims.iter().filter(|named| named.name == key.name);
        !pod.finished() && named.any(|named| !named.ephemeral || is_owner)
    })
}
