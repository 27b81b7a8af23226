//! The ReplicaSet controller: keeps the number of active pods at `spec.replicas`, and writes the ReplicaSet's status.
//!
//! It adopts matching orphans, releases pods that no longer match, and replaces finished ones. Each pod is created or deleted by a proposal
//! of its own, which expects the ReplicaSet's revision, so an older decision never undoes a concurrent scale.

mod failure;
mod status;

use crate::controllers::claim::Ownership;
use crate::controllers::owned_pods::{self, BURST, OwnedPod, rank, template};
use crate::runtime::{Decision, Draft, Reconciler, Refusal, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Index, World, resource};
use eventstore::{Key, Time};
use std::sync::Arc;
use types::decode;
use types::k8s_openapi::api::apps::v1::ReplicaSetSpec;
use types::selector::LabelSelector;

pub const NAME: &str = "replicaset-controller";

const PODS: Ownership = Ownership {
    owners: resource::REPLICA_SETS,
    dependents: resource::PODS,
    adoptable: |cached| cached.pod().is_some_and(|pod| pod.active(cached)),
};

#[derive(Debug)]
pub struct ReplicaSets;

impl Reconciler for ReplicaSets {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::REPLICA_SETS)
            .owns(resource::PODS)
            .watches(resource::PODS, |delta, world| PODS.adopters(delta, world))
    }

    fn indexes(&self) -> Vec<Index> {
        PODS.indexes()
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(cached) = world.get(key) else {
            return Decision::nothing();
        };
        match decode_spec(cached) {
            Ok((spec, selector)) => decide_set(world, cached, &spec, &selector, now),
            Err(why) => Decision::wait(Waiting::Unreadable { why }),
        }
    }

    /// The status, which is the last draft, counts the pods as created or deleted.
    fn stops_at_refusal(&self) -> bool {
        true
    }

    fn refused(&self, world: &World, key: &Key, refusal: &Refusal, now: Time) -> Vec<Draft> {
        world
            .get(key)
            .map_or_else(Vec::new, |set| failure::report(world, set, refusal, now))
    }
}

/// The spec, and its selector in the form that matches labels.
fn decode_spec(cached: &CachedObject) -> Result<(ReplicaSetSpec, LabelSelector), String> {
    let spec = cached
        .decode(decode::replica_set)?
        .spec
        .ok_or("missing field `spec`")?;
    let selector = LabelSelector::try_from(&spec.selector).map_err(|error| error.to_string())?;
    Ok((spec, selector))
}

fn decide_set(
    world: &World,
    cached: &Arc<CachedObject>,
    spec: &ReplicaSetSpec,
    selector: &LabelSelector,
    now: Time,
) -> Decision {
    let claim = PODS.claim(world, cached, selector);
    if !claim.drafts.is_empty() {
        // Whose pods these are has to be settled before they are counted.
        return Decision {
            drafts: claim.drafts,
            ..Decision::default()
        };
    }
    let (mut active, others): (Vec<_>, Vec<_>) =
        OwnedPod::all(&claim.held).partition(OwnedPod::active);
    let replicas = i64::from(spec.replicas.unwrap_or(1));
    let mut counted = status::count(spec, &active, &others, now);
    let mut decision = Decision::nothing();
    if !cached.object.is_terminating() {
        let missing = replicas - active.len() as i64;
        if missing > 0 {
            decision.drafts = create_pods(world, cached, missing as usize);
            counted.made(decision.drafts.len());
        } else if missing < 0 {
            let crowds = rank::crowds(world, cached, &active);
            rank::sort_for_deletion(&mut active, &crowds);
            let leaving = &active[..BURST.min(missing.unsigned_abs() as usize)];
            let intent = format!("delete a pod of {}", cached.object.key.name);
            let delete = |held: &OwnedPod| owned_pods::delete(cached, held.cached, intent.clone());
            decision.drafts = leaving.iter().map(delete).collect();
            counted.left(spec, leaving, now);
        }
        owned_pods::record_events(NAME, world, cached, &mut decision.drafts, now);
    }
    // Counted as these drafts will have it, so that the status is written once; should one be rejected, the next decision says so.
    decision
        .drafts
        .extend(status::write(cached, &counted, None, now));
    if let Some(at) = counted.available_at {
        decision = decision.requeue(at);
    }
    if counted.available < replicas {
        decision = decision.waiting(Waiting::Pods {
            wanted: replicas,
            available: counted.available,
        });
    }
    decision
}

fn create_pods(world: &World, set: &CachedObject, missing: usize) -> Vec<Draft> {
    if !world.namespace_is_active(&set.object.key.namespace) {
        return Vec::new();
    }
    let (written, name) = (set.object.to_value(), &set.object.key.name);
    let create = |number| {
        let key = template::free_name(world, set, name, number);
        let pod = template::from_template(set, &written["spec"]["template"], &key.name);
        owned_pods::create(set, &key, pod, format!("create a pod of {name}"))
    };
    (0..missing.min(BURST)).map(create).collect()
}
