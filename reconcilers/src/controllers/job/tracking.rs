//! The finalizer that keeps a pod until its Job has counted it, and the controller that removes it from pods that have no Job any more.

use super::pod::JobPod;
use crate::controllers::owned_pods::BURST;
use crate::runtime::budget;
use crate::runtime::change::{Write, unchanged, update};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers};
use crate::world::{CachedObject, Delta, World, resource};
use eventstore::{Intent, Key, Time};
use serde_json::{Value, json};
use types::deletion::pod_grace_s;
use types::json::{ensure_list, items};
use types::write::Operation;

pub const NAME: &str = "job-tracking-controller";

const FINALIZER: &str = "batch.kubernetes.io/job-tracking";

pub(super) fn is_tracked(pod: &CachedObject) -> bool {
    pod.meta.has_finalizer(FINALIZER)
}

pub(super) fn set_finalizer(pod: &mut Value, is_wanted: bool) {
    let finalizers = ensure_list(&mut pod["metadata"]["finalizers"]);
    finalizers.retain(|name| name != FINALIZER);
    finalizers.extend(is_wanted.then(|| json!(FINALIZER)));
}

pub(super) fn untrack(pod: &CachedObject) -> Write {
    let mut object = pod.object.to_value();
    set_finalizer(&mut object, false);
    update(pod, object)
}

/// Whether an unfinished pod still exists after it is deleted and has lost the finalizer.
pub(super) fn outlasts_release(JobPod { cached, pod, .. }: &JobPod) -> bool {
    let grace_s = match cached.object.stamps.deletion {
        Some(deletion) => deletion.grace_s,
        None => pod_grace_s(pod.node.is_some(), pod.grace_s, None),
    };
    grace_s > 0 || cached.meta.finalizers.iter().any(|name| name != FINALIZER)
}

/// Makes the Job's adoptions add the finalizer, and its releases remove it.
pub(super) fn follow_ownership(job: &CachedObject, claims: &mut [Draft]) {
    let uid = job.object.uid().to_string();
    for (_, operation) in claims.iter_mut().flat_map(|draft| &mut draft.writes) {
        if let Operation::Update(pod) = operation {
            let mut owners = items(&pod["metadata"]["ownerReferences"]).iter();
            let is_adopted = owners.any(|owner| owner["uid"] == uid);
            set_finalizer(pod, is_adopted);
        }
    }
}

/// Removes the finalizer from the Job's pods that will never be counted.
pub(super) fn release(
    world: &World,
    job: &CachedObject,
    is_uncountable: impl Fn(&CachedObject) -> bool,
) -> Vec<Draft> {
    let pods = world.controlled(job.object.uid(), resource::PODS);
    let pods = pods.filter(|pod| is_tracked(pod) && job.may_own(pod) && is_uncountable(pod));
    budget::within(pods.take(BURST).map(|pod| release_pod(pod))).collect()
}

fn release_pod(pod: &CachedObject) -> Draft {
    Draft {
        intent: Intent::Reconcile {
            what: "release a pod that no Job will count".into(),
        },
        expectations: vec![unchanged(pod)],
        writes: vec![untrack(pod)],
    }
}

/// A pod whose controller is of another kind is left to that controller.
fn is_abandoned(pod: &CachedObject, world: &World) -> bool {
    is_tracked(pod)
        && pod.meta.controller().is_none_or(|owner| {
            owner.api_version == "batch/v1"
                && owner.kind == "Job"
                && world.controller_of(pod).is_none()
        })
}

/// The tracked pods of a Job that is gone, or whose name now belongs to another Job.
fn pods_of_removed_job(delta: &Delta, world: &World) -> Vec<Key> {
    let uid = delta.before.iter().map(|job| job.object.uid());
    uid.filter(|uid| world.of_uid(*uid).is_none())
        .flat_map(|uid| world.controlled(uid, resource::PODS))
        .filter(|pod| is_tracked(pod))
        .map(|pod| pod.object.key.clone())
        .collect()
}

#[derive(Debug)]
pub struct AbandonedPods;

impl Reconciler for AbandonedPods {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::PODS)
            .only(is_abandoned)
            .watches(resource::JOBS, pods_of_removed_job)
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, _: Time) -> Decision {
        match world.get(key).filter(|pod| is_abandoned(pod, world)) {
            Some(pod) => Decision::propose(release_pod(pod)),
            None => Decision::nothing(),
        }
    }
}
