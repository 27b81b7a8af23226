//! Holds a returning workload while a pod of its predecessor is being deleted, and may still write to the same storage.
//!
//! The workload's step is taken out of a finished plan, as if the restore had been interrupted before it. So its claims and other
//! dependents return at once without their reference to it, which a later plan adds.

mod namespace;
mod pods;
mod workload;

use std::collections::BTreeSet;

use eventstore::{Expectation, Key, PODS};
use kinds::kind::Kind;
use serde_json::Value;
use types::pod::storage::Storage;

use super::Planner;
use crate::finalizers;
use crate::hold::Hold;
use crate::notes::Cure;
use crate::reason::{Class, Reason};
use crate::step::{Action, Step};
use past::Read;
use past::owners::{self, is_left_to_controller};
use past::set_claims::STATEFUL_SETS;
use pods::{Finder, WritingPod};
use workload::{DEPLOYMENTS, REPLICA_SETS, Workload, stops_pods};

/// A workload that starts pods because of the plan.
struct Returning {
    workload: Workload,
    how: Return,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Return {
    /// It was deleted, or wanted no pods.
    Whole,
    /// A Deployment with the strategy Recreate gets an earlier template. Its controller waits only for the pods of other templates.
    Template,
}

/// What the pods of its predecessor mean for one returning workload.
#[derive(Default)]
struct Predecessors {
    holds: Vec<Hold>,
    /// That the pods which the workload takes over are still running when it is written.
    expectations: Vec<Expectation>,
}

impl Planner<'_> {
    pub(super) fn hold_returning_workloads(&mut self) -> Read<()> {
        let mut finder = Finder::new(self.inputs, self.overlay.clone(), &self.plan.steps);
        self.guard_namespaces(&mut finder)?;

        for place in 0..self.plan.steps.len() {
            let Some(returning) = self.returning(&self.plan.steps[place]) else {
                continue;
            };
            let found = self.predecessors(&mut finder, &returning)?;
            self.note_holds(found.holds);
            self.plan.steps[place]
                .expectations
                .extend(found.expectations);
        }
        for returning in self.pods_behind_namesakes()? {
            let found = self.predecessors(&mut finder, &returning)?;
            self.note_holds(found.holds);
        }

        if self.plan.notes.holds().next().is_some() {
            self.withdraw_held_steps();
            self.plan.notes.cures.push(Cure::Again);
        }
        Ok(())
    }

    /// Whether it is a pod that would return after its custom resource. The operator would have seen that without a pod.
    pub(super) fn is_left_to_operator(&self, kind: &Kind, key: &Key, was: &Value) -> bool {
        if key.resource != PODS || self.inputs.is_named(key) {
            return false;
        }
        let reference = owners::controller(was);
        let Some(owner) = reference.and_then(|it| owners::resolve(self.inputs.catalog, was, it))
        else {
            return false;
        };

        let is_there = self.inputs.view.get(&owner.key).is_some()
            && !self.presumed.cancelled.contains_key(&owner.key);
        is_there
            && owner.kind.definition.is_some()
            && Workload::of(kind, key, was.clone()).is_some()
    }

    fn note_holds(&mut self, holds: Vec<Hold>) {
        for hold in holds {
            self.note(&hold.workload.clone(), Reason::Held(Box::new(hold)));
        }
    }

    fn returning(&self, step: &Step) -> Option<Returning> {
        let key = &step.key;
        if step.action == Action::Delete {
            return None;
        }
        let kind = self.inputs.catalog.by_resource(&key.resource)?;
        let planned = self.overlay.get(key)?;
        let workload = Workload::of(kind, key, planned.to_value())?;

        let how = if step.action == Action::Create {
            Return::Whole
        } else if self.presumed.cancelled.contains_key(key) {
            // An operator would go on with its clean-up during the wait.
            if workload.is_custom() && !finalizers::foreign(planned).is_empty() {
                return None;
            }
            Return::Whole
        } else {
            let live = self.inputs.view.get(key)?.to_value();
            let spec = &workload.object["spec"];
            if stops_pods(key, &live) {
                Return::Whole
            } else if key.resource == DEPLOYMENTS
                && spec["strategy"]["type"] == "Recreate"
                && spec["template"] != live["spec"]["template"]
            {
                Return::Template
            } else {
                return None;
            }
        };
        Some(Returning { workload, how })
    }

    /// The pods that return once a terminating pod has freed their name. They have no step yet.
    fn pods_behind_namesakes(&self) -> Read<Vec<Returning>> {
        let mut found = Vec::new();
        let Some(kind) = self.inputs.catalog.by_resource(PODS) else {
            return Ok(found);
        };

        let keys = self.plan.notes.terminating().map(|(key, _)| key);
        for key in keys.filter(|key| key.resource == PODS && self.inputs.scope.covers(key)) {
            let Some(was) = self.inputs.past.alive(key)?.map(|it| it.to_value()) else {
                continue;
            };
            if !self.inputs.is_left_to_controller(kind, &was) {
                let how = Return::Whole;
                let workload = Workload::of(kind, key, was);
                found.extend(workload.map(|workload| Returning { workload, how }));
            }
        }
        Ok(found)
    }

    fn predecessors(&self, finder: &mut Finder, returning: &Returning) -> Read<Predecessors> {
        let workload = &returning.workload;
        let mut found = Predecessors::default();

        for pod in finder.in_namespace(&workload.key.namespace)?.iter() {
            let mut shared = pod.storage.iter().filter(|it| workload.writes_to(it));
            let Some(storage) = shared.find(|it| self.is_predecessor(returning, pod, it)) else {
                continue;
            };
            if pod.is_being_deleted {
                let hold = pod.hold(self.inputs, &workload.key, storage);
                found.holds.push(hold);
            } else {
                found.expectations.extend(pod.expectations(&workload.key));
            }
        }
        Ok(found)
    }

    /// Whether the workload would start a pod in place of this one, and not wait for it by itself.
    fn is_predecessor(&self, returning: &Returning, pod: &WritingPod, shared: &Storage) -> bool {
        let workload = &returning.workload;
        let is_own =
            pod.object.key == workload.key || pod.ancestors.iter().any(|it| it.key == workload.key);

        if workload.is_custom() {
            let mut owners = pod.ancestors.iter();
            return is_own && !owners.any(|it| it.key.resource == STATEFUL_SETS);
        }
        if workload.needs_name_of(&pod.object.key) {
            return false;
        }
        if returning.how == Return::Template {
            return is_own && self.has_template_of(workload, pod);
        }

        let is_selected = workload
            .selector
            .as_ref()
            .is_some_and(|selector| selector.matches(&pod.labels));
        // Unrelated workloads often mount one path, so there the other one must have taken this one's place since the moment.
        let has_handed_over = match shared {
            Storage::Claim(_) => pod.has_ended,
            Storage::HostPath(_) | Storage::Nfs { .. } => pod.has_ended && pod.is_newer,
        };
        is_own || is_selected || has_handed_over
    }

    /// Whether the pod's ReplicaSet is the Deployment's current one, and so no part of its history.
    fn has_template_of(&self, deployment: &Workload, pod: &WritingPod) -> bool {
        let Some(kind) = self.inputs.catalog.by_resource(DEPLOYMENTS) else {
            return false;
        };
        let hooks = kind.strategy.restore();
        pod.ancestors.first().is_some_and(|set| {
            set.key.resource == REPLICA_SETS
                && !hooks.is_history(&deployment.object, &set.object, 0)
        })
    }

    /// Takes out the steps of the held workloads and of their parts, and those that only give a dependent its reference to one of them.
    fn withdraw_held_steps(&mut self) {
        let mut held = BTreeSet::from_iter(self.plan.notes.holds().map(|it| it.workload.clone()));
        let mut parts = BTreeSet::new();
        for step in &self.plan.steps {
            let Some(owner) = held_owner(step, &held) else {
                continue;
            };
            let object = self.overlay.get(&step.key).map(|it| it.to_value());
            if is_left_to_controller(self.inputs.catalog, &step.key, &object.unwrap_or_default()) {
                parts.insert(step.key.clone());
            } else if step.key.resource == PODS && step.action == Action::Create {
                parts.insert(step.key.clone());
                self.plan
                    .notes
                    .add(&step.key, Reason::ReturnsWithOwner(owner.clone()));
            }
        }
        self.plan
            .notes
            .retain(|it| it.class() != Class::Held || !parts.contains(&it.key));
        held.append(&mut parts);

        for step in std::mem::take(&mut self.plan.steps) {
            if held.contains(&step.key) {
                continue;
            }
            match held_owner(&step, &held) {
                Some(owner) if self.only_adds_owners(&step) => {
                    self.note(&step.key, Reason::WithoutHeldOwner(owner.clone()));
                }
                Some(_) | None => self.plan.steps.push(step),
            }
        }
        self.plan
            .notes
            .retain(|it| it.class() != Class::Notice || !held.contains(&it.key));
        self.plan.watched.retain(|it| !held.contains(&it.key));
    }

    fn only_adds_owners(&self, step: &Step) -> bool {
        let mut paths = step.diff.iter().map(|change| &change.path);
        step.action == Action::Update
            && !self.presumed.cancelled.contains_key(&step.key)
            && paths.all(|path| path.starts_with("metadata.ownerReferences"))
    }
}

fn held_owner<'a>(step: &'a Step, held: &BTreeSet<Key>) -> Option<&'a Key> {
    let mut owners = step.new_owners.iter().map(|(owner, _)| owner);
    owners.find(|owner| held.contains(owner))
}
