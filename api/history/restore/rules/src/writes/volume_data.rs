//! Keeps a live restore from deleting the data of a volume.
//!
//! A volume whose claim the restore would remove gets the reclaim policy Retain. Such steps make up a plan of their own, so nothing is
//! deleted until they have all been applied. They reach beyond the restore's scope, because volumes belong to no namespace.

use std::collections::BTreeSet;

use super::Planner;
use super::doomed::Doomed;
use crate::reason::{Class, DataDoubt, Exemption, Notice, Reason, Risk, VolumeData};
use crate::step::{Action, Step};
use crate::volumes::{self, CLAIMS, DELETE_DATA_FLAG, POLICY, VOLUMES, claim_of};
use admission::write::Write;
use eventstore::{Key, Object};
use past::set_claims::{self, STATEFUL_SETS};
use protocol::RestorePurpose;
use serde_json::Value;
use types::error::StatusError;
use types::json::text;
use types::local_volume::{LocalVolume, State};
use types::write::Operation;

impl Planner<'_> {
    /// The updates of volumes that must precede `steps`.
    pub(super) fn retain_volumes(&mut self, steps: &[Step]) -> Result<Vec<Step>, StatusError> {
        let (inputs, mut first) = (self.inputs, Vec::new());
        let doomed = Doomed::new(
            inputs,
            if inputs.request.delete_volume_data {
                &[]
            } else {
                steps
            },
            &self.overlay,
        );
        let unfinished = self.unfinished_claims();
        if steps.is_empty() && unfinished.is_empty() {
            return Ok(first);
        }
        for current in inputs.view.list(VOLUMES, None) {
            let old = current.to_value();
            let Some(claim) = claim_of(&old).filter(|_| !volumes::is_retained(&old)) else {
                continue;
            };
            let state = LocalVolume::read(&old).map(|it| it.state);
            let may_write = inputs.caller.is_administrator();
            let risk = match self.at_risk.get(&claim) {
                _ if state == Some(State::Deleted) => continue,
                // A built-in volume is kept for a while in any case.
                Some(risk) if may_write || state.is_none() => *risk,
                _ if doomed.includes(&claim) => Risk::Removal,
                _ if may_write
                    && steps.is_empty()
                    && !current.is_terminating()
                    && unfinished.contains(&claim)
                    && volumes::holder(inputs.view, &old).is_none() =>
                {
                    Risk::NotBack
                }
                _ => continue,
            };
            let is_released = old["status"]["phase"] == "Released";
            if is_released
                && matches!(state, None | Some(State::Deleting))
                && volumes::holder(inputs.view, &old).is_none()
            {
                let doubt = DataDoubt::DeletionOrdered(current.key.name.clone());
                self.note(&claim, Reason::DataInDoubt(doubt));
            }
            let mut new = self.planned_volume(current);
            volumes::retain(&mut new);
            let step = self.volume_step(&current.key, new, true)?;
            first.extend(step.map(|step| Step {
                purpose: Some(RestorePurpose::Retain),
                ..step
            }));
            let data = match state {
                Some(State::Missing) => VolumeData::DirectoryMissing,
                _ if inputs.restored.get(&current.key) == Some(&Action::Create) => {
                    VolumeData::Unknown
                }
                _ => VolumeData::Kept,
            };
            self.notify(&current.key, Notice::Retained { claim, risk, data });
        }
        Ok(first)
    }

    /// The claims that this run names, and does not bring back.
    fn unfinished_claims(&self) -> BTreeSet<Key> {
        let classes = [
            Class::Skipped,
            Class::Waiting,
            Class::Chosen,
            Class::Terminating,
            Class::Asked,
        ];
        let notes = self.plan.notes.of(&classes);
        notes
            .map(|note| &note.key)
            .chain(&self.findings.missing_claims)
            .filter(|key| key.resource == CLAIMS)
            .cloned()
            .collect()
    }

    /// A volume with what the plan reverts of it, because a restore changes an object only once.
    pub(super) fn planned_volume(&self, current: &Object) -> Value {
        self.overlay
            .get(&current.key)
            .map_or_else(|| current.to_value(), |planned| planned.to_value())
    }

    /// An update without which the restore must not go on.
    pub(super) fn volume_step(
        &mut self,
        key: &Key,
        new: Value,
        needs_rights: bool,
    ) -> Result<Option<Step>, StatusError> {
        let is_silent = !self.inputs.caller.sees(key);
        if needs_rights && is_silent {
            let text = format!(
                "the restore removes or brings back a claim, and would have to update its PersistentVolume to keep the data; \
                 ask a cluster administrator, restore single objects, or see {DELETE_DATA_FLAG}"
            );
            return Err(StatusError::forbidden("", VOLUMES, "", &text));
        }
        let Some(kind) = self.inputs.catalog.by_resource(VOLUMES) else {
            return Ok(None);
        };
        let write = Write::new(kind, key.clone(), Operation::Update(new));
        let admitted = if needs_rights {
            self.admit(Action::Update, write)
        } else {
            self.admit_without_rights(Action::Update, write)
        };
        let admitted = admitted.map_err(|refusal| {
            let mut status = *refusal.status;
            status.message = format!("failed to keep the data of {key}: {}", status.message);
            status
        })?;
        Ok(admitted.map(|(mut step, _)| {
            if let Some(write) = step.write.take() {
                self.plan.checks.retain(|other| other.key != *key);
                self.plan.checks.push(*write);
            }
            Step { is_silent, ..step }
        }))
    }

    /// True for a volume that is newer than the moment and is not deleted, because it may hold data.
    pub(super) fn keeps_volume(&mut self, current: &Object) -> bool {
        let keeps = current.key.resource == VOLUMES
            && !self.inputs.request.delete_volume_data
            && claim_of(&current.to_value()).is_some();
        if keeps {
            self.leave_out(&current.key, Exemption::MayHoldData);
        }
        keeps
    }

    /// Notes a claim that is newer than the moment, but that its StatefulSet asked for then, and returns true. The set keeps its pod, so
    /// the claim would stay terminating until that pod is deleted one day, and the next pod would start with an empty volume.
    pub(super) fn spare_claim(&mut self, claim: &Key) -> Result<bool, StatusError> {
        let inputs = self.inputs;
        if claim.resource != CLAIMS
            || inputs.request.delete_volume_data
            || inputs.scope.names_object(claim)
        {
            return Ok(false);
        }

        for set in inputs.view.list(STATEFUL_SETS, Some(&claim.namespace)) {
            let name = &set.key.name;
            let asked_for_it = match past::retained(inputs.past.alive(&set.key))? {
                Some(was) => was.is_some_and(|was| {
                    set_claims::includes(name, &was.to_value()["spec"], &claim.name)
                }),
                // Its history was pruned, so it may have had any number of replicas.
                None => set_claims::split(&claim.name).is_some_and(|(prefix, _)| {
                    set_claims::prefixes(name, &set.to_value()["spec"]).any(|own| own == prefix)
                }),
            };
            if asked_for_it {
                let name = name.clone();
                self.note(claim, Reason::ClaimOfStatefulSet { name });
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Corrects `new`, which is `old` rolled back to `was`, if it is a volume or a snapshot's content.
    pub(super) fn update_storage(&mut self, key: &Key, was: &Value, old: &Value, new: &mut Value) {
        if volumes::SNAPSHOTS.contains(&&*key.resource)
            && !self.inputs.request.delete_volume_data
            && old["spec"]["deletionPolicy"] == "Retain"
            && new["spec"]["deletionPolicy"] == "Delete"
        {
            new["spec"]["deletionPolicy"] = "Retain".into();
            self.note(key, Reason::DeletionPolicyStays);
        }
        if key.resource == VOLUMES
            && !self.inputs.request.delete_volume_data
            && volumes::is_retained(old)
            && !volumes::is_retained(new)
        {
            let was = text(&was["spec"][POLICY]).to_owned();
            self.note(key, Reason::ReclaimPolicyStays { was });
            volumes::retain(new);
        }
    }
}
