//! Generic ephemeral volumes (KEP-1698): creates the claim `POD-VOLUME` from the template in the pod.
//!
//! The pod owns the claim, so the garbage collector deletes it with the pod.

use crate::runtime::change::{
    Write, absent, active_namespace, controller_reference, create, expect,
};
use crate::runtime::events::{record_event, record_event_once};
use crate::runtime::{
    Decision, Draft, Reconciler, Refusal, RoundState, Triggers, Waiting, truncated,
};
use crate::storage::Claim;
use crate::world::{CachedObject, Delta, Index, PODS_BY_CLAIM, World, resource};
use eventstore::{Expected, Intent, Key, Time};
use serde_json::{Value, json};
use std::cell::LazyCell;
use types::events::{EventSpec, Severity};
use types::json::{items, take_from};

#[derive(Debug)]
pub struct EphemeralVolumes;

impl Reconciler for EphemeralVolumes {
    fn name(&self) -> &'static str {
        "ephemeral-volume-controller"
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::PODS)
            .only(|cached, _| needs_claims(cached))
            .when(|delta, _| {
                delta
                    .update()
                    .is_none_or(|(before, after)| before.object.uid() != after.object.uid())
            })
            .watches(resource::PERSISTENT_VOLUME_CLAIMS, pods_of_claim)
    }

    fn indexes(&self) -> Vec<Index> {
        vec![PODS_BY_CLAIM]
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let mut decision = Decision::nothing();
        let Some((cached, pod)) = world.pod(key) else {
            return decision;
        };
        if !needs_claims(cached) || !world.namespace_is_active(&key.namespace) {
            return decision;
        }
        let stored = LazyCell::new(|| cached.object.to_value());
        for claim in pod.claims.iter().filter(|claim| claim.ephemeral) {
            let claim = claim.key(key);
            let Some(existing) = world.get(&claim) else {
                decision.drafts.push(create_claim(cached, &stored, &claim));
                continue;
            };
            if let Err(why) = Claim::read(existing).and_then(|claim| claim.check_owner(cached)) {
                let event = warning(key, &claim, &why);
                decision
                    .drafts
                    .extend(record_event_once(world, cached, &event, now).map(report));
                decision.waiting = Some(Waiting::Unbound { why: event.message });
            }
        }
        decision
    }

    fn refused(&self, world: &World, key: &Key, refusal: &Refusal, now: Time) -> Vec<Draft> {
        let why = format!("create PVC {}: {}", refusal.key.name, refusal.message);
        let event = warning(key, &refusal.key, &why);
        let write = world
            .get(key)
            .and_then(|pod| record_event(world, pod, &event, now));
        Vec::from_iter(write.map(report))
    }
}

fn needs_claims(cached: &CachedObject) -> bool {
    let pod = cached.pod();
    pod.is_some_and(|pod| pod.claims.iter().any(|claim| claim.ephemeral))
        && !cached.object.is_terminating()
}

fn pods_of_claim(delta: &Delta, world: &World) -> Vec<Key> {
    if delta
        .update()
        .is_some_and(|(before, after)| before.meta.owners == after.meta.owners)
    {
        return Vec::new();
    }
    let pods = world
        .pods_using(&delta.key)
        .filter(|(cached, _)| needs_claims(cached));
    pods.map(|(cached, _)| cached.object.key.clone()).collect()
}

/// The name of the pod's volume that an ephemeral claim is named after.
fn volume_name<'a>(pod: &Key, claim: &'a Key) -> &'a str {
    claim.name.get(pod.name.len() + 1..).unwrap_or_default()
}

fn create_claim(pod: &CachedObject, stored: &Value, claim: &Key) -> Draft {
    let key = &pod.object.key;
    let name = volume_name(key, claim);
    let volume = items(&stored["spec"]["volumes"])
        .iter()
        .find(|volume| volume["name"] == name);
    let mut object = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": { "name": claim.name, "namespace": claim.namespace, "ownerReferences": [controller_reference(pod)] },
    });
    if let Some(volume) = volume {
        let template = &volume["ephemeral"]["volumeClaimTemplate"];
        take_from(template, &mut object, "spec");
        for field in ["labels", "annotations"] {
            take_from(&template["metadata"], &mut object["metadata"], field);
        }
    }
    let what = format!("create the claim of the ephemeral volume {name}").into();
    Draft {
        intent: Intent::Reconcile { what },
        expectations: vec![
            absent(claim),
            active_namespace(&claim.namespace),
            expect(key.clone(), Expected::Uid(pod.object.uid())),
        ],
        writes: vec![create(claim, object)],
    }
}

fn warning(pod: &Key, claim: &Key, why: &str) -> EventSpec<'static> {
    EventSpec {
        component: "ephemeral_volume",
        severity: Severity::Warning,
        reason: "FailedBinding",
        message: truncated(format!(
            "ephemeral volume {}: {why}",
            volume_name(pod, claim)
        )),
    }
}

fn report(event: Write) -> Draft {
    Draft {
        intent: Intent::Reconcile {
            what: "report FailedBinding".into(),
        },
        expectations: Vec::new(),
        writes: vec![event],
    }
}
