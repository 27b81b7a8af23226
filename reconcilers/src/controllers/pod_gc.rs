//! Pods that nobody will ever confirm gone: on a node that is no more, being deleted without having a node, or finished and past
//! their deletion time.
//!
//! A bound pod is else removed by its agent's report that its containers are gone, also one on a lost node: it may still run there.
//! Source: Kubernetes' pod garbage collector (pkg/controller/podgc).

use crate::runtime::change::{put, put_deleted, remove, unchanged};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Pod, PodPhase, World, resource};
use eventstore::{Intent, Key, LEVEL_LATE_GRACE, Time};
use serde_json::{Value, json};
use std::sync::Arc;
use types::conditions::{self, Condition};

pub const NAME: &str = "pod-garbage-collector";

/// How old a pod must be before its node counts as missing: a node may be on its way.
const QUARANTINE_MS: i64 = 40_000;

/// How long after its deletion time a finished pod is left to its agent, which still has volumes and the sandbox to remove.
const CLEANUP_MS: i64 = 30_000;

#[derive(Debug)]
pub struct PodGc;

impl Reconciler for PodGc {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::PODS)
            .only(|cached, world| cached.pod().is_some_and(|pod| concerns(world, cached, pod)))
            .watches(resource::NODES, |delta, world| {
                world.pod_keys_on(&delta.key.name)
            })
            .when(|delta, _| delta.after.is_none())
            .watches_sessions(|node, world| world.pod_keys_on(node))
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some((cached, pod)) = world.pod(key) else {
            return Decision::nothing();
        };
        if !concerns(world, cached, pod) {
            return Decision::nothing();
        }
        let Some(node) = &pod.node else {
            return go(world, cached, pod, "it was never bound", now);
        };
        if world.node(node).is_some() {
            return match finished_deadline(cached, pod) {
                Some(until) if until > now => Decision::nothing().requeue(until),
                Some(_) => go(
                    world,
                    cached,
                    pod,
                    "it has finished and its grace period is over",
                    now,
                ),
                None => Decision::nothing(),
            };
        }
        if world
            .session(node)
            .is_some_and(|session| session.lost.is_none())
        {
            // Its agent is there and will register its node again, or report the pod gone.
            return Decision::nothing();
        }
        let bound_at = pod.scheduled_since.unwrap_or(cached.object.stamps.created);
        let until = bound_at.plus_ms(QUARANTINE_MS);
        if until > now {
            return Decision::wait(Waiting::Grace { until }).requeue(until);
        }
        go(world, cached, pod, "its node is no more", now)
    }
}

/// Unbound and being deleted, bound to a node that is not there, or finished while its grace period runs.
fn concerns(world: &World, cached: &CachedObject, pod: &Pod) -> bool {
    match &pod.node {
        None => !cached.object.living(),
        Some(node) => world.node(node).is_none() || finished_deadline(cached, pod).is_some(),
    }
}

/// When a finished pod stops waiting for its agent to set the grace period to 0. The agent does that once, and below
/// `LEVEL_LATE_GRACE` apply ignores it after the deletion time.
fn finished_deadline(cached: &CachedObject, pod: &Pod) -> Option<Time> {
    let deletion = cached.object.stamps.deletion?;
    (pod.finished() && deletion.grace_s > 0).then(|| deletion.at.plus_ms(CLEANUP_MS))
}

fn go(world: &World, cached: &Arc<CachedObject>, pod: &Pod, why: &str, now: Time) -> Decision {
    let key = &cached.object.key;
    let intent = Intent::Remove { reason: why.into() };
    if cached.meta.finalizers.is_empty() {
        return Decision::propose(Draft {
            intent,
            expectations: vec![unchanged(cached)],
            changes: vec![remove(key)],
        });
    }
    // Somebody's finalizers hold it: it is marked as failed and deleted, and goes when they are done.
    let mut object = cached.object.to_value();
    if !matches!(pod.phase, PodPhase::Succeeded | PodPhase::Failed) {
        object["status"]["phase"] = json!("Failed");
        let condition = Condition::new(
            "DisruptionTarget",
            "True",
            "DeletionByPodGC",
            "PodGC: node no longer exists",
        );
        conditions::set(
            &mut object["status"],
            &condition,
            &json!({ "lastProbeTime": Value::Null }),
            now,
        );
    }
    // Asking for a grace that apply ignores would be repeated without end. A second is left for the proposal to get there.
    let grace_settled = cached.object.stamps.deletion.is_some_and(|deletion| {
        deletion.grace_s == 0
            || (world.level < LEVEL_LATE_GRACE && deletion.at <= now.plus_ms(1_000))
    });
    let change = match grace_settled {
        true => put(key, &object),
        false => put_deleted(key, &object, 0),
    };
    let waiting = Waiting::Finalizers {
        finalizers: cached
            .meta
            .finalizers
            .iter()
            .map(ToString::to_string)
            .collect(),
    };
    if grace_settled && object == cached.object.to_value() {
        return Decision::wait(waiting);
    }
    Decision::propose(Draft {
        intent,
        expectations: vec![unchanged(cached)],
        changes: vec![change],
    })
    .waiting(waiting)
}
