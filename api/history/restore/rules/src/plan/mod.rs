//! Plans a live restore: compares each object with its past version, and passes the difference through the write path.
//!
//! A live object keeps its uid and status (`update`). A deleted one returns (`create`, `identity`, `cancel`), and a newer one is
//! deleted. What the cluster itself wrote is left alone (`observed`, `managed`), and so is `live_state`. An owner and its dependents
//! return together (`family`), and a workload waits for the pods of its `predecessors`. A plan without steps ends with a comparison
//! (`compare`). Later plans replace `pods`.

mod admit;
mod cancel;
mod claim_swap;
mod claims;
mod cluster_scoped;
mod compare;
mod create;
mod doomed;
mod family;
mod identity;
mod live_state;
mod managed;
mod needed_claims;
mod observed;
mod pods;
mod predecessors;
mod replace;
mod secrets;
mod update;
mod volume_binding;
mod volume_data;

use crate::caller::SECRET_NEEDS_RIGHT;
use crate::definitions::kind_for;
use crate::dependents::Dependents;
use crate::inputs::Inputs;
use crate::scope::Objects;
use crate::step::Cure;
use crate::step::{Action, Ask, Note, Obstacle, Plan, Step};
use crate::{order, reallocate};
use admission::write::{Overlay, Write};
use cancel::Presumed;
use eventstore::{Key, Object};
use family::Findings;
use kinds::kind::{Kind, Nature};
use past::Moment;
use past::editors;
use past::owners::definition_key;
pub use pods::plan as pods;
use std::collections::BTreeMap;
use types::deletion::{DeleteOptions, Propagation};
use types::error::StatusError;
use types::json::{items, text};
use types::write::Operation;
use uuid::Uuid;

const CONTROLLED: &str = "the object is managed by a controller; restore its owner instead";
const NAMESPACE_TERMINATING: &str = "its namespace is being deleted";

/// Each further pass of a plan follows a chain of owners by one more link.
const MAX_PASSES: usize = 64;

pub const NEEDS_LEVEL: &str =
    "needs a Reckon cluster at format level 8 (see 'reckon upgrade status')";

/// `notes` are those of the stages before.
pub fn plan(inputs: &Inputs, notes: &Plan) -> Result<Plan, StatusError> {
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
            planner.plan_kind(kind)?;
        }
        planner.create_classes()?;
        planner.cancel_deletions()?;
        planner.failure.take().map_or(Ok(()), Err)?;
        if planner.is_consistent()? {
            return planner.finish();
        }
        findings = planner.findings;
    }
    Err(StatusError::bad_request(format!(
        "a chain of more than {MAX_PASSES} owners cannot be restored; exclude some of them"
    )))
}

/// In place of a plan that a question stops: retains the volumes of the claims that it, or its cure, would have brought back.
pub fn only_retain(inputs: &Inputs, stopped: Plan) -> Result<Plan, StatusError> {
    let presumed = Presumed::unchanged(inputs.view);
    let mut findings = Findings::default();
    let cured = stopped.cures.iter().filter_map(|cure| match cure {
        Cure::Revert(key) => Some(key.clone()),
        Cure::RevertConflicts | Cure::Keep(_) | Cure::Again => None,
    });
    if let Some(kind) = inputs.catalog.by_resource(crate::volumes::CLAIMS) {
        let claims = inputs.scope.objects(inputs.past, kind)?;
        findings.missing_claims.extend(claims.into_keys());
    }
    findings.missing_claims.extend(cured);
    let notes = Plan {
        questions: stopped.questions,
        conflicts: stopped.conflicts,
        conflict_fields: stopped.conflict_fields,
        cures: stopped.cures,
        ..Plan::default()
    };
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
    /// Each kind's past and live objects.
    compared: Vec<(Kind, Objects, Objects)>,
    counts: managed::Counts,
    adopters: managed::Adopters,
    presumed: &'a Presumed,
    /// Claims whose volumes are retained first, each with the words that precede it in the notice.
    at_risk: BTreeMap<Key, &'static str>,
    /// A read that failed where no error could be returned. It ends the pass.
    failure: Option<StatusError>,
    /// This pass has made a finding.
    must_repeat: bool,
    live_dependents: Dependents,
}

impl<'a> Planner<'a> {
    fn new(inputs: &'a Inputs<'a>, presumed: &'a Presumed, plan: Plan, findings: Findings) -> Self {
        Self {
            inputs,
            presumed,
            overlay: Overlay::new(inputs.view.clone()),
            plan,
            replacements: Vec::new(),
            findings,
            uids: presumed
                .cancelled
                .iter()
                .map(|(key, it)| (key.clone(), it.uid()))
                .collect(),
            compared: Vec::new(),
            counts: managed::Counts::default(),
            adopters: managed::Adopters::default(),
            live_dependents: Dependents::default(),
            at_risk: BTreeMap::new(),
            failure: None,
            must_repeat: false,
        }
    }

    fn finish(mut self) -> Result<Plan, StatusError> {
        self.guard_against_operators()?;
        self.hold_returning_workloads()?;
        self.plan.cures.append(&mut self.findings.cures);
        for (claim, note) in std::mem::take(&mut self.findings.harm) {
            self.plan
                .questions
                .push((Ask::Object(claim, Obstacle::MissingClaim), note));
        }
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
            let discards = self.discards(key)?;
            self.plan.steps[place].discards = discards;
        }
        Ok(())
    }

    /// The users whose changes of an object are lost. An undo discards only what it was asked to.
    fn discards(&self, key: &Key) -> Result<Vec<String>, StatusError> {
        if self.inputs.request.undo.is_some() || self.inputs.restored.contains_key(key) {
            return Ok(Vec::new());
        }
        let mut later = Vec::new();
        for version in self.later_versions(key)? {
            if !self.inputs.merged.contains(key) || self.kept_author(&version)?.is_none() {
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
        let at = match self.inputs.is_upload || self.inputs.request.undo.is_some() {
            true => self.inputs.view.revision,
            false => self.inputs.past.revision(),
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
            && !self.is_live_state(None, current)
        {
            let delete = Operation::Delete(with_dependents(kind));
            self.write_or_skip(Action::Delete, Write::new(kind, key.clone(), delete));
        }
        Ok(())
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
        let is_own = self
            .inputs
            .past
            .get(&current.key)
            .is_ok_and(|was| was.is_some_and(|was| was.uid() == current.uid()));
        let why =
            match is_own && !self.inputs.sets_stamps && current.key.resource != eventstore::PODS {
                true => format!("{why}; cancelling that {NEEDS_LEVEL}"),
                false => why,
            };
        self.plan.cures.push(Cure::Again);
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
        // An address is written in its Service's event, and returns with that.
        let is_selected = self.inputs.scope.selected.contains(key)
            && key.resource != "networking.k8s.io/ipaddresses";
        if self.inputs.is_named(key) {
            self.skip(key, why);
        } else if is_selected {
            let why = if why == CONTROLLED {
                "it is left to its controller"
            } else {
                why
            };
            self.keep(key, why);
        }
    }

    fn keep(&mut self, key: &Key, why: impl Into<String>) {
        self.plan.kept.push(Note::new(key, why));
    }

    fn notify(&mut self, key: &Key, why: impl Into<String>) {
        self.plan.notices.push(Note::new(key, why));
    }

    /// The same for objects that nothing else brings back, so the operator is always told.
    fn leave_out(&mut self, key: &Key, why: &str) {
        match self.inputs.scope.names_object(key) {
            true => self.skip(key, why),
            false => self.keep(key, format!("not restored, because {why}")),
        }
    }
}
