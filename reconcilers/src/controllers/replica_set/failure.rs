//! Reports a refused creation or deletion of a pod as Kubernetes does: with an Event and the condition ReplicaFailure.

use super::{ReplicaSets, status};
use crate::controllers::owned_pods::{OwnedPod, failure};
use crate::runtime::{Draft, Refusal};
use crate::world::{CachedObject, World};
use eventstore::Time;
use types::conditions::Condition;

pub fn report(
    controller: &ReplicaSets,
    world: &World,
    set: &CachedObject,
    refusal: &Refusal,
    now: Time,
) -> Vec<Draft> {
    // The decision's own status was dropped, because it counted the refused pods.
    let status = failure::cause(refusal).and_then(|why| {
        let (spec, selector) = (controller.decode_spec)(set).ok()?;
        let held = controller.pods.claim(world, set, &selector).held;
        let (active, others): (Vec<_>, Vec<_>) = OwnedPod::all(&held).partition(OwnedPod::active);
        let failure = Condition::new(status::FAILURE, "True", refusal.verb.failure_reason(), why);
        let counted = status::count(world, &spec, &active, &others, now);
        status::write(set, &counted, Some(&failure), now)
    });
    let event = failure::warning(controller.name, world, &set.object.key, refusal, now);
    status.into_iter().chain(event).collect()
}
