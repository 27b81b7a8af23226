//! Keeps a claim reserved for the pods that may use its devices, and gives the devices back with the last reservation.

use eventstore::{Intent, Key, Time};
use serde_json::Value;
use types::json::{ensure_list, ensure_map, text};
use types::pod::PodResourceClaim;

use super::{ENTRY_ANNOTATION, is_done};
use crate::devices::claim::{Claim, MAX_CONSUMERS, consumer};
use crate::devices::{self, CLAIMS, USERS, extended, has_all_features};
use crate::runtime::change::{delete, unchanged, update, update_status};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers};
use crate::scheduler;
use crate::world::{CachedObject, Delta, Index, World, resource};

#[derive(Debug)]
pub struct Reservations;

impl Reconciler for Reservations {
    fn name(&self) -> &'static str {
        "resource-claim-controller"
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(CLAIMS).watches(resource::PODS, |delta, world| {
            let mut keys = claims_of_pod(delta, world);
            keys.extend(unnamed_claims(delta, world));
            keys
        })
    }

    fn indexes(&self) -> Vec<Index> {
        vec![USERS]
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, _: Time) -> Decision {
        let Some((cached, Ok(claim))) = world.get(key).map(|it| (it, Claim::read(it))) else {
            return Decision::nothing();
        };
        let (mut consumers, mut expectations) =
            (claim.status.reserved_for.clone(), vec![unchanged(cached)]);
        consumers.retain(|it| {
            let is_pod = it["resource"] == "pods" && text(&it["apiGroup"]).is_empty();
            let pod = text(&it["uid"])
                .parse()
                .ok()
                .and_then(|uid| world.of_uid(uid));
            let stays = !is_pod || pod.is_some_and(|it| !is_done(it) && !is_stuck(world, it));
            expectations.extend(pod.filter(|_| !stays).map(|it| unchanged(it)));
            stays
        });
        // A pod that names its node has not passed the scheduler.
        for pod in
            devices::users(world, key).filter(|it| !is_done(it) && !claim.is_reserved_for(it))
        {
            if claim.status.allocation.is_some()
                && pod.pod().is_some_and(|it| it.node.is_some())
                && consumers.len() < MAX_CONSUMERS
                && !cached.object.is_terminating()
            {
                consumers.push(consumer(pod));
            }
        }
        let has_changed = consumers != claim.status.reserved_for;
        let is_released = consumers.is_empty()
            && cached.meta.has_finalizer(PodResourceClaim::FINALIZER)
            && (has_changed || cached.object.is_terminating());
        let (what, writes) = if is_released {
            let mut object = with_consumers(cached, consumers);
            ensure_map(&mut object["status"]).shift_remove("allocation");
            let status = update_status(cached, object.clone());
            ensure_list(&mut object["metadata"]["finalizers"])
                .retain(|it| it != PodResourceClaim::FINALIZER);
            (
                "give its devices back",
                [status, update(cached, object)]
                    .into_iter()
                    .chain(is_left_over(world, cached).then(|| delete(cached)))
                    .collect(),
            )
        } else if has_changed {
            (
                "reserve it for the pods that use it",
                vec![update_status(cached, with_consumers(cached, consumers))],
            )
        } else if consumers.is_empty() && is_left_over(world, cached) {
            let what = if world.controller_of(cached).is_some_and(|it| is_done(it)) {
                "delete it, because its pod is done"
            } else {
                "delete it, because its pod fits no node"
            };
            (what, vec![delete(cached)])
        } else {
            return Decision::nothing();
        };
        Decision::propose(Draft {
            intent: Intent::Reconcile { what: what.into() },
            expectations,
            writes,
        })
    }
}

/// It fits no node, perhaps because its devices tie it to one.
fn is_stuck(world: &World, pod: &CachedObject) -> bool {
    scheduler::queue_of(pod, world) == Some("unschedulable")
        && pod.pod().is_some_and(|it| it.nominated.is_none())
}

/// Whether it was made for a pod that has no more use for it. A claim for extended resources suits only some nodes, so a pod that is
/// scheduled again gets a new one.
fn is_left_over(world: &World, claim: &CachedObject) -> bool {
    let Some(pod) = world.controller_of(claim) else {
        return false;
    };

    let is_unused = if extended::is_extended_claim(claim) && has_all_features(world) {
        is_done(pod) || is_stuck(world, pod)
    } else {
        is_done(pod) && claim.meta.annotation(ENTRY_ANNOTATION).is_some()
    };
    is_unused && !claim.object.is_terminating()
}

fn with_consumers(claim: &CachedObject, consumers: Vec<Value>) -> Value {
    let mut object = claim.object.to_value();
    let status = ensure_map(&mut object["status"]);
    if consumers.is_empty() {
        status.shift_remove("reservedFor");
    } else {
        status.insert("reservedFor".to_owned(), consumers.into());
    }
    object
}

pub(super) fn claims_of_pod(delta: &Delta, _: &World) -> Vec<Key> {
    let pods = delta.versions();
    pods.flat_map(|pod| devices::claim_keys(pod)).collect()
}

/// A recovery without nodes resets a pod's status, which then no longer names the claim for its extended resources.
fn unnamed_claims(delta: &Delta, world: &World) -> Vec<Key> {
    let pod = delta.after.as_deref().filter(|cached| {
        let pod = cached.pod();
        pod.is_some_and(|it| {
            it.extended_claim.is_none() && extended::requested(it).next().is_some()
        })
    });
    let claims = pod
        .into_iter()
        .flat_map(|it| extended::claims_of(world, it));
    claims.map(|it| it.object.key.clone()).collect()
}
