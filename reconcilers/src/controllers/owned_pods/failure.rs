//! Reports a refused creation or deletion of a pod with the Event FailedCreate or FailedDelete, as Kubernetes does.

use crate::runtime::{Draft, Refusal, Verb};
use crate::world::{World, resource};
use eventstore::{Key, Time};

/// The length of a generated name's suffix.
const SUFFIX_LENGTH: usize = 5;

/// Why a pod with a generated name was not created or deleted. None for any other refusal.
pub fn cause(refusal: &Refusal) -> Option<String> {
    let name = &*refusal.key.name;
    match (&*refusal.key.resource, refusal.verb) {
        // Each attempt has another suffix. Without it, repeated attempts count up one Event.
        (resource::PODS, Verb::Create) => {
            let prefix = name.get(..name.len().checked_sub(SUFFIX_LENGTH)?)?;
            Some(refusal.message.replace(name, prefix))
        }
        (resource::PODS, Verb::Delete) => Some(refusal.message.clone()),
        _ => None,
    }
}

/// The Warning Event on `owner` for any refusal: "Error creating: …" and "Error deleting: …" for pods, and the usual one otherwise.
pub fn warning(
    component: &str,
    world: &World,
    owner: &Key,
    refusal: &Refusal,
    now: Time,
) -> Vec<Draft> {
    let message = match (cause(refusal), refusal.verb) {
        (None, _) => return refusal.warning(component, world, owner, now),
        (Some(why), Verb::Create) => format!("Error creating: {why}"),
        (Some(why), _) => format!("Error deleting: {why}"),
    };
    Vec::from_iter(refusal.warning_with(component, world, owner, message, now))
}
