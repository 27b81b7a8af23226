//! Plans a live restore: compares each object with its past version, and passes the difference through the write path.
//!
//! A live object keeps its uid and status. A deleted one is created again with a new uid, and a newer one is deleted. Objects that have a
//! controller, and observed kinds, are left alone. A dependent waits for its owner's new uid, so it appears only in the next plan.

use super::desired::{recreated, rolled_back};
use super::owners::{self, Owner, has_controller, is_owned};
use super::reallocate;
use super::scope::Scope;
use super::step::{Action, Plan, Skipped, Step};
use apiserver::registry::read_at::Moment;
use eventstore::{Key, Object, View};
use kinds::catalog::Catalog;
use kinds::error::StatusError;
use kinds::kind::{Kind, Nature};
use kinds::write::{Effect, Environment, Overlay, Refusal, Stage, Transaction, Write, claims};
use serde_json::Value;
use std::collections::BTreeSet;
use types::deletion::DeleteOptions;
use types::json::take_from;
use types::write::Operation;

const CONTROLLED: &str = "the object is managed by a controller; restore its owner instead";

pub(super) struct Inputs<'a> {
    /// With `Origin::Restore`: the write path validates and allocates, and does not mutate.
    pub env: &'a Environment,
    pub catalog: &'a Catalog,
    pub view: &'a View,
    pub past: &'a Moment,
    pub scope: &'a Scope,
    /// Objects that an earlier plan has restored. Later changes to them, by a controller for example, are not rolled back again.
    pub restored: &'a BTreeSet<Key>,
}

pub(super) fn plan(inputs: &Inputs) -> Result<Plan, StatusError> {
    let mut planner = Planner {
        inputs,
        overlay: Overlay::new(inputs.view.clone()),
        plan: Plan::default(),
    };
    let stored = inputs.catalog.stored();
    let mut kinds: Vec<&Kind> = stored
        .filter(|kind| kind.nature == Nature::Desired)
        .collect();
    kinds.sort_by_key(|kind| kind.strategy.restore().order());
    for kind in kinds {
        planner.plan_kind(kind)?;
    }
    let mut plan = planner.plan;
    reallocate::mark_swaps(&mut plan);
    plan.steps.sort_by_key(Step::rank);
    Ok(plan)
}

struct Planner<'a> {
    inputs: &'a Inputs<'a>,
    /// The view with the steps so far.
    overlay: Overlay,
    plan: Plan,
}

/// An update that changes which claims (IP addresses, ports) its object holds.
struct ClaimUpdate {
    write: Write,
    released: Vec<Key>,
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
        let mut live = scope.objects(&Moment::now(view.clone()), kind)?;
        // An object that was terminating was no longer desired.
        past.retain(|key, object| !object.is_terminating() && !restored.contains(key));
        live.retain(|key, _| !restored.contains(key));
        let mut claim_updates = Vec::new();
        for (key, current) in live {
            match past.remove(&key) {
                Some(past) => claim_updates.extend(self.update(kind, &past, &current)?),
                None => self.delete(kind, &current),
            }
        }
        self.reallocate(claim_updates);
        for past in past.values() {
            self.create(kind, past)?;
        }
        Ok(())
    }

    /// Plans the update, unless it changes the object's claims: that is returned, to be planned together with the others that do.
    fn update(
        &mut self,
        kind: &Kind,
        past: &Object,
        current: &Object,
    ) -> Result<Option<ClaimUpdate>, StatusError> {
        let key = &current.key;
        let was = kind.from_storage(past.to_value())?;
        let old = kind.from_storage(current.to_value())?;
        if has_controller(&old) || has_controller(&was) {
            self.skip_if_named(key, CONTROLLED);
            return Ok(None);
        }
        let Some(owners) = self.owners(key, &was) else {
            return Ok(None);
        };
        let mut new = rolled_back(kind, &was, &old, owners);
        if new == old {
            return Ok(None);
        }
        if current.is_terminating() {
            self.skip(
                key,
                "the object is being deleted; restore again after it is gone",
            );
            return Ok(None);
        }
        take_from(&was["metadata"], &mut new["metadata"], "managedFields");
        // The same object has had these values before. A different one may have acted on its own, such as a selector or a command.
        let allow_immutable =
            past.uid() == current.uid() || kind.strategy.restore().may_overwrite_replacement();
        let write = Write {
            allow_immutable,
            ..Write::new(kind, key.clone(), Operation::Update(new))
        };
        match self.prepared(write.clone()) {
            Ok(new) if kind.strategy.claims(&old) != kind.strategy.claims(&new) => {
                let released = claims::released(self.inputs.view, kind, key, &old, &new);
                return Ok(Some(ClaimUpdate { write, released }));
            }
            Ok(_) => self.write_or_skip(Action::Update, write),
            Err(refusal) if refusal.stage == Stage::Validation && !allow_immutable => self.skip(
                key,
                "a different object now has this name and its immutable fields differ; delete it, then restore again",
            ),
            Err(refusal) => self.skip(key, &refusal.status.message),
        }
        Ok(None)
    }

    /// Plans updates that may take the claims which the others release. An update that is refused releases nothing, so the rest are
    /// planned again without it.
    fn reallocate(&mut self, mut updates: Vec<ClaimUpdate>) {
        let (overlay, steps) = (self.overlay.clone(), self.plan.steps.len());
        loop {
            let released = updates.iter().flat_map(|update| &update.released);
            self.overlay.free_claims(released.cloned());
            let count = updates.len();
            updates.retain(|update| {
                let result = self.write(Action::Update, update.write.clone());
                let wait = |refusal: Refusal| self.wait(&update.write.key, refusal.status.message);
                result.map_err(wait).is_ok()
            });
            if updates.len() == count {
                return;
            }
            self.overlay = overlay.clone();
            self.plan.steps.truncate(steps);
        }
    }

    fn create(&mut self, kind: &Kind, past: &Object) -> Result<(), StatusError> {
        let (key, hooks) = (&past.key, kind.strategy.restore());
        let was = kind.from_storage(past.to_value())?;
        if has_controller(&was) {
            self.skip_if_named(key, CONTROLLED);
            return Ok(());
        }
        if hooks.has_completed(&was) {
            self.skip_if_named(
                key,
                "the object had completed, and would run again if re-created",
            );
            return Ok(());
        }
        let Some(owners) = self.owners(key, &was) else {
            return Ok(());
        };
        // Without an owner, nothing would ever delete it.
        if is_owned(&was) && owners.is_empty() {
            self.skip_if_named(
                key,
                "all of its owners are gone, and none of them is restored",
            );
            return Ok(());
        }
        if let Some(why) = namespace_problem(&self.overlay, key) {
            self.skip(key, why);
            return Ok(());
        }
        let mut new = recreated(kind, was, owners);
        let create = |object| Write::new(kind, key.clone(), Operation::Create(object));
        match self.write(Action::Create, create(new.clone())) {
            Ok(()) => {}
            Err(refusal) if refusal.stage == Stage::Allocation => {
                hooks.clear_claims(&mut new);
                self.write_or_skip(Action::Create, create(new));
            }
            Err(refusal) => self.skip(key, &refusal.status.message),
        }
        Ok(())
    }

    fn delete(&mut self, kind: &Kind, current: &Object) {
        let key = &current.key;
        // The contents of a terminating namespace are deleted anyway.
        let before = Overlay::new(self.inputs.view.clone());
        if current.is_terminating() || namespace_problem(&before, key).is_some() {
            return;
        }
        if has_controller(&current.to_value()) {
            self.skip_if_named(key, CONTROLLED);
        } else if kind.strategy.restore().is_permanent(&key.name) {
            self.skip_if_named(
                key,
                "the object is built in, and a restore never deletes it",
            );
        } else {
            let delete = Operation::Delete(DeleteOptions::default());
            self.write_or_skip(Action::Delete, Write::new(kind, key.clone(), delete));
        }
    }

    /// The object as the write path prepares and validates it, before allocation.
    fn prepared(&self, write: Write) -> Result<Value, Refusal> {
        let transaction = Transaction::new(self.inputs.env, self.overlay.clone());
        let mut pending = transaction.begin(write)?;
        transaction.validate(&mut pending)?;
        Ok(pending.object().clone())
    }

    /// Passes one write through the write path and adds its step. A refusal leaves the plan unchanged.
    fn write(&mut self, action: Action, write: Write) -> Result<(), Refusal> {
        let order = write.kind.strategy.restore().order();
        let mut transaction = Transaction::new(self.inputs.env, self.overlay.clone());
        let written = transaction.write(write)?;
        if written.effect == Effect::Unchanged {
            return Ok(());
        }
        let old = written.previous.map_or(Value::Null, |old| old.to_value());
        let prepared = transaction.finish();
        self.overlay = prepared.overlay;
        self.plan.steps.push(Step {
            key: written.key,
            action,
            order,
            diff: action.diff(&old, &written.object),
            expectations: prepared.expectations,
            changes: prepared.changes,
            swaps_claims: false,
        });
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
            self.wait(key, why);
        };
        references.map_err(wait).ok()
    }

    fn wait(&mut self, key: &Key, why: String) {
        let key = key.clone();
        self.plan.waiting.push(Skipped { key, why });
    }

    fn skip(&mut self, key: &Key, why: &str) {
        let (key, why) = (key.clone(), why.to_owned());
        self.plan.skipped.push(Skipped { key, why });
    }

    /// For objects that a restore leaves out by design. That is worth reporting only if the request named the object.
    fn skip_if_named(&mut self, key: &Key, why: &str) {
        if matches!(self.inputs.scope, Scope::Object(_)) {
            self.skip(key, why);
        }
    }
}

/// Why the namespace of this key takes no new objects, if it does not.
fn namespace_problem(cluster: &Overlay, key: &Key) -> Option<&'static str> {
    if key.namespace.is_empty() {
        return None;
    }
    match cluster.get(&Key::namespace_object(key.namespace.clone())) {
        Some(namespace) if !namespace.is_terminating() => None,
        Some(_) => Some("its namespace is being deleted"),
        None => Some("its namespace does not exist; restore or create the namespace first"),
    }
}
