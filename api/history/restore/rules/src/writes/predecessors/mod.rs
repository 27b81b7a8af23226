//! Keeps a restore from starting a second writer. It asks one `question` about each write of a workload, and then orders the writes
//! (`rollout`, `namespace`), holds the workload until the other pod has stopped, or asks the user.
//!
//! A held workload's step is taken out of a finished plan, as if the restore had been interrupted before it. So its claims and other
//! dependents return at once without their reference to it, which a later plan adds.

mod namespace;
mod pods;
mod question;
mod rollout;
mod workload;

use std::collections::BTreeSet;

use eventstore::{Expectation, Key, PODS};
use kinds::kind::Kind;
use serde_json::Value;

use super::Planner;
use crate::finalizers;
use crate::hold::{Hold, SecondWriter};
use crate::notes::Cure;
use crate::reason::{Class, Reason, Stance};
use crate::step::{Action, Step};
use past::Read;
use past::owners::{self, is_left_to_controller};
use pods::Finder;
use question::{Answer, Question, Start};
pub(crate) use rollout::set_to_replace;
use workload::Workload;

/// A pod beside which a workload must not start one.
struct Obstacle {
    answer: Answer,
    hold: Hold,
}

impl Planner<'_> {
    pub(super) fn prevent_second_writers(&mut self) -> Read<()> {
        let mut finder = Finder::new(self.inputs, self.overlay.clone(), &self.plan.steps);
        self.guard_namespaces(&mut finder)?;

        let mut obstacles = Vec::new();
        for place in 0..self.plan.steps.len() {
            if let Some(start) = self.start_of(&self.plan.steps[place]) {
                let expectations = self.examine(&mut finder, &start, &mut obstacles)?;
                self.plan.steps[place].expectations.extend(expectations);
            }
        }
        for start in self.pods_behind_namesakes()? {
            self.examine(&mut finder, &start, &mut obstacles)?;
        }
        self.note_obstacles(obstacles);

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

    fn question(&self) -> Question<'_> {
        Question {
            inputs: self.inputs,
            after: &self.overlay,
        }
    }

    fn start_of(&self, step: &Step) -> Option<Start> {
        let key = &step.key;
        if step.action == Action::Delete {
            return None;
        }
        let kind = self.inputs.catalog.by_resource(&key.resource)?;
        let planned = self.overlay.get(key)?;

        let is_cancelled = self.presumed.cancelled.contains_key(key);
        // An operator would go on with its clean-up during the wait.
        if is_cancelled && kind.definition.is_some() && !finalizers::foreign(planned).is_empty() {
            return None;
        }
        let live = self.inputs.view.get(key);
        let live = live.filter(|_| step.action == Action::Update && !is_cancelled);
        Start::of(kind, key, planned.to_value(), live.map(|it| it.to_value()))
    }

    /// The pods that return once a terminating pod has freed their name. They have no step yet.
    fn pods_behind_namesakes(&self) -> Read<Vec<Start>> {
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
                found.extend(Start::of(kind, key, was, None));
            }
        }
        Ok(found)
    }

    /// Asks the question about each pod of the namespace. Returns the expectations that the pods which the workload takes over still run.
    fn examine(
        &self,
        finder: &mut Finder,
        start: &Start,
        obstacles: &mut Vec<Obstacle>,
    ) -> Read<Vec<Expectation>> {
        let key = &start.workload.key;
        let pods = finder.in_namespace(&key.namespace)?;
        let known = obstacles.len();
        let mut expectations = Vec::new();

        for pod in pods.iter() {
            match self.question().answer(start, pod, &pods)? {
                None | Some((Answer::Safe, _)) => {}
                Some((Answer::SafeWhileRunning, _)) => expectations.extend(pod.expectations(key)),
                Some((answer, storage)) => {
                    let hold = pod.hold(self.inputs, key, storage);
                    obstacles.push(Obstacle { answer, hold });
                }
            }
        }

        let is_held = obstacles[known..]
            .iter()
            .any(|it| it.answer == Answer::Wait);
        if !is_held && let Some(hold) = self.question().hold_by_replica_set(start)? {
            let answer = Answer::Wait;
            obstacles.push(Obstacle { answer, hold });
        }
        Ok(expectations)
    }

    fn note_obstacles(&mut self, obstacles: Vec<Obstacle>) {
        // Two workloads that swap their storage would wait for each other.
        let awaits_rollout = |it: &&Obstacle| matches!(it.answer, Answer::WaitForRollout(_));
        let waiting = obstacles.iter().filter(awaits_rollout);
        let waiting = BTreeSet::from_iter(waiting.map(|it| it.hold.workload.clone()));

        for Obstacle { answer, hold } in obstacles {
            let key = hold.workload.clone();
            let must_ask = match &answer {
                Answer::Ask => true,
                Answer::WaitForRollout(other) => waiting.contains(other),
                Answer::Wait | Answer::Safe | Answer::SafeWhileRunning => false,
            };
            if !must_ask {
                self.note(&key, Reason::Held(Box::new(hold)));
                continue;
            }

            let stance = if self.inputs.answers.reverts(&key) {
                Stance::Accepted
            } else {
                Stance::Asked
            };
            let beside = Box::new(SecondWriter {
                pod: hold.pod,
                storage: hold.storage,
            });
            self.note(&key, Reason::SecondWriter { beside, stance });
        }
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
