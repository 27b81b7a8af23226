//! Evicts the pods of a claim whose device has a NoExecute taint that the claim does not tolerate, or no longer does (KEP-5055).

use eventstore::{Intent, Key, Text, Time};
use serde_json::json;
use types::conditions::{self, Condition};
use types::json::{items, text};

use super::is_done;
use crate::devices::claim::{Allocated, Claim};
use crate::devices::inventory::Slice;
use crate::devices::{self, CLAIMS, HOLDERS, SLICES, USERS, device_id};
use crate::runtime::budget::{self, Budget};
use crate::runtime::change::{delete, unchanged, update_status};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers};
use crate::world::{CachedObject, Delta, Index, World, resource};

const NO_EXECUTE: &str = "NoExecute";

/// By the id of each device that has such a taint.
const TAINTED: Index = Index {
    resource: SLICES,
    name: "by-tainted-device",
    keys: tainted,
};

#[derive(Debug)]
pub struct DeviceTaints;

impl Reconciler for DeviceTaints {
    fn name(&self) -> &'static str {
        "device-taint-eviction-controller"
    }

    fn triggers(&self) -> Triggers {
        let any = |_: &Delta, world: &World| world.indexed(&TAINTED) > 0;
        Triggers::for_resource(CLAIMS)
            .when(any)
            .watches(SLICES, holders)
            .watches(resource::PODS, super::reservations::claims_of_pod)
            .when(any)
    }

    fn indexes(&self) -> Vec<Index> {
        vec![TAINTED, HOLDERS, USERS]
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let claim = world
            .get(key)
            .and_then(|it| Claim::read(it).ok())
            .unwrap_or_default();
        let Some((deadline, reason)) = claim
            .results()
            .iter()
            .flat_map(|it| deadlines(world, it, now))
            .min()
        else {
            return Decision::nothing();
        };
        if now < deadline {
            return Decision::nothing().requeue(deadline);
        }
        let mut budget = Budget(budget::DRAFT);
        let pods = devices::users(world, key)
            .filter(|it| claim.is_reserved_for(it) && !is_done(it) && !it.object.is_terminating());
        let drafts = pods.take_while(|it| budget.admits(it.weight())).map(|pod| {
            let (mut object, target) = (
                pod.object.to_value(),
                Condition::new(
                    "DisruptionTarget",
                    "True",
                    "DeletionByDeviceTaintManager",
                    reason.clone(),
                ),
            );
            conditions::set(
                &mut object["status"],
                &target,
                &json!({"lastProbeTime": null}),
                now,
            );
            Draft {
                intent: Intent::Evict {
                    reason: reason.as_str().into(),
                },
                expectations: vec![unchanged(pod)],
                writes: vec![update_status(pod, object), delete(pod)],
            }
        });
        Decision {
            drafts: drafts.collect(),
            ..Decision::nothing()
        }
    }
}

fn tainted(cached: &CachedObject) -> Vec<Text> {
    let has_any = str::from_utf8(&cached.object.bytes).is_ok_and(|it| it.contains(NO_EXECUTE));
    let slice = has_any
        .then(|| Slice::read(cached))
        .flatten()
        .unwrap_or_default();
    let devices = slice.devices.iter().filter(|it| {
        items(&it["taints"])
            .iter()
            .any(|it| it["effect"] == NO_EXECUTE)
    });
    devices
        .map(|it| device_id(&slice.driver, &slice.pool.name, text(&it["name"])))
        .collect()
}

fn holders(delta: &Delta, world: &World) -> Vec<Key> {
    let devices = delta.after.as_deref().map(tainted).unwrap_or_default();
    devices
        .iter()
        .flat_map(|id| world.lookup_prefix(&HOLDERS, id))
        .map(|(_, it)| it.object.key.clone())
        .collect()
}

/// When each taint of a device evicts, with the reason.
fn deadlines(world: &World, result: &Allocated, now: Time) -> Vec<(Time, String)> {
    let (id, mut deadlines) = (result.id(), Vec::new());
    for cached in world.lookup(&TAINTED, &id) {
        let slice = Slice::read(cached).unwrap_or_default();
        for taint in slice
            .devices
            .iter()
            .filter(|it| it["name"] == *result.device)
            .flat_map(|it| items(&it["taints"]))
            .filter(|it| it["effect"] == NO_EXECUTE)
        {
            let [key, value, added] = ["key", "value", "timeAdded"].map(|it| text(&taint[it]));
            let tolerations = result
                .tolerations
                .iter()
                .filter(|it| it.tolerates(key, value, NO_EXECUTE));
            let seconds = Option::<Vec<_>>::from_iter(tolerations.map(|it| it.toleration_seconds))
                .map(|it| it.into_iter().max().unwrap_or(0));
            let added = world.rebase(
                Time::parse(added).unwrap_or(cached.object.stamps.created),
                cached,
                now,
            );
            deadlines.extend(seconds.map(|it| {
                (
                    added.plus_ms(it.max(0).saturating_mul(1_000)),
                    format!("its device {id} has the taint {key}:{NO_EXECUTE}"),
                )
            }));
        }
    }
    deadlines
}
