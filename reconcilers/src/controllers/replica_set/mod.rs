//! The ReplicaSet controller: keeps the number of active pods at `spec.replicas`, and writes the ReplicaSet's status.
//!
//! It adopts matching orphans, releases pods that no longer match, and replaces finished ones. Each pod is created or deleted by a proposal
//! of its own, which expects the ReplicaSet's revision, so an older decision never undoes a concurrent scale.

mod failure;
mod pod;
mod rank;
mod status;

use crate::controllers::claim::Ownership;
use crate::controllers::generated_name::suffix;
use crate::runtime::change::{absent, active_namespace, create, delete, unchanged};
use crate::runtime::events::{MAX_SINGLE_EVENTS, record_event};
use crate::runtime::{Decision, Draft, Reconciler, Refusal, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Index, Pod, World, resource};
use eventstore::{Intent, Key, Time};
use std::sync::Arc;
use types::decode;
use types::events::{EventSpec, Severity};
use types::k8s_openapi::api::apps::v1::ReplicaSetSpec;
use types::selector::LabelSelector;

/// How many pods one decision makes or deletes; what is left follows once these are folded.
const BURST: usize = 500;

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

/// A pod of the set, with its view.
struct Held {
    cached: Arc<CachedObject>,
    pod: Pod,
}

/// The active pods, and those that have finished or are terminating.
fn partition(pods: &[Arc<CachedObject>]) -> (Vec<Held>, Vec<Held>) {
    let held = pods.iter().filter_map(|cached| {
        Some(Held {
            cached: cached.clone(),
            pod: cached.pod()?.clone(),
        })
    });
    held.partition(|held| held.pod.active(&held.cached))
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
    let (active, others) = partition(&claim.held);
    let replicas = i64::from(spec.replicas.unwrap_or(1));
    let mut counted = status::count(spec, &active, &others, now);
    let mut decision = Decision::nothing();
    if !cached.object.is_terminating() {
        let missing = replicas - active.len() as i64;
        if missing > 0 {
            decision.drafts = create_pods(world, cached, missing as usize, now);
            counted.made(decision.drafts.len());
        } else if missing < 0 {
            let leaving: Vec<&Held> = rank::first_to_go(world, cached, &active)
                .into_iter()
                .take(missing.unsigned_abs().min(BURST as u64) as usize)
                .collect();
            decision.drafts = scale_down(world, cached, &leaving, now);
            counted.left(spec, &leaving, now);
        }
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

fn create_pods(world: &World, set: &Arc<CachedObject>, missing: usize, now: Time) -> Vec<Draft> {
    if !world.namespace_is_active(&set.object.key.namespace) {
        return Vec::new();
    }
    let written = set.object.to_value();
    let mut drafts = Vec::new();
    let mut names = Vec::new();
    for number in 0..missing.min(BURST) {
        let key = free_name(world, set, number);
        let pod = pod::from_template(set, &written["spec"]["template"], &key.name);
        names.push(key.name.to_string());
        drafts.push(Draft {
            intent: Intent::Reconcile {
                what: format!("create a pod of {}", set.object.key.name).into(),
            },
            expectations: vec![
                absent(&key),
                unchanged(set),
                active_namespace(&key.namespace),
            ],
            writes: vec![create(&key, pod)],
        });
    }
    record_pod_events(
        world,
        set,
        "SuccessfulCreate",
        "Created pod",
        &names,
        &mut drafts,
        now,
    );
    drafts
}

fn scale_down(world: &World, set: &Arc<CachedObject>, leaving: &[&Held], now: Time) -> Vec<Draft> {
    let mut drafts = Vec::new();
    let mut names = Vec::new();
    for held in leaving {
        names.push(held.cached.object.key.name.to_string());
        drafts.push(Draft {
            intent: Intent::Reconcile {
                what: format!("delete a pod of {}", set.object.key.name).into(),
            },
            expectations: vec![unchanged(&held.cached), unchanged(set)],
            writes: vec![delete(&held.cached)],
        });
    }
    record_pod_events(
        world,
        set,
        "SuccessfulDelete",
        "Deleted pod",
        &names,
        &mut drafts,
        now,
    );
    drafts
}

/// One Event object a pod, beside the pod; with many, one for all of them beside the first.
fn record_pod_events(
    world: &World,
    set: &CachedObject,
    reason: &str,
    what: &str,
    names: &[String],
    drafts: &mut [Draft],
    now: Time,
) {
    let event = |message: String| EventSpec {
        component: NAME,
        severity: Severity::Normal,
        reason,
        message,
    };
    if names.len() <= MAX_SINGLE_EVENTS {
        for (name, draft) in names.iter().zip(drafts) {
            draft.writes.extend(record_event(
                world,
                set,
                &event(format!("{what}: {name}")),
                now,
            ));
        }
    } else if let Some(draft) = drafts.first_mut() {
        let message = format!(
            "{what}s: {} and {} more",
            names[..MAX_SINGLE_EVENTS].join(", "),
            names.len() - MAX_SINGLE_EVENTS
        );
        draft
            .writes
            .extend(record_event(world, set, &event(message), now));
    }
}

/// The set's name and five letters that derive from the set, the world it is decided in, and which of the pods it is.
fn free_name(world: &World, set: &CachedObject, number: usize) -> Key {
    let key = &set.object.key;
    // A name of a pod may be 63 letters long where it becomes a host name; the set's part gives way, as in Kubernetes.
    let base: String = key.name.chars().take(63 - 6).collect();
    let mut attempt = 0_u64;
    loop {
        let seed: [&[u8]; 4] = [
            set.object.stamps.uid.as_bytes(),
            &world.revision.to_be_bytes(),
            &(number as u64).to_be_bytes(),
            &attempt.to_be_bytes(),
        ];
        let pod = Key::new(
            resource::PODS,
            key.namespace.clone(),
            format!("{base}-{}", suffix(&seed)),
        );
        if world.get(&pod).is_none() {
            return pod;
        }
        attempt += 1;
    }
}
