//! Binds each claim that returns to its volume, in the same event, and reports the claims that do not have their data.

use super::Planner;
use crate::reason::{DataDoubt, Notice, Reason};
use crate::step::{Action, Step};
use crate::volume_problems::volume_problem;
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
            let binding = if step.key.resource == CLAIMS && step.action != Action::Delete {
                self.binding(&step.key)?
            } else {
                None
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
            .map_or_default(|was| was.to_value());
        if volume_of(&was).as_ref() != Some(&volume) {
            return Ok(None);
        }
        let name = &volume.name;
        let Some(current) = self.inputs.view.get(&volume) else {
            if self.inputs.is_unrecorded(&volume) && self.inputs.view.get(key).is_none() {
                self.note(
                    key,
                    Reason::DataInDoubt(DataDoubt::VolumeNotRecorded(name.clone())),
                );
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
                self.note(
                    key,
                    Reason::DataInDoubt(DataDoubt::VolumeReclaimed(name.clone())),
                );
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
            self.notify(&volume, Notice::RetainedAgainstDriver);
        }
        if is_reclaimed_by_driver || state == Some(State::Deleting) {
            self.note(
                key,
                Reason::DataInDoubt(DataDoubt::BoundAfterDeletionOrder(name.clone())),
            );
        }
        // Whoever may restore a claim gets back the built-in volume that it was bound to.
        let was_bound = was["status"]["phase"] == "Bound";
        self.volume_step(&volume, new, !(state.is_some() && was_bound))
    }

    /// Corrects `new`, which creates `was` again, if it is a volume or a claim, and says whose data may be gone.
    pub(super) fn recreate_storage(&mut self, key: &Key, was: &Value, new: &mut Value) {
        if key.resource == VOLUMES && claim_of(new).is_some() {
            let holder = volumes::holder(self.inputs.view, new);
            volumes::follow(new, holder);
            self.notify(key, Notice::OnlyVolumeObject);
        }
        if key.resource == "snapshot.storage.k8s.io/volumesnapshotcontents"
            && was["spec"]["deletionPolicy"] == "Delete"
        {
            self.note(key, Reason::DataInDoubt(DataDoubt::SnapshotErased));
        }
        let returns = |volume: Key| {
            self.inputs.scope.covers(&volume) && self.inputs.view.get(&volume).is_none()
        };
        if self.has_volume_problem(key, was) && !volume_of(was).is_some_and(returns) {
            // With this mark the volume controller reports the claim as Lost, instead of leaving it Pending.
            new["metadata"]["annotations"][BIND_COMPLETED] = "yes".into();
        }
    }

    /// Whether the volume to which the past claim `was` was bound does not have its data.
    pub(super) fn has_volume_problem(&self, key: &Key, was: &Value) -> bool {
        let problem = volume_problem(self.inputs, key, was);
        self.retained_or_fail(problem).flatten().is_some()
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
