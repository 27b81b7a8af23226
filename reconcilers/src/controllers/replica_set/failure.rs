//! Reports a refused creation or deletion of a pod as Kubernetes does: with an Event and the condition ReplicaFailure.

use super::{NAME, PODS, decode_spec, partition, pod, status};
use crate::runtime::{Draft, Refusal, Verb};
use crate::world::{CachedObject, World, resource};
use eventstore::Time;
use types::conditions::Condition;

pub fn report(world: &World, set: &CachedObject, refusal: &Refusal, now: Time) -> Vec<Draft> {
    let key = &set.object.key;
    let (action, why) = match (&*refusal.key.resource, refusal.verb) {
        // Each attempt has another pod name. Without it, repeated attempts count up one Event.
        (resource::PODS, Verb::Create) => (
            "creating",
            refusal
                .message
                .replace(&*refusal.key.name, &pod::generate_name(set)),
        ),
        (resource::PODS, Verb::Delete) => ("deleting", refusal.message.clone()),
        _ => return refusal.warning(NAME, world, key, now),
    };
    let event = refusal.warning_with(NAME, world, key, format!("Error {action}: {why}"), now);
    // The decision's own status was dropped, because it counted the refused pods.
    let status = decode_spec(set).ok().and_then(|(spec, selector)| {
        let (active, others) = partition(&PODS.claim(world, set, &selector).held);
        let failure = Condition::new(status::FAILURE, "True", refusal.verb.failure_reason(), why);
        status::write(
            set,
            &status::count(&spec, &active, &others, now),
            Some(&failure),
            now,
        )
    });
    status.into_iter().chain(event).collect()
}
