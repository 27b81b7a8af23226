//! Plans a live restore: compares each object with its past version, and passes the difference through the write path.
//!
//! A live object keeps its uid and status (`update`). A deleted one is created again with a new uid (`create`), and a newer one is
//! deleted. Observed kinds are left alone, and so is what a built-in controller manages (`managed`). A dependent waits for its owner's
//! new uid, so it appears only in the next plan.

mod claims;
mod create;
mod doomed;
mod managed;
mod progress;
mod secrets;
mod set_claims;
mod update;
mod volume_data;

use super::definitions::{definition_key, kind_for};
use super::owners::{self, Owner};
use super::reallocate;
use super::rights::{Rights, SECRET_NEEDS_RIGHT};
use super::scope::Scope;
use super::step::{Action, Note, Plan, Restored, Step};
use admission::write::{Effect, Environment, Overlay, Refusal, Transaction, Write};
use apiserver::registry::read_at::Moment;
use eventstore::{Key, Object, View};
use eventstore_disk::Store;
use kinds::catalog::Catalog;
use kinds::kind::{Kind, Nature};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::deletion::{DeleteOptions, Propagation};
use types::error::StatusError;
use types::json::{items, text};
use types::write::Operation;

const CONTROLLED: &str = "the object is managed by a controller; restore its owner instead";
const NAMESPACE_TERMINATING: &str = "its namespace is being deleted";

type Objects = BTreeMap<Key, Arc<Object>>;

pub(super) struct Inputs<'a> {
    /// With `Origin::Restore`: the write path validates and allocates, and does not mutate.
    pub env: &'a Environment,
    pub rights: &'a Rights,
    pub catalog: &'a Catalog,
    pub view: &'a View,
    pub past: &'a Moment,
    pub store: &'a Store,
    pub scope: &'a Scope,
    /// What earlier plans did. Later changes to those objects, by a controller for example, are not rolled back again.
    pub restored: &'a Restored,
    pub delete_volume_data: bool,
}

pub(super) fn plan(inputs: &Inputs) -> Result<Plan, StatusError> {
    let mut planner = Planner {
        inputs,
        overlay: Overlay::new(inputs.view.clone()),
        plan: Plan::default(),
        replacements: Vec::new(),
        counts: managed::Counts::default(),
    };
    let stored = inputs.catalog.stored();
    let mut kinds: Vec<&Kind> = stored
        .filter(|kind| kind.nature == Nature::Desired)
        .collect();
    kinds.sort_by_key(|kind| kind.strategy.restore().order());
    for kind in kinds {
        planner.plan_kind(kind)?;
    }
    let mut steps = std::mem::take(&mut planner.plan.steps);
    // These go first and alone. Otherwise a dependent could be given the uid of an owner that is about to be deleted.
    if !planner.replacements.is_empty() {
        steps = std::mem::take(&mut planner.replacements);
    }
    let first = planner.volume_steps(&steps)?;
    let mut plan = planner.plan;
    plan.steps = if first.is_empty() { steps } else { first };
    reallocate::mark_swaps(&mut plan);
    plan.steps.sort_by_key(Step::rank);
    Ok(plan)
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
    counts: managed::Counts,
}

impl Planner<'_> {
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
        let mut claim_updates = Vec::new();
        for (key, current) in live {
            match (past.remove(&key), restored.get(&key)) {
                (Some(past), Some(Action::Create | Action::Update))
                    if !current.is_terminating() =>
                {
                    self.warn_of_lost_claims(kind, &past.to_value(), &key);
                }
                (Some(past), _) => match kind_for(kind, &past) {
                    Ok(kind) => claim_updates.extend(self.update(&kind, &past, &current)?),
                    Err(why) => self.skip(&key, &why),
                },
                (None, None) => match kind_for(kind, &current) {
                    Ok(kind) => self.delete(&kind, &current),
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
        Ok(())
    }

    /// Leaves out the objects that the user may not read. A Secret's values are not even compared, which would test a guess.
    fn keep_readable(&mut self, past: &mut Objects, live: &mut Objects) {
        let viewer = &self.inputs.rights.viewer;
        if viewer.is_administrator() {
            return;
        }
        past.retain(|key, _| viewer.sees(key));
        live.retain(|key, _| viewer.sees(key));
        let keys = past.keys().chain(live.keys());
        let secrets = Vec::from_iter(keys.filter(|key| viewer.masks(key)).cloned());
        for key in secrets {
            let [was, is] = [past.remove(&key), live.remove(&key)];
            if was.map(|it| it.revision()) != is.map(|it| it.revision()) {
                self.skip(&key, SECRET_NEEDS_RIGHT);
            }
        }
    }

    fn delete(&mut self, kind: &Kind, current: &Object) {
        let key = &current.key;
        // The contents of a terminating namespace are deleted anyway.
        if current.is_terminating() || self.is_in_terminating_namespace(key) {
            return;
        }
        let object = current.to_value();
        if self.manager(kind, &object).is_some() || kind.strategy.restore().is_derived(&object) {
            self.skip_if_named(key, CONTROLLED);
        } else if kind.strategy.restore().is_permanent(&key.name) {
            self.skip_if_named(
                key,
                "the object is built in, and a restore never deletes it",
            );
        } else if !self.keeps_volume(current) && !self.keeps_claim(key) {
            let delete = Operation::Delete(with_dependents(kind));
            self.write_or_skip(Action::Delete, Write::new(kind, key.clone(), delete));
        }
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
        let order = write.kind.strategy.restore().order();
        let mut transaction = Transaction::new(self.inputs.env, self.overlay.clone());
        self.inputs.rights.check_write(&write)?;
        let is_administrator = self.inputs.rights.viewer.is_administrator();
        let kept = (!is_administrator).then(|| Box::new(write.clone()));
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
            write: kept,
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

    /// The past version's owner references with today's uids. None: the object waits for an owner to be restored.
    fn owners(&mut self, key: &Key, was: &Value) -> Option<Vec<Value>> {
        let Inputs {
            catalog,
            view,
            past,
            ..
        } = *self.inputs;
        let is_restorable = |owner: &Owner| {
            let hooks = owner.kind.strategy.restore();
            owner.kind.nature == Nature::Desired
                && matches!(past.get(&owner.key), Ok(Some(was)) if !was.is_terminating() && !hooks.has_completed(&was.to_value()))
        };
        let references = owners::references(catalog, was, view, |_| true, is_restorable);
        let wait = |owner| {
            let why =
                format!("its owner {owner} does not exist; restore the owner, then restore again");
            self.plan.waiting.push(Note::new(key, why));
        };
        references.map_err(wait).ok()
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
        if self.inputs.scope.names_object(key) {
            self.skip(key, why);
        }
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
