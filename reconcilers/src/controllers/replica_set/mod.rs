//! The ReplicaSet controller: keeps the number of active pods at `spec.replicas`, and writes the ReplicaSet's status.
//! It also serves ReplicationControllers, which differ only in the form of their selector.
//!
//! It adopts matching orphans, releases pods that no longer match, and replaces finished ones. Each pod is created or deleted by a proposal
//! of its own, which expects the ReplicaSet's revision, so an older decision never undoes a concurrent scale.

mod failure;
mod spec;
mod status;

use crate::controllers::claim::Ownership;
use crate::controllers::owned_pods::limit::{self, Allowance};
use crate::controllers::owned_pods::{self, BURST, OwnedPod, rank, template};
use crate::runtime::{Decision, Draft, Reconciler, Refusal, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Index, World, resource};
use eventstore::{Key, Time};
use std::sync::Arc;
use types::k8s_openapi::api::apps::v1::ReplicaSetSpec;
use types::selector::LabelSelector;

/// The controller of one of the two kinds.
#[derive(Debug)]
pub struct ReplicaSets {
    name: &'static str,
    pods: Ownership,
    decode_spec: fn(&CachedObject) -> Result<spec::Decoded, String>,
}

pub const REPLICA_SETS: ReplicaSets = ReplicaSets {
    name: "replicaset-controller",
    pods: pods_of(resource::REPLICA_SETS),
    decode_spec: spec::of_replica_set,
};

pub const REPLICATION_CONTROLLERS: ReplicaSets = ReplicaSets {
    name: "replication-controller",
    pods: pods_of(resource::REPLICATION_CONTROLLERS),
    decode_spec: spec::of_replication_controller,
};

const fn pods_of(owners: &'static str) -> Ownership {
    Ownership {
        owners,
        dependents: resource::PODS,
        adoptable: |cached| cached.pod().is_some_and(|pod| pod.active(cached)),
    }
}

impl Reconciler for ReplicaSets {
    fn name(&self) -> &'static str {
        self.name
    }

    fn triggers(&self) -> Triggers {
        let pods = self.pods;
        Triggers::for_resource(pods.owners)
            .owns(resource::PODS)
            .watches(resource::PODS, move |delta, world| {
                pods.adopters(delta, world)
            })
    }

    fn indexes(&self) -> Vec<Index> {
        self.pods.indexes()
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(cached) = world.get(key) else {
            return Decision::nothing();
        };
        match (self.decode_spec)(cached) {
            Ok((spec, selector)) => decide_set(self, world, cached, &spec, &selector, now),
            Err(why) => Decision::wait(Waiting::Unreadable { why }),
        }
    }

    /// The status, which is the last draft, counts the pods as created or deleted.
    fn stops_at_refusal(&self) -> bool {
        true
    }

    fn refused(&self, world: &World, key: &Key, refusal: &Refusal, now: Time) -> Vec<Draft> {
        world.get(key).map_or_else(Vec::new, |set| {
            failure::report(self, world, set, refusal, now)
        })
    }
}

fn decide_set(
    controller: &ReplicaSets,
    world: &World,
    cached: &Arc<CachedObject>,
    spec: &ReplicaSetSpec,
    selector: &LabelSelector,
    now: Time,
) -> Decision {
    let claim = controller.pods.claim(world, cached, selector);
    if !claim.drafts.is_empty() {
        // Adoptions and releases must be applied before the pods are counted.
        return Decision {
            drafts: claim.drafts,
            ..Decision::default()
        };
    }

    let (mut active, others): (Vec<_>, Vec<_>) =
        OwnedPod::all(&claim.held).partition(OwnedPod::active);
    let replicas = i64::from(spec.replicas.unwrap_or(1));
    let mut counted = status::count(world, spec, &active, &others, now);
    let mut decision = Decision::nothing();

    if !cached.object.is_terminating() {
        let missing = replicas - active.len() as i64;
        if missing > 0 {
            let allowance = Allowance::new(active.iter().copied(), missing, cached.weight());
            decision.drafts = create_pods(world, cached, allowance.pods);
            if let Some(last) = decision.drafts.last_mut() {
                last.writes
                    .extend(allowance.event(controller.name, world, cached, now));
            }
            decision.waiting = allowance.waiting();
            counted.made(decision.drafts.len());
        } else if missing < 0 {
            let crowds = rank::crowds(world, cached, &active);
            rank::sort_for_deletion(&mut active, &crowds);
            let leaving = &active[..BURST.min(missing.unsigned_abs() as usize)];
            let intent = format!("delete a pod of {}", cached.object.key.name);
            let delete = |held: &OwnedPod| owned_pods::delete(cached, held.cached, intent.clone());
            decision.drafts = leaving.iter().map(delete).collect();
            counted.left(world, spec, leaving, now);
        }
        owned_pods::record_events(controller.name, world, cached, &mut decision.drafts, now);
    }

    // The status counts the pods as these drafts leave them, so it is written once. If a draft is rejected, the next decision corrects it.
    if let Some(mut status) = status::write(cached, &counted, None, now) {
        status.writes.extend(limit::replicas_event(
            controller.name,
            world,
            cached,
            replicas,
            now,
        ));
        decision.drafts.push(status);
    }

    if let Some(at) = counted.available_at {
        decision = decision.requeue(at);
    }
    if counted.available < replicas && decision.waiting.is_none() {
        decision = decision.waiting(Waiting::Pods {
            wanted: replicas,
            available: counted.available,
        });
    }
    decision
}

fn create_pods(world: &World, set: &CachedObject, count: usize) -> Vec<Draft> {
    if !world.namespace_is_active(&set.object.key.namespace) {
        return Vec::new();
    }

    let stored = set.object.to_value();
    let name = &set.object.key.name;
    let create = |number| {
        let key = template::free_name(world, set, name, number);
        let pod = template::from_template(set, &stored["spec"]["template"], &key.name);
        owned_pods::create(set, &key, pod, format!("create a pod of {name}"))
    };
    (0..count).map(create).collect()
}
