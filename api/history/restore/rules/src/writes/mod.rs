//! The third stage: compares each object with its target, and passes the difference through the write path.
//!
//! A live object keeps its uid and status (`update`). A deleted one returns (`create`, `identity`, `cancel`), and a newer one is
//! deleted. What the cluster itself wrote is left alone (`observed`, `managed`), and so is `live_state`. An owner and its dependents
//! return together (`family`), and a workload waits for the pods of its `predecessors`. `order` and `batch` make events of the steps.
//! `taken_back` says which of them Argo CD or Flux will not let stand.

mod admit;
pub mod batch;
mod cancel;
mod claim_swap;
mod claims;
mod cluster_scoped;
mod create;
mod doomed;
mod family;
mod identity;
mod live_state;
mod managed;
mod needed_claims;
mod observed;
mod order;
mod plan;
mod pod_writes;
mod predecessors;
pub(crate) mod reallocate;
mod replace;
mod secrets;
mod taken_back;
mod update;
mod volume_binding;
mod volume_data;

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use admission::write::{Overlay, Write};
use eventstore::{Key, Object};
use kinds::kind::{Kind, Nature};
use past::owners::definition_key;
use past::{Moment, Read, editors, retained};
use types::deletion::{DeleteOptions, Propagation};
use types::error::StatusError;
use types::json::{items, text};
use types::write::Operation;
use uuid::Uuid;

use crate::adoption::Adoption;
use crate::definitions::kind_for;
use crate::dependents::Dependents;
use crate::inputs::Inputs;
use crate::notes::{Cure, Notes};
use crate::reason::{Class, Deletion, Exemption, Notice, Reason, Risk};
use crate::scope::Objects;
use crate::select::Selection;
use crate::step::{Action, Step};
use crate::target::Target;
use cancel::Presumed;
use family::Findings;
pub use plan::{KindObjects, Plan};
pub(crate) use pod_writes::{PodWrite, for_pods};
pub(crate) use predecessors::set_to_replace;

/// Each further pass of a plan follows a chain of owners by one more link.
const MAX_PASSES: usize = 64;

/// `notes` are those of the stages before.
pub(crate) fn plan(
    inputs: &Inputs,
    selection: &Selection,
    target: &Target,
    notes: &Notes,
) -> Result<Plan, StatusError> {
    let mut kinds = Vec::from_iter(inputs.catalog.stored());
    // Asking for such an object by name or kind has failed with 410 already.
    kinds.retain(|kind| !inputs.past.has_expired(&kind.resource()));
    kinds.sort_by_key(|kind| kind.strategy.restore().order());
    let mut findings = Findings::default();
    for _ in 0..MAX_PASSES {
        let presumed = &Presumed::of(inputs, &findings)?;
        let inputs = &Inputs {
            view: &presumed.view,
            ..*inputs
        };
        let mut planner = Planner::new(inputs, presumed, notes.clone(), findings);
        for kind in &kinds {
            planner.plan_kind(kind, &target.merged)?;
        }
        planner.create_classes()?;
        planner.cancel_deletions()?;
        let is_settled = planner.settle_findings(&selection.cleanup, &target.settled)?;
        planner.check_reads()?;
        if is_settled {
            return planner.finish();
        }
        findings = planner.findings;
    }
    Err(StatusError::bad_request(format!(
        "a chain of more than {MAX_PASSES} owners cannot be restored; exclude some of them"
    )))
}

/// In place of a plan that is stopped: retains the volumes of the claims that it, or its cure, would have brought back.
pub(crate) fn only_retain(inputs: &Inputs, stopped: Plan) -> Result<Plan, StatusError> {
    let presumed = Presumed::unchanged(inputs.view);
    let mut findings = Findings::default();
    let cured = stopped.notes.cures.iter().filter_map(|cure| match cure {
        Cure::Revert(key) => Some(key.clone()),
        Cure::RevertConflicts | Cure::Keep(_) | Cure::Again => None,
    });
    if let Some(kind) = inputs.catalog.by_resource(crate::volumes::CLAIMS) {
        let claims = inputs.scope.objects(inputs.past, kind)?;
        findings.missing_claims.extend(claims.into_keys());
    }
    findings.missing_claims.extend(cured);

    let mut notes = stopped.notes;
    notes.retain(|note| {
        note.is_unconfirmed()
            || matches!(
                note.class(),
                Class::Asked | Class::Chosen | Class::TakenBack
            )
    });
    let mut planner = Planner::new(inputs, &presumed, notes, findings);
    planner.plan.steps = planner.retain_volumes(&[])?;
    Ok(planner.plan)
}

/// By default a Job's pods would outlive it, and go on running.
fn with_dependents(kind: &Kind) -> DeleteOptions {
    let orphans = kind.default_propagation == Propagation::Orphan;
    DeleteOptions {
        propagation: orphans.then_some(Propagation::Background),
        ..DeleteOptions::default()
    }
}

struct Planner<'a> {
    inputs: &'a Inputs<'a>,
    /// The view with the steps so far.
    overlay: Overlay,
    plan: Plan,
    /// Deletions of objects that cannot be updated to their past version. A later plan creates them again.
    replacements: Vec<Step>,
    findings: Findings,
    /// The uids of the objects that this pass expects to create.
    uids: BTreeMap<Key, Uuid>,
    counts: managed::Counts,
    adoption: Adoption,
    presumed: &'a Presumed,
    /// Claims whose volumes are retained first, each with the reason.
    at_risk: BTreeMap<Key, Risk>,
    /// A read that failed where no error could be returned. It ends the pass.
    failure: OnceCell<StatusError>,
    /// This pass has made a finding.
    must_repeat: bool,
    live_dependents: Dependents,
}

impl<'a> Planner<'a> {
    fn new(
        inputs: &'a Inputs<'a>,
        presumed: &'a Presumed,
        notes: Notes,
        findings: Findings,
    ) -> Self {
        Self {
            inputs,
            presumed,
            overlay: Overlay::new(inputs.view.clone()),
            plan: Plan {
                notes,
                ..Plan::default()
            },
            replacements: Vec::new(),
            findings,
            uids: presumed
                .cancelled
                .iter()
                .map(|(key, it)| (key.clone(), it.uid()))
                .collect(),
            counts: managed::Counts::default(),
            adoption: Adoption::default(),
            live_dependents: Dependents::default(),
            at_risk: BTreeMap::new(),
            failure: OnceCell::new(),
            must_repeat: false,
        }
    }

    fn finish(mut self) -> Result<Plan, StatusError> {
        self.guard_against_operators()?;
        self.prevent_second_writers()?;
        self.foresee_managers()?;
        self.plan.notes.cures.append(&mut self.findings.cures);
        self.plan
            .notes
            .extend(std::mem::take(&mut self.findings.harm));
        self.plan.view = Some(self.inputs.view.clone());
        let mut steps = std::mem::take(&mut self.plan.steps);
        let deleted = self.inputs.restored.iter().filter(|(key, action)| {
            **action == Action::Delete
                && self
                    .inputs
                    .view
                    .get(key)
                    .is_some_and(|live| live.is_terminating())
        });
        self.plan.freed.extend(deleted.map(|(key, _)| key.clone()));
        for step in self.replacements.iter_mut().chain(&mut steps) {
            self.plan
                .checks
                .extend(step.write.take().map(|write| *write));
            let deleted = (step.action == Action::Delete).then_some(&step.key);
            self.plan
                .freed
                .extend(reallocate::released(step).chain(deleted).cloned());
        }
        // These go first and alone. Otherwise a dependent could be given the uid of an owner that is about to be deleted.
        if !self.replacements.is_empty() {
            steps = std::mem::take(&mut self.replacements);
        }
        let first = self.retain_volumes(&steps)?;
        self.plan.steps = if first.is_empty() { steps } else { first };
        reallocate::mark_swaps(&mut self.plan);
        order::sort(&mut self.plan.steps);
        self.bind_volumes()?;
        self.set_presumed_stamps();
        if self.plan.steps.is_empty() {
            self.name_cluster_scoped()?;
        }
        self.check_reads()?;
        Ok(self.plan)
    }

    /// For a read where no error can be returned. None if that history was pruned, or if the read failed, which fails the plan.
    fn retained_or_fail<T>(&self, read: Read<T>) -> Option<T> {
        retained(read).unwrap_or_else(|error| {
            self.failure.get_or_init(|| error);
            None
        })
    }

    fn check_reads(&mut self) -> Read<()> {
        self.failure.take().map_or(Ok(()), Err)
    }

    /// `merged` has the objects whose target was never stored in that form.
    fn plan_kind(&mut self, kind: &Kind, merged: &BTreeSet<Key>) -> Result<(), StatusError> {
        let Inputs {
            view,
            scope,
            restored,
            ..
        } = *self.inputs;
        let mut past = scope.objects(self.inputs.past, kind)?;
        // An object that was terminating was no longer desired.
        past.retain(|_, object| !object.is_terminating());
        let mut live = scope.objects(&Moment::now(view.clone()), kind)?;
        self.keep_readable(&mut past, &mut live);
        if kind.nature == Nature::Observed {
            self.keep_written_by_users(kind, &mut past, &mut live)?;
        }
        self.hold_back(&mut past, &mut live);
        self.plan.objects.push(KindObjects {
            kind: kind.clone(),
            past: past.clone(),
            live: live.clone(),
        });
        // The objects may not fit the definition that stays.
        if let Some(definition) = definition_key(kind)
            && self
                .plan
                .notes
                .of(&[Class::Skipped])
                .any(|note| note.key == definition)
        {
            for key in past.keys() {
                let name = definition.name.clone();
                self.note(key, Reason::DefinitionNotRestored { name });
            }
            return Ok(());
        }
        let (mut claim_updates, first_step) = (Vec::new(), self.plan.steps.len());

        for (key, current) in live {
            match (past.remove(&key), restored.get(&key)) {
                (Some(past), Some(Action::Create | Action::Update))
                    if !current.is_terminating() =>
                {
                    let was = past.to_value();
                    self.warn_of_lost_claims(kind, &was, &key);
                    self.reattach(kind, &was, &current)?;
                    self.finish_rollout(kind, &was, &current)?;
                }
                (Some(past), _) => match kind_for(kind, &past) {
                    Ok(kind) => claim_updates.extend(self.update(
                        &kind,
                        &past,
                        &current,
                        merged.contains(&key),
                    )?),
                    Err(why) => self.note(&key, why.into()),
                },
                (None, None) => match kind_for(kind, &current) {
                    Ok(kind) => self.delete(&kind, &current)?,
                    Err(why) => self.note(&key, why.into()),
                },
                (None, Some(_)) => {}
            }
        }
        self.reallocate(claim_updates);
        let mut claim_conflicts = Vec::new();
        for past in past.values() {
            match kind_for(kind, past) {
                Ok(kind) => claim_conflicts.extend(self.create(&kind, past)?),
                Err(why) => self.note(&past.key, why.into()),
            }
        }
        // Last, so that a newly allocated address or port is none that another restored object needs.
        for object in claim_conflicts {
            self.create_with_other_claims(kind, object);
        }
        for place in first_step..self.plan.steps.len() {
            let key = &self.plan.steps[place].key;
            let discards = self.discards(key, merged.contains(key))?;
            self.plan.steps[place].discards = discards;
        }
        Ok(())
    }

    /// The users whose changes of an object are lost. An undo discards only what it was asked to.
    fn discards(&self, key: &Key, is_merged: bool) -> Result<Vec<String>, StatusError> {
        if self.inputs.request.undo.is_some() || self.inputs.restored.contains_key(key) {
            return Ok(Vec::new());
        }
        let mut later = Vec::new();
        for version in self.later_versions(key)? {
            if !is_merged || self.kept_author(&version)?.is_none() {
                later.push(version);
            }
        }
        Ok(editors(&later))
    }

    /// Leaves out the objects that the user may not read. A Secret's values are not even compared, which would test a guess.
    fn keep_readable(&mut self, past: &mut Objects, live: &mut Objects) {
        let caller = self.inputs.caller;
        if caller.is_administrator() {
            return;
        }
        let at = if self.inputs.is_upload || self.inputs.request.undo.is_some() {
            self.inputs.view.revision
        } else {
            self.inputs.past.revision()
        };
        // A live object whose past the caller does not reach must not count as newer.
        let is_readable = |key: &Key| caller.sees(key) && self.inputs.reader.reaches(key, at);
        past.retain(|key, _| is_readable(key));
        live.retain(|key, _| is_readable(key));
        let keys = past.keys().chain(live.keys());
        let secrets = Vec::from_iter(keys.filter(|key| caller.masks(key)).cloned());
        for key in secrets {
            let [was, is] = [past.remove(&key), live.remove(&key)];
            if was.map(|it| it.revision()) != is.map(|it| it.revision()) {
                self.note(&key, Reason::SecretNeedsRight);
            }
        }
    }

    fn delete(&mut self, kind: &Kind, current: &Object) -> Result<(), StatusError> {
        let key = &current.key;
        // The contents of a terminating namespace are deleted anyway.
        if current.is_terminating() || self.inputs.is_in_terminating_namespace(key) {
            return Ok(());
        }
        let object = current.to_value();
        if self.inputs.is_left_to_controller(kind, &object)
            || self.adoption.awaits(self.inputs, key, &object)?
        {
            self.leave_if_unnamed(key, Exemption::Controlled);
        } else if kind.strategy.restore().is_permanent(&key.name) {
            self.leave_if_unnamed(key, Exemption::BuiltIn);
        } else if !self.keeps_volume(current)
            && !self.spare_claim(key)?
            && !self.is_live_state(None, current)
        {
            let delete = Operation::Delete(with_dependents(kind));
            self.write_or_skip(Action::Delete, Write::new(kind, key.clone(), delete));
        }
        Ok(())
    }

    /// The past version can be created only after `current`, which is being deleted, is gone.
    fn wait_until_gone(&mut self, current: &Object) {
        let key = &current.key;
        let value = current.to_value();
        let finalizers = items(&value["metadata"]["finalizers"]).iter();
        let was = self.retained_or_fail(self.inputs.past.get(key)).flatten();
        let is_own = was.is_some_and(|was| was.uid() == current.uid());
        let deletion = Deletion {
            finalizers: finalizers.map(|it| text(it).to_owned()).collect(),
            is_mirrored: is_own && !self.inputs.sets_stamps && key.resource != eventstore::PODS,
        };

        self.plan.notes.cures.push(Cure::Again);
        // The restore waits for the namespace instead, if that is in scope.
        if self.inputs.is_in_terminating_namespace(key) {
            self.note(key, Reason::DeletedWithNamespace(deletion));
        } else {
            self.note(key, Reason::Terminating(deletion));
        }
    }

    fn note(&mut self, key: &Key, reason: Reason) {
        self.plan.notes.add(key, reason);
    }

    fn notify(&mut self, key: &Key, notice: Notice) {
        self.note(key, Reason::Notice(notice));
    }

    /// For an object that a restore leaves out by design, and that nothing else brings back.
    fn leave_out(&mut self, key: &Key, why: Exemption) {
        let is_named = self.inputs.is_named(key);
        self.note(key, Reason::Exempt { why, is_named });
    }

    /// The same for an object that the cluster looks after. It gets a note only if the request has named or selected it.
    fn leave_if_unnamed(&mut self, key: &Key, why: Exemption) {
        // An address is written in its Service's event, and returns with that.
        let is_selected = self.inputs.scope.selected.contains(key)
            && key.resource != "networking.k8s.io/ipaddresses";
        if is_selected || self.inputs.is_named(key) {
            self.leave_out(key, why);
        }
    }
}
