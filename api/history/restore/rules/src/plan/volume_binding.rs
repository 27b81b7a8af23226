//! Binds each claim that returns to its volume, in the same event, and reports the claims that do not have their data.

use super::Planner;
use crate::step::{Action, Note, Step};
use crate::volumes::{self, CLAIMS, VOLUMES, claim_of, volume_of};
use eventstore::Key;
use past::set_claims::STATEFUL_SETS;
use serde_json::Value;
use std::collections::BTreeSet;
use types::error::StatusError;
use types::json::text;
use types::local_volume::{self, LocalVolume, State};

const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";

impl Planner<'_> {
    /// Puts after the step of each claim the update of its volume, which takes the place of the volume's own step.
    pub(super) fn bind_volumes(&mut self) -> Result<(), StatusError> {
        let (mut steps, mut bound) = (Vec::new(), BTreeSet::new());
        for step in std::mem::take(&mut self.plan.steps) {
            let binding = match step.key.resource == CLAIMS && step.action != Action::Delete {
                true => self.binding(&step.key)?,
                false => None,
            };
            let binding = binding.map(|binding| Step {
                joins_previous: true,
                family: step.family,
                ..binding
            });
            bound.extend(binding.iter().map(|binding| binding.key.clone()));
            steps.extend([step].into_iter().chain(binding));
        }
        steps.retain(|step| step.joins_previous || !bound.contains(&step.key));
        self.plan.steps = steps;
        Ok(())
    }

    fn binding(&mut self, key: &Key) -> Result<Option<Step>, StatusError> {
        let Some((claim, volume)) = self
            .overlay
            .get(key)
            .and_then(|claim| Some((claim.clone(), volume_of(&claim.to_value())?)))
        else {
            return Ok(None);
        };
        // A claim that has replaced the past one may name any volume.
        let was = self
            .inputs
            .past
            .get(key)?
            .map(|was| was.to_value())
            .unwrap_or_default();
        if volume_of(&was).as_ref() != Some(&volume) {
            return Ok(None);
        }
        let name = &volume.name;
        let Some(current) = self.inputs.view.get(&volume) else {
            if self.inputs.is_unrecorded(&volume) && self.inputs.view.get(key).is_none() {
                let why = format!(
                    "the mirror does not record its volume {name}; if that still exists, remove the uid from its claimRef"
                );
                self.plan.without_data.push(Note::new(key, why));
            }
            if let Some(was) = self.inputs.past.get(&volume)?
                && !volumes::is_retained(
                    &self
                        .inputs
                        .reader
                        .last(&was, |version| version.record.hash.is_some())?
                        .to_value(),
                )
            {
                let why = format!(
                    "its volume {name} was deleted under its reclaim policy, so only the objects are back, without the data"
                );
                self.plan.without_data.push(Note::new(key, why));
            }
            return Ok(None);
        };
        let (old, mut new) = (current.to_value(), self.planned_volume(current));
        let uid = text(&old["spec"]["claimRef"]["uid"]);
        let state = LocalVolume::read(&old).map(|local| local.state);
        let is_released = claim_of(&old).as_ref() == Some(key)
            && !uid.is_empty()
            && (uid != claim.uid().to_string() || self.inputs.view.get(key).is_none());
        if !is_released || current.is_terminating() || state == Some(State::Deleted) {
            return Ok(None);
        }
        volumes::follow(
            &mut new,
            Some(&*claim).filter(|claim| !claim.uid().is_nil()),
        );
        local_volume::cancel_deletion(&mut new);
        let is_reclaimed_by_driver = state.is_none() && !volumes::is_retained(&old);
        if is_reclaimed_by_driver {
            volumes::retain(&mut new);
            self.notify(
                &volume,
                "the reclaim policy becomes Retain, so that its driver stops deleting it",
            );
        }
        if is_reclaimed_by_driver || state == Some(State::Deleting) {
            let why = format!(
                "it is bound to its volume {name} again, but the deletion of that had been ordered; check its data"
            );
            self.plan.without_data.push(Note::new(key, why));
        }
        // Whoever may restore a claim gets back the built-in volume that it was bound to.
        let was_bound = was["status"]["phase"] == "Bound";
        self.volume_step(&volume, new, !(state.is_some() && was_bound))
    }

    /// Why the volume to which the past claim `was` was bound does not have its data.
    pub(super) fn volume_problem(&self, key: &Key, was: &Value) -> Option<String> {
        let volume = volume_of(was)
            .filter(|_| key.resource == CLAIMS && was["status"]["phase"] == "Bound")?;
        let problem = match self.inputs.view.get(&volume) {
            None if self.inputs.is_unrecorded(&volume) => return None,
            None => "no longer exists",
            Some(live) => {
                let value = live.to_value();
                let state = LocalVolume::read(&value).map(|local| local.state);
                if claim_of(&value).is_some_and(|other| other != *key) {
                    "belongs to another claim now"
                } else if matches!(state, Some(State::Missing | State::Deleted)) {
                    "has lost its directory"
                } else if live.is_terminating() && value["status"]["phase"] != "Bound" {
                    "is being deleted"
                } else {
                    return None;
                }
            }
        };
        Some(format!("its volume {} {problem}", volume.name))
    }

    /// Why a live claim lacks the data that it had as `was`.
    pub(super) fn lost_data(&self, key: &Key, was: &Value, live: &Value) -> Option<String> {
        let (then, problem) = (volume_of(was)?, self.volume_problem(key, was));
        match volume_of(live).filter(|now| *now != then) {
            Some(now) => {
                let remedy = || format!("its data is on {}", then.name);
                Some(format!(
                    "it does not have its data, because it is bound to the volume {}; {}",
                    now.name,
                    problem.unwrap_or_else(remedy)
                ))
            }
            None => Some(format!("{}, so the claim is Lost", problem?)),
        }
    }

    /// Corrects `new`, which creates `was` again, if it is a volume or a claim, and says whose data may be gone.
    pub(super) fn recreate_storage(&mut self, key: &Key, was: &Value, new: &mut Value) {
        if key.resource == VOLUMES && claim_of(new).is_some() {
            let holder = volumes::holder(self.inputs.view, new);
            volumes::follow(new, holder);
            self.notify(key, "only the object is restored: if the volume's data was deleted with it, that data is gone");
        }
        if key.resource == "snapshot.storage.k8s.io/volumesnapshotcontents"
            && was["spec"]["deletionPolicy"] == "Delete"
        {
            let why = "it had the policy Delete, so its driver has probably erased the snapshot, whatever its status says; only the object is back";
            self.plan.without_data.push(Note::new(key, why));
        }
        let returns = |volume: Key| {
            self.inputs.scope.covers(&volume) && self.inputs.view.get(&volume).is_none()
        };
        if self.volume_problem(key, was).is_some() && !volume_of(was).is_some_and(returns) {
            // With this mark the volume controller reports the claim as Lost, instead of leaving it Pending.
            new["metadata"]["annotations"][BIND_COMPLETED] = "yes".into();
        }
    }

    /// A StatefulSet's claim can be restored without the set, whose controller makes the set its owner again.
    pub(super) fn without_absent_set(&self, key: &Key, was: &Value) -> Value {
        let mut was = was.clone();
        if key.resource == CLAIMS
            && let Some(Value::Array(owners)) = was.pointer_mut("/metadata/ownerReferences")
        {
            owners.retain(|owner| {
                let set = Key::new(STATEFUL_SETS, key.namespace.clone(), text(&owner["name"]));
                owner["apiVersion"] != "apps/v1"
                    || owner["kind"] != "StatefulSet"
                    || self.inputs.view.get(&set).is_some()
                    || self.inputs.scope.covers(&set)
            });
        }
        was
    }
}
