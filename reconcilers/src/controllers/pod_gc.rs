//! The pod garbage collector: force-deletes pods whose termination no agent will confirm, and the oldest of too many finished pods.
//!
//! Any other pod of a lost node is left alone, because it may still be running: that is what keeps a StatefulSet from having two pods
//! with one identity. Follows Kubernetes' pkg/controller/podgc.

use crate::runtime::change::{absent, delete_with, unchanged, update_status};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Index, Pod, World, resource};
use eventstore::{Intent, Key, Time, VERSION_LATE_GRACE};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use types::conditions::{self, Condition};
use types::deletion::DeleteOptions;

pub const NAME: &str = "pod-garbage-collector";

/// An administrator's statement that a node is shut down (KEP-2268).
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

/// How old a pod must be before its node counts as missing: a node may be on its way.
const QUARANTINE_MS: i64 = 40_000;

/// How long after its deletion time a finished pod is left to its agent, which still has volumes and the sandbox to remove.
const CLEANUP_MS: i64 = 30_000;

/// How many finished pods above the threshold one round deletes.
const MAX_EXCESS: usize = 500;

/// The finished pods that are not being deleted, oldest first.
const FINISHED: Index = Index {
    resource: resource::PODS,
    name: "finished-by-age",
    keys: |cached| {
        if is_finished(cached) {
            vec![format!("{:016x}", cached.object.stamps.created.ms()).into()]
        } else {
            Vec::new()
        }
    },
};

#[derive(Debug)]
pub struct PodGc {
    /// How many finished pods the cluster keeps.
    pub threshold: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Why {
    Unbound,
    NodeDeleted,
    OutOfService,
    GraceOver,
    TooMany,
}

impl Why {
    fn text(self) -> &'static str {
        match self {
            Self::Unbound => "it was never bound",
            Self::NodeDeleted => "its node is no more",
            Self::OutOfService => "its node is out of service",
            Self::GraceOver => "it has finished and its grace period is over",
            Self::TooMany => "it is among the oldest of too many finished pods",
        }
    }
}

/// The finished pods above the threshold. Computed once a round.
struct Excess(BTreeSet<Key>);

/// The group key for the finished pods above the threshold.
fn all_excess() -> Key {
    Key::new(resource::PODS, "", "*")
}

fn excess(world: &World, threshold: usize) -> impl Iterator<Item = Key> {
    let count = world.indexed(&FINISHED).saturating_sub(threshold);
    let oldest = world.lookup_prefix(&FINISHED, "");
    let oldest = oldest.take(count.min(MAX_EXCESS));
    oldest.map(|(_, cached)| cached.object.key.clone())
}

impl Reconciler for PodGc {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        let threshold = self.threshold;
        let too_many = move |world: &World| world.indexed(&FINISHED) > threshold;
        Triggers::for_resource(resource::PODS)
            .only(move |cached, world| {
                cached.pod().is_some_and(|pod| concerns(world, cached, pod))
                    || (is_finished(cached) && too_many(world))
            })
            .watches(resource::PODS, |_, _| vec![all_excess()])
            .when(move |delta, world| {
                delta.versions().any(|cached| is_finished(cached)) && too_many(world)
            })
            .watches(resource::NODES, |delta, world| {
                world.pod_keys_on(&delta.key.name)
            })
            .when(|delta, _| delta.after.as_deref().is_none_or(is_out_of_service))
            .watches_sessions(|node, world| world.pod_keys_on(node))
    }

    fn indexes(&self) -> Vec<Index> {
        vec![FINISHED]
    }

    fn expand(&self, world: &World, key: &Key) -> Option<Vec<Key>> {
        (*key == all_excess()).then(|| excess(world, self.threshold).collect())
    }

    fn decide(&self, world: &World, key: &Key, round: &mut RoundState, now: Time) -> Decision {
        let Some((cached, pod)) = world.pod(key) else {
            return Decision::nothing();
        };
        let collect = |why| collect(world, cached, pod, why, now);
        if is_finished(cached) {
            let read = || Excess(excess(world, self.threshold).collect());
            if round.get_or_insert_with(read).0.contains(key) {
                return collect(Why::TooMany);
            }
        }
        if !concerns(world, cached, pod) {
            return Decision::nothing();
        }
        let Some(name) = &pod.node else {
            return collect(Why::Unbound);
        };
        if let Some((node, _)) = world.node(name) {
            return match finished_deadline(world, cached, pod, now) {
                _ if is_out_of_service(node) => collect(Why::OutOfService),
                Some(until) if until > now => Decision::nothing().requeue(until),
                Some(_) => collect(Why::GraceOver),
                None => Decision::nothing(),
            };
        }
        if world
            .session(name)
            .is_some_and(|session| session.lost.is_none())
        {
            // Its agent is there and will register its node again, or report the pod gone.
            return Decision::nothing();
        }
        let bound_at = pod.scheduled_since.unwrap_or(cached.object.stamps.created);
        let until = world.rebase(bound_at, cached, now).plus_ms(QUARANTINE_MS);
        if until > now {
            return Decision::wait(Waiting::Grace { until }).requeue(until);
        }
        collect(Why::NodeDeleted)
    }
}

fn is_finished(cached: &CachedObject) -> bool {
    cached.pod().is_some_and(Pod::finished) && !cached.object.is_terminating()
}

/// The taint counts with any effect, but only on a node that is not ready.
fn is_out_of_service(cached: &CachedObject) -> bool {
    cached.node().is_some_and(|node| {
        node.ready.as_deref() != Some("True")
            && node.taints.iter().any(|taint| taint.key == OUT_OF_SERVICE)
    })
}

/// Bound to a node that does not exist, or being deleted while unbound, finished or on a node that is out of service.
fn concerns(world: &World, cached: &CachedObject, pod: &Pod) -> bool {
    let terminating = cached.object.is_terminating();
    match pod.node.as_ref().map(|name| world.node(name)) {
        None => terminating,
        Some(None) => true,
        Some(Some((node, _))) => {
            terminating && (is_out_of_service(node) || awaits_cleanup(cached, pod))
        }
    }
}

fn awaits_cleanup(cached: &CachedObject, pod: &Pod) -> bool {
    let deletion = cached.object.stamps.deletion;
    pod.finished() && deletion.is_some_and(|deletion| deletion.grace_s > 0)
}

/// When a finished pod stops waiting for its agent to set the grace period to 0. The agent does that once, and below
/// `VERSION_LATE_GRACE` apply ignores it after the deletion time.
fn finished_deadline(world: &World, cached: &CachedObject, pod: &Pod, now: Time) -> Option<Time> {
    let deleted = world.calendar.deletion_time(&cached.object.stamps, now)?;
    awaits_cleanup(cached, pod).then(|| deleted.plus_ms(CLEANUP_MS))
}

/// A pod that finalizers hold is marked as failed in the same event, so that its Job can count it.
fn collect(world: &World, cached: &CachedObject, pod: &Pod, why: Why, now: Time) -> Decision {
    let held = !cached.meta.finalizers.is_empty();
    let mut writes = Vec::new();
    if held && !pod.finished() {
        writes.push(update_status(cached, failed(cached, why, now)));
    }
    // Asking for a grace that apply ignores would be repeated without end. A second is left for the proposal to get there.
    let grace_settled = cached.object.stamps.deletion.is_some_and(|deletion| {
        deletion.grace_s == 0
            || (world.level < VERSION_LATE_GRACE && deletion.at <= now.plus_ms(1_000))
    });
    if !held || !grace_settled {
        writes.push(delete_with(cached, DeleteOptions::immediately()));
    }
    // The pod may be running if its node has returned meanwhile.
    let mut expectations = vec![unchanged(cached)];
    if let (Why::NodeDeleted | Why::OutOfService, Some(name)) = (why, &pod.node) {
        let key = Key::new(resource::NODES, "", name.clone());
        let node = world.get(&key);
        expectations.push(node.map_or_else(|| absent(&key), |node| unchanged(node)));
    }
    let draft = (!writes.is_empty()).then(|| Draft {
        intent: Intent::Remove {
            reason: why.text().into(),
        },
        expectations,
        writes,
    });
    let finalizers = cached.meta.finalizers.iter().map(ToString::to_string);
    Decision {
        drafts: Vec::from_iter(draft),
        waiting: held.then(|| Waiting::Finalizers {
            finalizers: finalizers.collect(),
        }),
        requeue_at: None,
    }
}

fn failed(cached: &CachedObject, why: Why, now: Time) -> Value {
    let mut object = cached.object.to_value();
    let mut more = json!({ "lastProbeTime": Value::Null });
    object["status"]["phase"] = json!("Failed");
    if cached.meta.generation > 0 {
        object["status"]["observedGeneration"] = json!(cached.meta.generation);
        more["observedGeneration"] = json!(cached.meta.generation);
    }
    // In the other cases the pod was deleted by somebody else, who says whether that was a disruption.
    if why == Why::NodeDeleted {
        let message = "PodGC: node no longer exists";
        let condition = Condition::new("DisruptionTarget", "True", "DeletionByPodGC", message);
        conditions::set(&mut object["status"], &condition, &more, now);
    }
    object
}
