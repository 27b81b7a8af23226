//! The pod garbage collector: force-deletes pods whose termination no agent will confirm.
//!
//! These are pods on a deleted node, terminating pods without a node, and finished pods past their deletion time. A pod on a lost node is
//! left alone, because it may still be running. Follows Kubernetes' pkg/controller/podgc.

use crate::runtime::change::{delete_with, unchanged, update_status};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Pod, PodPhase, World, resource};
use eventstore::{Intent, Key, Time, VERSION_LATE_GRACE};
use serde_json::{Value, json};
use std::sync::Arc;
use types::conditions::{self, Condition};
use types::deletion::DeleteOptions;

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
        None => cached.object.is_terminating(),
        Some(node) => world.node(node).is_none() || finished_deadline(cached, pod).is_some(),
    }
}

/// When a finished pod stops waiting for its agent to set the grace period to 0. The agent does that once, and below
/// `VERSION_LATE_GRACE` apply ignores it after the deletion time.
fn finished_deadline(cached: &CachedObject, pod: &Pod) -> Option<Time> {
    let deletion = cached.object.stamps.deletion?;
    (pod.finished() && deletion.grace_s > 0).then(|| deletion.at.plus_ms(CLEANUP_MS))
}

fn go(world: &World, cached: &Arc<CachedObject>, pod: &Pod, why: &str, now: Time) -> Decision {
    let force_delete = delete_with(cached, DeleteOptions::immediately());
    let intent = Intent::Remove { reason: why.into() };
    if cached.meta.finalizers.is_empty() {
        return Decision::propose(Draft {
            intent,
            expectations: vec![unchanged(cached)],
            writes: vec![force_delete],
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
            || (world.level < VERSION_LATE_GRACE && deletion.at <= now.plus_ms(1_000))
    });
    let mut writes = Vec::new();
    if object != cached.object.to_value() {
        writes.push(update_status(cached, object));
    }
    if !grace_settled {
        writes.push(force_delete);
    }
    let waiting = Waiting::Finalizers {
        finalizers: cached
            .meta
            .finalizers
            .iter()
            .map(ToString::to_string)
            .collect(),
    };
    if writes.is_empty() {
        return Decision::wait(waiting);
    }
    Decision::propose(Draft {
        intent,
        expectations: vec![unchanged(cached)],
        writes,
    })
    .waiting(waiting)
}
