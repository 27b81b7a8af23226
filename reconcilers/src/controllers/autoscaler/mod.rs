//! The HorizontalPodAutoscaler controller.
//!
//! Usage is not in the log, so the work has two pure halves. `collect` turns the nodes' reports into a `Reading`, which the leader stores
//! if it decides something. The reconciler scales the target by the stored reading. It has no timers: a window that ends leads to a new
//! reading, and every rescale needs one, so that two writers of a replica count cannot race faster than readings are taken.

mod adapter;
mod behavior;
mod collect;
mod outcome;
mod proposal;
mod reading;
mod sample;
mod selection;
mod spec;
mod status;
mod target;

pub use adapter::{Answers, Query};
pub use collect::{ReadingWrite, collect, namespaces, queries};
pub use sample::{ContainerUsage, PodUsage, Usage};

use super::served_kinds::{ESTABLISHED, ServedKinds, serving_changed};
use crate::runtime::change::unchanged;
use crate::runtime::{Decision, Draft, Reconciler, Refusal, RoundState, Triggers, Waiting};
use crate::world::resource::{self, HORIZONTAL_POD_AUTOSCALERS};
use crate::world::{CachedObject, Delta, Index, World};
use behavior::ABLE_TO_SCALE;
use eventstore::{Intent, Key, Text, Time};
use outcome::{Outcome, SCALING_ACTIVE, found_target};
use reading::{Basis, Reading};
use serde_json::Value;
use spec::Spec;
use status::Status;
use target::Target;
use types::conditions::{self, Condition};
use types::definition::DEFINITIONS;
use types::events::Severity;

pub const NAME: &str = "horizontal-pod-autoscaler";

/// `NAMESPACE KIND NAME` of the target.
const BY_TARGET: Index = Index {
    resource: HORIZONTAL_POD_AUTOSCALERS,
    name: "target",
    keys: |cached| {
        let target = Spec::read(cached).ok().map(|spec| spec.scale_target_ref);
        let namespace = &cached.object.key.namespace;
        Vec::from_iter(target.map(|target| target_key(namespace, &target.kind, &target.name)))
    },
};

#[derive(Debug)]
pub struct Autoscalers {
    pub kinds: ServedKinds,
}

impl Reconciler for Autoscalers {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        // The world reports a new reading as a change of its autoscaler.
        Triggers::for_resource(HORIZONTAL_POD_AUTOSCALERS)
            .watches(resource::ANY, |delta, world| {
                let target = delta.versions().take(1);
                target
                    .flat_map(|target| autoscalers_of(world, target))
                    .collect()
            })
            .when(|delta, _| ![resource::PODS, resource::EVENTS].contains(&&*delta.key.resource))
            .when(|delta, _| spec_changed(delta))
            .watches(DEFINITIONS, |_, world| {
                let all = world.list(HORIZONTAL_POD_AUTOSCALERS, None);
                all.map(|cached| cached.object.key.clone()).collect()
            })
            .when(|delta, world| spec_changed(delta) || serving_changed(delta, world))
    }

    fn indexes(&self) -> Vec<Index> {
        vec![BY_TARGET, ESTABLISHED]
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(autoscaler) = world.get(key) else {
            return Decision::nothing();
        };
        let spec = match Spec::read(autoscaler) {
            Ok(spec) => spec,
            Err(why) => return Decision::wait(Waiting::Unreadable { why }),
        };
        let mut status = Status::of(world, autoscaler, now);
        let target = match Target::find(world, &self.kinds, &key.namespace, &spec.scale_target_ref)
        {
            Ok(target) => target,
            Err(error) => {
                let why = format!(
                    "the HPA controller was unable to get the target's current scale: {error}"
                );
                status.set(&Condition::new(
                    ABLE_TO_SCALE,
                    "False",
                    "FailedGetScale",
                    &why,
                ));
                status.record(Severity::Warning, "FailedGetScale", error);
                return report(status, Some(why));
            }
        };
        if status::is_disabled(autoscaler, target.replicas) {
            let why = "scaling is disabled since the replica count of the target is zero";
            status.set(&found_target());
            status.set(&Condition::new(
                SCALING_ACTIVE,
                "False",
                "ScalingDisabled",
                why,
            ));
            status.set_sizes(0, Some(0), Value::Null);
            return report(status, Some(why.to_owned()));
        }
        let basis = Basis::of(&status.object, &target);
        let Some(reading) = Reading::stored(world, autoscaler).filter(|one| one.basis == basis)
        else {
            let able = conditions::find(&status.object["status"], ABLE_TO_SCALE);
            if able.is_none_or(|able| able["reason"] == "FailedGetScale") {
                status.set(&found_target());
            }
            return report(
                status,
                Some("waiting for the next reading of the metrics".to_owned()),
            );
        };
        let outcome = Outcome::of(&spec, &reading);
        status.show(&outcome, target.replicas);
        let described = outcome.describe(&spec, &reading);
        let Some(desired) = outcome
            .desired
            .filter(|desired| *desired != target.replicas)
        else {
            return report(status, obstacle(&outcome, &described));
        };
        status.show_rescale(desired, &outcome.reason);
        let what = format!("scale from {} to {desired}: {described}", target.replicas);
        let mut draft = status.into_draft_with(Intent::Reconcile { what: what.into() });
        draft.expectations.push(unchanged(target.cached));
        draft.writes.insert(0, target.scale_to(desired));
        Decision::propose(draft)
    }

    fn refused(&self, world: &World, key: &Key, refusal: &Refusal, now: Time) -> Vec<Draft> {
        refused_rescale(world, key, refusal, now)
            .unwrap_or_else(|| refusal.warning(NAME, world, key, now))
    }
}

/// None if the refused write was not the target's.
fn refused_rescale(world: &World, key: &Key, refusal: &Refusal, now: Time) -> Option<Vec<Draft>> {
    let autoscaler = world.get(key).filter(|_| refusal.key != *key)?;
    let (spec, reading) = (
        Spec::read(autoscaler).ok()?,
        Reading::stored(world, autoscaler)?,
    );
    let (outcome, error) = (Outcome::of(&spec, &reading), &refusal.message);
    let mut status = Status::of(world, autoscaler, now);
    status.show(&outcome, reading.basis.replicas);
    let message = format!("the HPA controller was unable to update the target scale: {error}");
    status.set(&Condition::new(
        ABLE_TO_SCALE,
        "False",
        "FailedUpdateScale",
        message,
    ));
    let message = format!(
        "New size: {}; reason: {}; error: {error}",
        outcome.desired?, outcome.reason
    );
    status.record(Severity::Warning, "FailedRescale", message);
    Some(Vec::from_iter(status.into_draft()))
}

/// The keys of the autoscalers whose `scaleTargetRef` has this object's kind and name.
pub fn autoscalers_of(world: &World, target: &CachedObject) -> Vec<Key> {
    let key = &target.object.key;
    let found = world.lookup(
        &BY_TARGET,
        &target_key(&key.namespace, &target.meta.kind, &key.name),
    );
    found.map(|cached| cached.object.key.clone()).collect()
}

fn target_key(namespace: &str, kind: &str, name: &str) -> Text {
    format!("{namespace} {kind} {name}").into()
}

fn spec_changed(delta: &Delta) -> bool {
    let versions = delta.update();
    versions.is_none_or(|(before, after)| before.meta.generation != after.meta.generation)
}

fn report(status: Status, waiting: Option<String>) -> Decision {
    Decision {
        drafts: Vec::from_iter(status.into_draft()),
        waiting: waiting.map(|why| Waiting::Autoscaling { why }),
        requeue_at: None,
    }
}

/// What keeps the target from the size that the metrics ask for, if anything does.
fn obstacle(outcome: &Outcome, described: &str) -> Option<String> {
    if outcome.desired.is_none() {
        return Some(outcome.conditions.last()?.message.clone());
    }
    let is_obstacle = |condition: &&Condition| {
        condition.reason.ends_with("Stabilized")
            || (condition.name == "ScalingLimited" && condition.status == "True")
    };
    let condition = outcome.conditions.iter().rfind(is_obstacle)?;
    Some(format!("{} ({described})", condition.message))
}
