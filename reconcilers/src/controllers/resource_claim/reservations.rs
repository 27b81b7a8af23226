//! Keeps a claim reserved for the pods that may use its devices, and gives the devices back with the last reservation.

use eventstore::{Intent, Key, Time};
use serde_json::Value;
use types::json::{ensure_list, ensure_map, text};
use types::pod::PodResourceClaim;

use super::{ENTRY_ANNOTATION, is_done};
use crate::devices::claim::{Claim, MAX_CONSUMERS, consumer};
use crate::devices::{self, CLAIMS, USERS};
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
        Triggers::for_resource(CLAIMS).watches(resource::PODS, claims_of_pod)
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
            ("delete it, because its pod is done", vec![delete(cached)])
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

fn is_left_over(world: &World, claim: &CachedObject) -> bool {
    !claim.object.is_terminating()
        && world.controller_of(claim).is_some_and(|it| is_done(it))
        && claim.object.to_value()["metadata"]["annotations"][ENTRY_ANNOTATION].is_string()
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
    delta
        .versions()
        .flat_map(|pod| {
            devices::entries(pod)
                .iter()
                .filter_map(|it| devices::claim_key(pod, it))
        })
        .collect()
}
