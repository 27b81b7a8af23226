//! Plans a live restore: compares each object with its past version, and passes the difference through the write path.
//!
//! A live object keeps its uid and status (`update`). A deleted one is created again with a new uid (`create`), and a newer one is
//! deleted. What the cluster itself wrote is left alone (`observed`, `managed`), and so is `live_state`. An owner and its dependents
//! return together (`family`). A plan without steps ends with a comparison (`compare`).

mod claims;
mod cluster_scoped;
mod compare;
mod create;
mod doomed;
mod family;
mod live_state;
mod managed;
mod observed;
mod replace;
mod secrets;
mod update;
mod volume_binding;
mod volume_data;

use super::definitions::{definition_key, kind_for};
use super::dependents::{Dependents, has_expired};
use super::rights::{Rights, SECRET_NEEDS_RIGHT};
use super::scope::{Objects, Scope};
use super::step::{Action, Note, Plan, Restored, Step};
use super::writers::{Writers, editors};
use super::{order, reallocate};
use admission::write::{Effect, Environment, Overlay, Refusal, Transaction, Write};
use apiserver::registry::read_at::Moment;
use eventstore::{Key, Object, View};
use family::Findings;
use kinds::catalog::Catalog;
use kinds::kind::{Kind, Nature};
use protocol::RestoreRequest;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use types::deletion::{DeleteOptions, Propagation};
use types::error::StatusError;
use types::json::{items, text};
use types::write::Operation;
use uuid::Uuid;

const CONTROLLED: &str = "the object is managed by a controller; restore its owner instead";
const NAMESPACE_TERMINATING: &str = "its namespace is being deleted";

/// Each further pass of a plan follows a chain of owners by one more link.
const MAX_PASSES: usize = 64;

pub(super) struct Inputs<'a> {
    /// With `Origin::Restore`: the write path validates and allocates, and does not mutate.
    pub env: &'a Environment,
    pub rights: &'a Rights,
    pub catalog: &'a Catalog,
    pub view: &'a View,
    pub past: &'a Moment,
    /// The changes after this revision are later than `past`.
    pub since: u64,
    pub is_upload: bool,
    /// The past objects that an undo has merged from several versions. They were never stored in that form.
    pub merged: &'a BTreeSet<Key>,
    pub writers: &'a Writers<'a>,
    pub scope: &'a Scope,
    /// What earlier plans did. Later changes to those objects, by a controller for example, are not rolled back again.
    pub restored: &'a Restored,
    pub request: &'a RestoreRequest,
}

pub(super) fn plan(inputs: &Inputs) -> Result<Plan, StatusError> {
    let mut kinds = Vec::from_iter(inputs.catalog.stored());
    // Asking for such an object by name or kind has failed with 410 already.
    kinds.retain(|kind| !has_expired(inputs.past, &kind.resource()));
    kinds.sort_by_key(|kind| kind.strategy.restore().order());
    let mut findings = Findings::default();
    for _ in 0..MAX_PASSES {
        let mut planner = Planner {
            inputs,
            overlay: Overlay::new(inputs.view.clone()),
            plan: Plan::default(),
            replacements: Vec::new(),
            findings,
            uids: BTreeMap::new(),
            compared: Vec::new(),
            counts: managed::Counts::default(),
            adopters: managed::Adopters::default(),
            holders: live_state::Holders::default(),
            live_dependents: Dependents::default(),
        };
        for kind in &kinds {
            planner.plan_kind(kind)?;
        }
        planner.create_classes()?;
        if planner.is_consistent()? {
            return planner.finish();
        }
        findings = planner.findings;
    }
    Err(StatusError::bad_request(format!(
        "a chain of more than {MAX_PASSES} owners cannot be restored; exclude some of them"
    )))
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
    /// Each kind's past and live objects.
    compared: Vec<(Kind, Objects, Objects)>,
    counts: managed::Counts,
    adopters: managed::Adopters,
    holders: live_state::Holders,
    live_dependents: Dependents,
}

impl Planner<'_> {
    fn finish(mut self) -> Result<Plan, StatusError> {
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
        if self.plan.steps.is_empty() {
            self.compare()?;
            self.name_cluster_scoped()?;
        }
        Ok(self.plan)
    }

    fn plan_kind(&mut self, kind: &Kind) -> Result<(), StatusError> {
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
        self.compared
            .push((kind.clone(), past.clone(), live.clone()));
        // The objects may not fit the definition that stays.
        if let Some(definition) = definition_key(kind)
            && self.plan.skipped.iter().any(|note| note.key == definition)
        {
            let why = format!(
                "its CustomResourceDefinition {} was not restored",
                definition.name
            );
            past.keys().for_each(|key| self.skip(key, &why));
            return Ok(());
        }
        let (mut claim_updates, first_step) = (Vec::new(), self.plan.steps.len());
        let all_past = past.clone();
        for (key, current) in live {
            match (past.remove(&key), restored.get(&key)) {
                (Some(past), Some(Action::Create | Action::Update))
                    if !current.is_terminating() =>
                {
                    let was = past.to_value();
                    self.warn_of_lost_claims(kind, &was, &key);
                    self.reattach(kind, &was, &current)?;
                }
                (Some(past), _) => match kind_for(kind, &past) {
                    Ok(kind) => claim_updates.extend(self.update(&kind, &past, &current)?),
                    Err(why) => self.skip(&key, &why),
                },
                (None, None) => match kind_for(kind, &current) {
                    Ok(kind) => self.delete(&kind, &current)?,
                    Err(why) => self.skip(&key, &why),
                },
                (None, Some(_)) => {}
            }
        }
        self.reallocate(claim_updates);
        let mut claim_conflicts = Vec::new();
        for past in past.values() {
            match kind_for(kind, past) {
                Ok(kind) => claim_conflicts.extend(self.create(&kind, past)?),
                Err(why) => self.skip(&past.key, &why),
            }
        }
        // Last, so that a newly allocated address or port is none that another restored object needs.
        for object in claim_conflicts {
            self.create_with_other_claims(kind, object);
        }
        for place in first_step..self.plan.steps.len() {
            let key = &self.plan.steps[place].key;
            let discards = self.discards(all_past.get(key).map(AsRef::as_ref), key)?;
            self.plan.steps[place].discards = discards;
        }
        Ok(())
    }

    /// The users whose changes of an object are lost. An undo discards only what it was asked to.
    fn discards(&self, past: Option<&Object>, key: &Key) -> Result<Vec<String>, StatusError> {
        if self.inputs.request.undo.is_some() || self.inputs.restored.contains_key(key) {
            return Ok(Vec::new());
        }
        Ok(editors(&self.later_versions(
            past,
            self.inputs.view.get(key).map(AsRef::as_ref),
        )?))
    }

    /// Leaves out the objects that the user may not read. A Secret's values are not even compared, which would test a guess.
    fn keep_readable(&mut self, past: &mut Objects, live: &mut Objects) {
        let viewer = &self.inputs.rights.viewer;
        if viewer.is_administrator() {
            return;
        }
        let at = match self.inputs.is_upload || self.inputs.request.undo.is_some() {
            true => self.inputs.view.revision,
            false => self.inputs.past.revision(),
        };
        past.retain(|key, _| viewer.sees_at(key, at));
        live.retain(|key, _| viewer.sees_at(key, at));
        let keys = past.keys().chain(live.keys());
        let secrets = Vec::from_iter(keys.filter(|key| viewer.masks(key)).cloned());
        for key in secrets {
            let [was, is] = [past.remove(&key), live.remove(&key)];
            if was.map(|it| it.revision()) != is.map(|it| it.revision()) {
                self.skip(&key, SECRET_NEEDS_RIGHT);
            }
        }
    }

    fn delete(&mut self, kind: &Kind, current: &Object) -> Result<(), StatusError> {
        let key = &current.key;
        // The contents of a terminating namespace are deleted anyway.
        if current.is_terminating() || self.is_in_terminating_namespace(key) {
            return Ok(());
        }
        let object = current.to_value();
        if self.is_left_to_controller(kind, &object) || self.awaits_adoption(key, &object)? {
            self.skip_if_named(key, CONTROLLED);
        } else if kind.strategy.restore().is_permanent(&key.name) {
            self.skip_if_named(
                key,
                "the object is built in, and a restore never deletes it",
            );
        } else if !self.keeps_volume(current)
            && !self.keeps_claim(key)
            && !self.is_live_state(kind, None, current)?
        {
            let delete = Operation::Delete(with_dependents(kind));
            self.write_or_skip(Action::Delete, Write::new(kind, key.clone(), delete));
        }
        Ok(())
    }

    /// The object as the write path prepares and validates it, before allocation.
    fn prepared(&self, write: Write) -> Result<Value, Refusal> {
        self.inputs.rights.check_write(&write)?;
        let transaction = Transaction::new(self.inputs.env, self.overlay.clone());
        let mut pending = transaction.begin(write)?;
        transaction.validate(&mut pending)?;
        Ok(pending.object().clone())
    }

    /// Passes one write through the write path, and returns its step and the overlay after it. None: it changes nothing.
    fn admit(&self, action: Action, write: Write) -> Result<Option<(Step, Overlay)>, Refusal> {
        self.inputs.rights.check_write(&write)?;
        let is_administrator = self.inputs.rights.viewer.is_administrator();
        let kept = (!is_administrator).then(|| Box::new(write.clone()));
        let admitted = self.admit_without_rights(action, write)?;
        Ok(admitted.map(|(step, overlay)| {
            (
                Step {
                    write: kept,
                    ..step
                },
                overlay,
            )
        }))
    }

    fn admit_without_rights(
        &self,
        action: Action,
        write: Write,
    ) -> Result<Option<(Step, Overlay)>, Refusal> {
        let order = write.kind.strategy.restore().order();
        let mut transaction = Transaction::new(self.inputs.env, self.overlay.clone());
        let written = transaction.write(write)?;
        if written.effect == Effect::Unchanged {
            return Ok(None);
        }
        let old = written.previous.map_or(Value::Null, |old| self.shown(&old));
        let prepared = transaction.finish();
        let step = Step {
            key: written.key,
            action,
            order,
            diff: action.diff(&old, &written.object),
            expectations: prepared.expectations,
            changes: prepared.changes,
            swaps_claims: false,
            write: None,
            new_owners: self.new_owners(&written.object),
            family: 0,
            joins_previous: false,
            orphans: false,
            is_silent: false,
            discards: Vec::new(),
        };
        Ok(Some((step, prepared.overlay)))
    }

    /// Adds the step of one write. A refusal leaves the plan unchanged.
    fn write(&mut self, action: Action, write: Write) -> Result<(), Refusal> {
        if let Some((step, overlay)) = self.admit(action, write)? {
            self.overlay = overlay;
            self.plan.steps.push(step);
        }
        Ok(())
    }

    fn write_or_skip(&mut self, action: Action, write: Write) {
        let key = write.key.clone();
        if let Err(refusal) = self.write(action, write) {
            self.skip(&key, &refusal.status.message);
        }
    }

    fn is_in_terminating_namespace(&self, key: &Key) -> bool {
        let namespace = Key::namespace_object(key.namespace.clone());
        let namespace = self.inputs.view.get(&namespace);
        namespace.is_some_and(|namespace| namespace.is_terminating())
    }

    /// The past version can be created only after `current`, which is being deleted, is gone.
    fn wait_until_gone(&mut self, current: &Object) {
        let value = current.to_value();
        let finalizers = items(&value["metadata"]["finalizers"]).iter();
        let finalizers: Vec<&str> = finalizers.map(text).collect();
        let why = match &finalizers[..] {
            [] => "the object is being deleted".to_owned(),
            some => format!(
                "the object is being deleted (finalizers: {})",
                some.join(", ")
            ),
        };
        // The restore waits for the namespace instead, if that is in scope.
        match self.is_in_terminating_namespace(&current.key) {
            true => self.skip(&current.key, &why),
            false => self.plan.terminating.push(Note::new(&current.key, why)),
        }
    }

    fn skip(&mut self, key: &Key, why: &str) {
        self.plan.skipped.push(Note::new(key, why));
    }

    /// For objects that a restore leaves out by design. That is a failure only if the request named the object.
    fn skip_if_named(&mut self, key: &Key, why: &str) {
        if self.inputs.scope.names_object(key) || self.inputs.scope.selected.contains(key) {
            self.leave_out(key, why);
        }
    }

    fn notify(&mut self, key: &Key, why: impl Into<String>) {
        self.plan.notices.push(Note::new(key, why));
    }

    /// The same for objects that nothing else brings back, so the operator is always told.
    fn leave_out(&mut self, key: &Key, why: &str) {
        match self.inputs.scope.names_object(key) {
            true => self.skip(key, why),
            false => {
                let why = format!("not restored, because {why}");
                self.plan.warnings.push(Note::new(key, why));
            }
        }
    }
}
