//! Deletes the custom resources of a terminating definition, respecting their finalizers, then removes the definition's own.
//!
//! No object can be added meanwhile, because every creation expects its definition not to be terminating.

use crate::controllers::garbage_collector::has_absent_owner;
use crate::controllers::served_kinds::{Definition, ServedKinds};
use crate::runtime::change::{delete, unchanged, update, update_status};
use crate::runtime::{Decision, Draft, Waiting};
use crate::world::{CachedObject, Delta, Index, Owner, World};
use eventstore::{Intent, Key, Text, Time};
use serde_json::Value;
use types::conditions::{self, Condition};
use types::definition::{DEFINITIONS, resource_of};

const FINALIZER: &str = "customresourcecleanup.apiextensions.k8s.io";
/// How many objects one decision deletes; more follow once these are folded.
const MAX_DELETIONS: usize = 1_000;

/// The definitions that are being cleaned up, all under the empty key.
pub(super) const TERMINATING: Index = Index {
    resource: DEFINITIONS,
    name: "terminating",
    keys: |cached| Vec::from_iter(is_cleaned_up(cached).then(Text::default)),
};

fn is_cleaned_up(cached: &CachedObject) -> bool {
    cached.object.is_terminating() && cached.meta.has_finalizer(FINALIZER)
}

fn is_in_group(owner: &Owner, group: &str) -> bool {
    owner
        .api_version
        .split_once('/')
        .is_some_and(|(own, _)| own == group)
}

/// The terminating definitions that may wait for the changed object, as their custom resource or as a dependent of one.
pub(super) fn waiting_for(delta: &Delta, world: &World) -> Vec<Key> {
    let keys = world
        .lookup(&TERMINATING, "")
        .map(|cached| &cached.object.key);
    let waiting = keys.filter(|key| {
        let group = key.name.split_once('.').map_or("", |(_, group)| group);
        let mut owners = delta.before.iter().flat_map(|before| &before.meta.owners);
        *delta.key.resource == resource_of(&key.name)
            || owners.any(|owner| is_in_group(owner, group))
    });
    waiting.cloned().collect()
}

pub(super) fn decide(
    world: &World,
    kinds: &ServedKinds,
    cached: &CachedObject,
    definition: &Definition,
    now: Time,
) -> Decision {
    if !is_cleaned_up(cached) {
        return Decision::nothing();
    }
    let name = &cached.object.key.name;
    let resource = resource_of(name);
    if kinds.is_builtin(&resource) {
        let message = "instances overlap with built-in resources in storage";
        return finish(cached, "OverlappingBuiltInResource", message, now);
    }
    if !definition.is_established() {
        return finish(
            cached,
            "NeverEstablished",
            "resource was never established",
            now,
        );
    }
    let left = match world.list(&resource, None).count() {
        0 => uncollected_dependents(world, kinds, definition),
        left => left,
    };
    if left == 0 {
        return finish(
            cached,
            "InstanceDeletionCompleted",
            "removed all instances",
            now,
        );
    }
    let live = world
        .list(&resource, None)
        .filter(|one| !one.object.is_terminating());
    let mut drafts = Vec::from_iter(live.take(MAX_DELETIONS).map(|instance| Draft {
        intent: Intent::Collect {
            owner: format!("CustomResourceDefinition/{name}").into(),
        },
        expectations: vec![unchanged(instance)],
        writes: vec![delete(instance)],
    }));
    if drafts.is_empty() {
        let (reason, message) = (
            "InstanceDeletionInProgress",
            "CustomResource deletion is in progress",
        );
        let condition = Condition::new("Terminating", "True", reason, message);
        let mut object = cached.object.to_value();
        if conditions::set(&mut object["status"], &condition, &Value::Null, now) {
            drafts.push(Draft {
                intent: Intent::Status,
                expectations: vec![unchanged(cached)],
                writes: vec![update_status(cached, object)],
            });
        }
    }
    Decision {
        drafts,
        waiting: Some(Waiting::Dependents { left }),
        requeue_at: None,
    }
}

/// The garbage collector can prove an owner absent only while its kind is served, so the definition stays until it has done so.
fn uncollected_dependents(world: &World, kinds: &ServedKinds, definition: &Definition) -> usize {
    let is_instance = |owner: &Owner| {
        *owner.kind == definition.status.accepted_names.kind
            && is_in_group(owner, &definition.spec.group)
    };
    let dependents = world
        .objects()
        .filter(|one| one.meta.owners.iter().any(is_instance));
    dependents
        .filter(|one| has_absent_owner(world, kinds, one))
        .count()
}

/// Removes the finalizer. If others remain, the condition Terminating says that the cleanup is over.
fn finish(cached: &CachedObject, reason: &str, message: &str, now: Time) -> Decision {
    let mut object = cached.object.to_value();
    let mut writes = Vec::new();
    let intent = if cached.meta.finalizers.iter().all(|name| name == FINALIZER) {
        Intent::Remove {
            reason: message.into(),
        }
    } else {
        let condition = Condition::new("Terminating", "False", reason, message);
        conditions::set(&mut object["status"], &condition, &Value::Null, now);
        writes.push(update_status(cached, object.clone()));
        Intent::Reconcile {
            what: format!("take off the finalizer {FINALIZER}").into(),
        }
    };
    if let Some(finalizers) = object["metadata"]["finalizers"].as_array_mut() {
        finalizers.retain(|name| name != FINALIZER);
    }
    writes.push(update(cached, object));
    Decision::propose(Draft {
        intent,
        expectations: vec![unchanged(cached)],
        writes,
    })
}
