//! The garbage collector: deletes objects whose owners are gone, and carries out foreground and orphaning deletions.
//!
//! Owners are identified by uid, so a recreated owner does not inherit dependents. An owner counts as gone only if that can be proven;
//! a reference that cannot be resolved keeps its dependent. Follows Kubernetes' pkg/controller/garbagecollector.

use super::aggregated;
use super::served_kinds::{ESTABLISHED, ServedKinds, serving_changed};
use crate::runtime::budget::{self, Budget};
use crate::runtime::change::{Write, delete, delete_with, unchanged, update};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Delta, Index, Owner, World, resource};
use eventstore::{Intent, Key, Time};
use std::collections::BTreeSet;
use std::sync::Arc;
use types::definition::{DEFINITIONS, resource_of};
use types::deletion::{DeleteOptions, FOREGROUND, ORPHAN, Propagation};
use uuid::Uuid;

pub const NAME: &str = "generic-garbage-collector";

/// How many dependents one decision of an owner changes; more follow in the next.
const MAX_ORPHANS: usize = 500;

/// How many waiting owners the search for an ownership cycle visits.
const MAX_CYCLE_SEARCH: usize = 1_000;

#[derive(Debug)]
pub struct GarbageCollector {
    pub kinds: ServedKinds,
}

impl Reconciler for GarbageCollector {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::ANY)
            .only(|cached, _| !cached.meta.owners.is_empty() || cached.object.is_terminating())
            .when(|delta, _| ownership_changed(delta))
            .watches(resource::ANY, terminating_owners)
            .watches(resource::ANY, dependents_of_deleted)
            .watches(DEFINITIONS, affected_by_definition)
            .when(serving_changed)
            .watches(aggregated::API_SERVICES, aggregated::affected)
            .watches(resource::NAMESPACES, aggregated::affected)
    }

    fn indexes(&self) -> Vec<Index> {
        vec![ESTABLISHED]
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, _: Time) -> Decision {
        let Some(cached) = world
            .get(key)
            .filter(|cached| self.kinds.serves(world, cached))
        else {
            return Decision::nothing();
        };
        if !cached.object.is_terminating() {
            return hold_or_collect(world, &self.kinds, cached);
        }
        if cached.meta.has_finalizer(ORPHAN) {
            return orphan(world, &self.kinds, cached);
        }
        if cached.meta.has_finalizer(FOREGROUND) {
            return wait_for_dependents(world, &self.kinds, cached);
        }
        Decision::nothing()
    }
}

/// False for an update that changes nothing that the collector reads.
fn ownership_changed(delta: &Delta) -> bool {
    delta.update().is_none_or(|(before, after)| {
        before.object.uid() != after.object.uid()
            || before.meta.owners != after.meta.owners
            || aggregated::is_swept(before) != aggregated::is_swept(after)
            || before.meta.finalizers != after.meta.finalizers
            || before.object.is_terminating() != after.object.is_terminating()
    })
}

/// Terminating owners may be waiting for this dependent to be removed or to drop its reference.
fn terminating_owners(delta: &Delta, world: &World) -> Vec<Key> {
    let uids = delta
        .before
        .iter()
        .flat_map(|before| before.meta.owner_uids());
    uids.filter_map(|uid| world.of_uid(uid))
        .filter(|owner| owner.object.is_terminating())
        .map(|owner| owner.object.key.clone())
        .collect()
}

/// The dependents of an object that was removed, has just become terminating, or has begun to wait for them.
fn dependents_of_deleted(delta: &Delta, world: &World) -> Vec<Key> {
    let deleted = match (&delta.before, &delta.after) {
        (Some(before), None) => before,
        (Some(before), Some(after))
            if after.object.is_terminating()
                && (!before.object.is_terminating()
                    || before.object.uid() != after.object.uid()
                    || waits_for_dependents(before) != waits_for_dependents(after)) =>
        {
            after
        }
        _ => return Vec::new(),
    };
    let dependents = world.dependents(deleted.object.uid());
    dependents
        .map(|dependent| dependent.object.key.clone())
        .collect()
}

/// What may be decided otherwise once a resource is served or no longer is: its own objects, the dependents of its group's kinds, and
/// owners that wait. This scans all objects, because definitions change rarely.
fn affected_by_definition(delta: &Delta, world: &World) -> Vec<Key> {
    let resource = resource_of(&delta.key.name);
    let group = resource.split_inclusive('/').next().unwrap_or_default();
    let affected = world.objects().filter(|cached| {
        let is_instance = *cached.object.key.resource == resource;
        let mut owners = cached.meta.owners.iter();
        cached.object.is_terminating()
            || owners.any(|owner| is_instance || owner.api_version.starts_with(group))
    });
    affected.map(|cached| cached.object.key.clone()).collect()
}

/// Whether the collector has yet to delete this object, or to take an absent owner out of it.
pub(super) fn has_absent_owner(world: &World, kinds: &ServedKinds, cached: &CachedObject) -> bool {
    let mut owners = cached.meta.owners.iter();
    !cached.object.is_terminating()
        && kinds.serves(world, cached)
        && owners.any(|owner| state(world, kinds, cached, owner) == State::Gone)
}

/// What there is of an owner that a reference names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// It is there and holds its dependents, or it cannot be proven absent.
    Holds,
    /// It is there, and waits for this dependent to go.
    Waits,
    /// There is no such object.
    Gone,
}

fn state(world: &World, kinds: &ServedKinds, dependent: &CachedObject, owner: &Owner) -> State {
    let Some(uid) = owner.uid else {
        return State::Holds;
    };
    let cluster_scoped = dependent.object.key.namespace.is_empty();
    match world.of_uid(uid) {
        Some(found) if found.may_own(dependent) => {
            if waits_for_dependents(found) {
                State::Waits
            } else {
                State::Holds
            }
        }
        Some(_) if cluster_scoped => State::Holds,
        // An owner in another namespace counts as absent, as in Kubernetes.
        Some(_) | None => {
            // A cluster-scoped dependent does not say which namespace to look in.
            match kinds.is_namespaced(world, &owner.api_version, &owner.kind) {
                Some(namespaced) if !(namespaced && cluster_scoped) => State::Gone,
                Some(_) | None => State::Holds,
            }
        }
    }
}

fn hold_or_collect(world: &World, kinds: &ServedKinds, cached: &Arc<CachedObject>) -> Decision {
    if cached.meta.owners.is_empty() {
        return Decision::nothing();
    }
    let states: Vec<State> = cached
        .meta
        .owners
        .iter()
        .map(|owner| state(world, kinds, cached, owner))
        .collect();
    if states.iter().all(|state| *state == State::Holds) {
        return Decision::nothing();
    }
    let lacking: Vec<&Owner> = cached
        .meta
        .owners
        .iter()
        .zip(&states)
        .filter(|(_, state)| **state != State::Holds)
        .map(|(owner, _)| owner)
        .collect();
    let owner = lacking
        .first()
        .map_or_default(|owner| format!("{}/{}", owner.kind, owner.name));
    let write = if states.contains(&State::Holds) {
        // Another owner holds it: only the references to those that are gone, or wait for it, go.
        without_owners(cached, &lacking)
    } else if states.contains(&State::Waits)
        && world.dependents(cached.object.uid()).next().is_some()
        && !cached.is_namespace()
    {
        // It is waited for, and has dependents of its own: they go first, too. A namespace waits for what lies in it anyway.
        delete_in_foreground(cached)
    } else {
        delete(cached)
    };
    Decision::propose(Draft {
        intent: Intent::Collect {
            owner: owner.into(),
        },
        expectations: vec![unchanged(cached)],
        writes: vec![write],
    })
}

fn without_owners(cached: &CachedObject, lacking: &[&Owner]) -> Write {
    let mut object = cached.object.to_value();
    let uids: Vec<String> = lacking
        .iter()
        .filter_map(|owner| Some(owner.uid?.to_string()))
        .collect();
    if let Some(owners) = object["metadata"]["ownerReferences"].as_array_mut() {
        owners.retain(|owner| {
            owner["uid"]
                .as_str()
                .is_none_or(|uid| !uids.iter().any(|lacking| lacking == uid))
        });
    }
    update(cached, object)
}

fn delete_in_foreground(cached: &CachedObject) -> Write {
    let options = DeleteOptions {
        propagation: Some(Propagation::Foreground),
        ..DeleteOptions::default()
    };
    delete_with(cached, options)
}

/// Takes the owner's references out of its dependents, then its own finalizer.
fn orphan(world: &World, kinds: &ServedKinds, owner: &Arc<CachedObject>) -> Decision {
    let uid = owner.object.uid();
    let mut drafts = Vec::new();
    let dependents = world
        .dependents(uid)
        .filter(|cached| kinds.serves(world, cached));
    let mut budget = Budget(budget::DECISION);
    for dependent in dependents
        .take(MAX_ORPHANS)
        .take_while(|it| budget.admits(it.weight()))
    {
        let held: Vec<&Owner> = dependent
            .meta
            .owners
            .iter()
            .filter(|reference| reference.uid == Some(uid))
            .collect();
        drafts.push(Draft {
            intent: Intent::Reconcile {
                what: format!("orphan {}", dependent.object.key.name).into(),
            },
            expectations: vec![unchanged(dependent)],
            writes: vec![without_owners(dependent, &held)],
        });
    }
    if drafts.is_empty() {
        return release(world, owner, ORPHAN);
    }
    Decision {
        drafts,
        ..Decision::default()
    }
}

fn wait_for_dependents(world: &World, kinds: &ServedKinds, owner: &Arc<CachedObject>) -> Decision {
    let uid = owner.object.uid();
    let blocks = |cached: &&Arc<CachedObject>| {
        cached
            .meta
            .owners
            .iter()
            .any(|reference| reference.uid == Some(uid) && reference.block_owner_deletion)
    };
    // A dependent with an invalid reference may never be collected, so it must not block.
    let dependents = world
        .dependents(uid)
        .filter(|cached| owner.may_own(cached) && kinds.serves(world, cached));
    // In a cycle, a dependent waits for this owner in turn, and neither would ever go.
    let waiting = waiting_owners(world, owner);
    let left = dependents
        .filter(blocks)
        .filter(|cached| !waiting.contains(&cached.object.uid()))
        .count();
    if left > 0 {
        return Decision::wait(Waiting::Dependents { left });
    }
    release(world, owner, FOREGROUND)
}

fn release(world: &World, owner: &CachedObject, finalizer: &str) -> Decision {
    match aggregated::awaited(world, owner) {
        Some(services) => Decision::wait(Waiting::AggregatedObjects { services }),
        None => Decision::propose(without_finalizer(owner, finalizer)),
    }
}

fn waits_for_dependents(cached: &CachedObject) -> bool {
    cached.object.is_terminating() && cached.meta.has_finalizer(FOREGROUND)
}

/// The objects whose foreground deletion waits for this one, directly or through others.
fn waiting_owners(world: &World, dependent: &CachedObject) -> BTreeSet<Uuid> {
    let (mut found, mut unvisited) = (BTreeSet::new(), vec![dependent]);
    while let Some(cached) = unvisited.pop().filter(|_| found.len() < MAX_CYCLE_SEARCH) {
        let references = cached.meta.owners.iter();
        let blocked = references.filter(|reference| reference.block_owner_deletion);
        for owner in blocked.filter_map(|reference| world.of_uid(reference.uid?)) {
            if owner.may_own(cached)
                && waits_for_dependents(owner)
                && found.insert(owner.object.uid())
            {
                unvisited.push(owner);
            }
        }
    }
    found
}

/// The owner without a finalizer; when that was the last thing to hold it, it goes.
fn without_finalizer(owner: &CachedObject, finalizer: &str) -> Draft {
    let grace_left = owner
        .object
        .stamps
        .deletion
        .is_some_and(|deletion| deletion.grace_s > 0);
    let is_last = owner.finalizers().all(|other| other == finalizer) && !grace_left;
    let intent = if is_last {
        Intent::Remove {
            reason: format!("the finalizer {finalizer} is done").into(),
        }
    } else {
        Intent::Reconcile {
            what: format!("take off the finalizer {finalizer}").into(),
        }
    };
    let mut object = owner.object.to_value();
    if let Some(finalizers) = object["metadata"]["finalizers"].as_array_mut() {
        finalizers.retain(|other| other != finalizer);
    }
    Draft {
        intent,
        expectations: vec![unchanged(owner)],
        writes: vec![update(owner, object)],
    }
}
