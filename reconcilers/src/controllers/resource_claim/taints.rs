//! Evicts the pods of a claim whose device has a NoExecute taint that the claim does not tolerate, or no longer does (KEP-5055).

use eventstore::{Intent, Key, Text, Time};
use serde_json::{Value, json};
use types::conditions::{self, Condition};
use types::json::{items, text};

use super::is_done;
use crate::devices::claim::{Allocated, Claim};
use crate::devices::taint_rule::{RULES, TaintRule};
use crate::devices::{self, CLAIMS, HOLDERS, SLICES, USERS, device_id};
use crate::runtime::budget::{self, Budget};
use crate::runtime::change::{delete, unchanged, update_status};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers};
use crate::world::{CachedObject, Delta, Index, World, resource};

pub(super) const NO_EXECUTE: &str = "NoExecute";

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
        let any = |_: &Delta, world: &World| {
            world.indexed(&TAINTED) > 0 || world.list(RULES, None).next().is_some()
        };
        Triggers::for_resource(CLAIMS)
            .when(any)
            .watches(SLICES, holders)
            .watches(RULES, |delta, world| {
                let rule = delta.after.as_deref().map(TaintRule::read);
                rule.iter()
                    .flat_map(|it| selected_claims(world, it))
                    .map(|it| it.object.key.clone())
                    .collect()
            })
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
        let rules = TaintRule::all(world);
        let Some((deadline, reason)) = claim
            .results()
            .iter()
            .flat_map(|it| deadlines(world, &rules, it, now))
            .min()
        else {
            return Decision::nothing();
        };
        if now < deadline {
            return Decision::nothing().requeue(deadline);
        }
        let mut budget = Budget(budget::DRAFT);
        let pods = running_pods(world, key, &claim);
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
    let Some(slice) = cached.device_slice() else {
        return Vec::new();
    };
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
    let devices = delta.after.as_deref().map_or_default(tainted);
    devices
        .iter()
        .flat_map(|id| world.lookup_prefix(&HOLDERS, id))
        .map(|(_, it)| it.object.key.clone())
        .collect()
}

/// The claims that hold a device of the rule, once for each device.
pub(super) fn selected_claims<'a>(world: &'a World, rule: &TaintRule) -> Vec<&'a CachedObject> {
    let selected = world.lookup_prefix(&HOLDERS, "").filter_map(|(id, claim)| {
        let (driver, rest) = id.trim_end_matches(" admin").split_once('/')?;
        let (pool, device) = rest.rsplit_once('/')?;
        rule.selects(driver, pool, device).then_some(&**claim)
    });
    selected.collect()
}

pub(super) fn running_pods<'a, 'c>(
    world: &'a World,
    key: &Key,
    claim: &'c Claim,
) -> impl Iterator<Item = &'a CachedObject> + use<'a, 'c> {
    devices::users(world, key)
        .map(|it| &**it)
        .filter(|it| claim.is_reserved_for(it) && !is_done(it) && !it.object.is_terminating())
}

/// How many seconds the taint is tolerated with the effect NoExecute. None for ever.
pub(super) fn tolerated_s(result: &Allocated, taint: &Value) -> Option<i64> {
    let tolerations = result
        .tolerations
        .iter()
        .filter(|it| it.tolerates(text(&taint["key"]), text(&taint["value"]), NO_EXECUTE));
    tolerations
        .map(|it| it.toleration_seconds)
        .try_fold(0, |longest: i64, it| Some(longest.max(it?)))
}

/// When each taint of a device evicts, with the reason.
fn deadlines(
    world: &World,
    rules: &[TaintRule],
    result: &Allocated,
    now: Time,
) -> Vec<(Time, String)> {
    let (id, mut deadlines) = (result.id(), Vec::new());
    let mut add = |holder: &CachedObject, taint: &Value, origin: &str| {
        if taint["effect"] == NO_EXECUTE
            && let Some(seconds) = tolerated_s(result, taint)
        {
            let added = world.rebase(
                Time::parse(text(&taint["timeAdded"])).unwrap_or(holder.object.stamps.created),
                holder,
                now,
            );
            deadlines.push((
                added.plus_ms(seconds.saturating_mul(1_000)),
                format!(
                    "its device {id} has the taint {}:{NO_EXECUTE}{origin}",
                    text(&taint["key"])
                ),
            ));
        }
    };
    for cached in world.lookup(&TAINTED, &id) {
        let slice = cached.device_slice().into_iter();
        for taint in slice
            .flat_map(|slice| &slice.devices)
            .filter(|it| it["name"] == *result.device)
            .flat_map(|it| items(&it["taints"]))
        {
            add(cached, taint, "");
        }
    }
    for rule in rules
        .iter()
        .filter(|it| it.selects(&result.driver, &result.pool, &result.device))
    {
        add(
            rule.cached,
            &rule.taint,
            &format!(" from the DeviceTaintRule {}", rule.cached.object.key.name),
        );
    }
    deadlines
}
