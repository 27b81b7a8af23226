//! One restore or undo from its first plan to its result. The caller plans, applies the events, and repeats until a plan has no steps: first
//! for the objects, and then for the pods. It does all that with a rehearsal first, whose result a sandbox tries.

use std::collections::BTreeSet;
use std::sync::Arc;

use admission::write::Environment;
use eventstore::{Body, Change, Key, Mutation, Object, View};
use past::trial::{Findings, Harm, HasCreated, Trial};
use past::{Cut, Moment, Read, Reader, Replacements};
use protocol::{RestoreRequest, RestoreResult};
use serde_json::json;
use types::error::StatusError;

use crate::answers::Answers;
use crate::caller::Caller;
use crate::confirmation::{Confirmation, Next};
use crate::goal::Goal;
use crate::inputs::Context;
use crate::live_state::LiveState;
use crate::notes::{Cure, Note, Notes};
use crate::pods;
use crate::programs::Programs;
use crate::reason::{Class, Reason, Stance, Warning};
use crate::step::{Restored, Step};
use crate::target::Target;
use crate::verdict::{self, Commands, Recheck, Verdicts, render, sentences};
use crate::writes::{self, Plan, reallocate};

#[derive(Clone)]
pub struct Run {
    pub request: RestoreRequest,
    pub goal: Goal,
    pub restored: Restored,
    /// What earlier plans have found, and a later one cannot.
    pub notes: Notes,
    reader: Reader,
    table: LiveState,
    answers: Answers,
    confirmation: Confirmation,
    /// What the sandbox has found.
    harm: Notes,
    /// The notes of the last plan for the objects, once it is the turn of the pods.
    objects: Option<Notes>,
    /// Of the last plan for the objects. Empty while that has steps.
    verdicts: Verdicts,
    /// The objects whose deletion is cancelled under another program's finalizer, and those that belong with them.
    watched: Vec<Arc<Object>>,
    sets_stamps: bool,
    /// The newest revision when it began.
    began: u64,
    /// This cluster at `goal.since`.
    own_past: Moment,
    /// The last plan's. An object that has been written keeps its target.
    replacements: Replacements,
}

impl Run {
    /// `view` is from before `goal` was computed.
    pub fn new(reader: Reader, view: &View, request: RestoreRequest, mut goal: Goal) -> Read<Self> {
        let sets_stamps = !goal.is_mirror;
        if !sets_stamps && !request.replace_claims.is_empty() {
            let why = format!("replaceClaims {}", sentences::NOT_ON_A_MIRROR);
            return Err(StatusError::bad_request(why));
        }

        let table = LiveState::of(view, &goal.selector.catalog.build(&goal.past, view, None)?)?;
        let own_past = match &goal.source {
            Some(_) if goal.since == 0 || goal.since > view.revision => Moment::now(view.clone()),
            Some(_) => Moment::at(&reader, goal.since),
            None => goal.past.clone(),
        };
        Ok(Self {
            notes: table.unknown_kinds().collect(),
            table,
            answers: Answers::of(&request)?,
            confirmation: Confirmation::new(&request, goal.since, view.revision)?,
            harm: Notes::default(),
            objects: None,
            verdicts: Verdicts::default(),
            watched: Vec::new(),
            request,
            goal,
            restored: Restored::new(),
            reader,
            sets_stamps,
            began: view.revision,
            own_past,
            replacements: Replacements::new(),
        })
    }

    /// A dry run of the same request.
    #[must_use]
    pub fn rehearsal(&self) -> Self {
        let mut rehearsal = self.clone();
        rehearsal.request.dry_run = true;
        rehearsal
    }

    /// A dry run of the request that also gives these objects their earlier versions.
    #[must_use]
    pub fn rehearsal_reverting(&self, keys: &BTreeSet<Key>) -> Self {
        let mut rehearsal = self.rehearsal();
        rehearsal.answers.reverted.extend(keys.iter().cloned());
        rehearsal
    }

    /// For a rehearsal that has written these objects, and ended with this view.
    pub fn trial(&self, written: &BTreeSet<Key>, after: &View) -> Trial {
        let since = self.goal.since;
        let has_created: HasCreated = match &self.goal.selector.undo {
            Some(undo) => {
                let events = undo.events.clone();
                Box::new(move |_, event| events.contains(&event))
            }
            None => {
                let scope = self.goal.selector.scope.clone();
                Box::new(move |key, event| event > since && scope.covers(key))
            }
        };

        let object = |key: &Key| after.get(key).filter(|it| !it.is_terminating()).cloned();
        let objects = written.iter().map(|key| (key.clone(), object(key)));
        Trial {
            objects: objects.collect(),
            since,
            has_created,
        }
    }

    pub fn add_findings(&mut self, findings: Findings) {
        for harm in findings.harm {
            self.add_harm(harm);
        }
        for (key, fault) in findings.faults {
            self.notes
                .add(&key, Reason::Warning(Warning::WouldHaveFault(fault)));
        }
    }

    /// Takes over the writes of a rehearsal that the request's confirmation does not cover.
    pub fn add_unconfirmed(&mut self, rehearsal: &Self) {
        self.confirmation.add_findings(&rehearsal.confirmation);
    }

    /// Harm stops the run, unless the request reverts the object behind it by name.
    pub fn add_harm(&mut self, harm: Harm) {
        if self.answers.reverts(&harm.culprit) {
            self.notes.extend([harm_note(&harm, Stance::Accepted)]);
            return;
        }

        self.harm.extend([harm_note(&harm, Stance::Asked)]);
        self.harm.cures.extend(harm.missing.map(Cure::Revert));
    }

    /// Shows, in the question about a conflict, what the earlier version would break.
    pub fn add_harm_of_conflict(&mut self, harm: &Harm) {
        self.harm.extend([harm_note(harm, Stance::OfConflict)]);
    }

    /// The same for the second writers that `answered`, a rehearsal which reverts these conflicts, has accepted.
    pub fn add_second_writers_of_conflicts(&mut self, answered: &Self, conflicts: &BTreeSet<Key>) {
        for note in answered.notes.iter() {
            if let Reason::SecondWriter { beside, .. } = &note.reason
                && conflicts.contains(&note.key)
            {
                let reason = Reason::SecondWriter {
                    beside: beside.clone(),
                    stance: Stance::OfConflict,
                };
                self.harm.add(&note.key, reason);
            }
        }
    }

    pub fn has_reached_pods(&self) -> bool {
        self.objects.is_some()
    }

    /// Takes the notes of a plan without steps. Returns the notes of the end, or None if the pods are still to be planned.
    pub fn end_stage(&mut self, last: Notes) -> Option<Notes> {
        match self.objects.take() {
            Some(mut objects) => {
                objects.append(last);
                Some(objects)
            }
            None if last.is_stopped() || self.goal.since == 0 => Some(last),
            None => {
                self.objects = Some(last);
                None
            }
        }
    }

    /// The next writes: of the objects, or of the pods once it is their turn.
    pub fn plan(&mut self, env: &Environment, caller: &dyn Caller, view: &View) -> Read<Plan> {
        let reader = &self.reader.renewed();
        let context = &Context {
            env,
            caller,
            view,
            moment: &self.goal.past,
            since: self.goal.since,
            is_upload: self.goal.source.is_some(),
            is_mirror: self.goal.is_mirror,
            sets_stamps: self.sets_stamps,
            reader,
            programs: &Programs::new(reader, &self.table, &self.own_past, env.actor.name()),
            table: &self.table,
            restored: &self.restored,
            request: &self.request,
            answers: &self.answers,
        };
        let selector = &mut self.goal.selector;

        if self.objects.is_some() {
            let catalog = selector
                .catalog
                .build(context.moment, view, Some(&selector.scope))?;
            let inputs = context.inputs(&catalog, context.moment, &selector.scope);
            return pods::plan(&inputs, selector.undo.as_ref());
        }

        let selection = selector.select(context)?;
        let target = Target::of(&selection.inputs(context), &selection, &self.replacements)?;
        selector.scope.keys.clone_from(&target.scope.keys);
        self.replacements.clone_from(&target.replacements);

        let mut notes = selection.notes.clone();
        notes.append(self.harm.clone());
        notes.append(target.notes.clone());
        // They explain differences that the last plan finds.
        notes.extend(self.notes.of(&[Class::LiveState, Class::Kept]).cloned());

        // Even a run that a conflict stops is planned, so that it asks all its questions at once.
        let inputs = &context.inputs(&selection.catalog, &target.past, &target.scope);
        let mut plan = writes::plan(inputs, &selection, &target, &notes)?;
        self.verdicts = Verdicts::default();
        if self.confirmation.check(inputs, &mut plan)? == Next::Stop {
            return writes::only_retain(inputs, plan);
        }

        if plan.steps.is_empty() {
            let comparison = verdict::compare(inputs, &selection, &plan)?;
            self.verdicts = comparison.verdicts;
            plan.notes.append(comparison.notes);
        }
        for cut in reader.take_cuts() {
            if let Cut::EarlierVersions(key) = cut {
                let bound = reader.bounds().versions;
                plan.notes
                    .add(&key, Reason::Warning(Warning::PartlyRead { bound }));
            }
        }
        Ok(plan)
    }

    /// Remembers those notes of a plan that a later plan may not repeat. Call it before the plan is applied.
    pub fn accept(&mut self, plan: &mut Plan) {
        let written = BTreeSet::from_iter(plan.steps.iter().map(|step| &step.key));
        let known = BTreeSet::from_iter(self.notes.iter());
        let is_lasting = |note: &&Note| match note.class() {
            Class::Notice
            | Class::WithoutData
            | Class::TakenBack
            | Class::LiveState
            | Class::Chosen => true,
            Class::Kept | Class::Asked => written.contains(&note.key),
            _ => false,
        };

        let lasting = plan.notes.iter().filter(is_lasting);
        let new = Vec::from_iter(lasting.filter(|note| !known.contains(note)).cloned());
        self.notes.extend(new);
        self.watched.append(&mut plan.watched);
    }

    /// The changes of one event.
    pub fn changes(&self, event: &[Step]) -> Read<Vec<Change>> {
        let mut changes = reallocate::changes(event);
        if self.sets_stamps && event.iter().any(|step| step.chosen_uid().is_some()) {
            let key = eventstore::restore_fence();
            let body = Body::cut(&json!({"metadata": {"name": key.name}}))
                .map_err(|error| StatusError::internal(&error.to_string()))?;
            let what = Mutation::Put {
                body,
                delete_grace_s: None,
            };
            changes.insert(0, Change { key, what });
        }
        Ok(changes)
    }

    /// After an event was applied.
    pub fn record(&mut self, event: Vec<Step>) {
        self.confirmation.record(&event);

        let reported = event.into_iter().filter(|step| !step.is_silent);
        self.restored
            .extend(reported.map(|step| (step.key, step.action)));
    }

    /// Whether it has cancelled a deletion that another program may be carrying out. The caller then waits before it calls `recheck`.
    pub fn must_watch(&self) -> bool {
        let is_written = |object: &Arc<Object>| self.restored.contains_key(&object.key);
        !self.request.dry_run && self.objects.is_none() && self.watched.iter().any(is_written)
    }

    /// Reports what has gone since the run began, of the objects that it wrote and those that belong with a cancelled deletion.
    pub fn recheck(&mut self, caller: &dyn Caller, last: &mut Notes) -> Read<()> {
        let reader = &self.reader.renewed();
        let catalogs = &mut self.goal.selector.catalog;
        let recheck = Recheck {
            reader,
            catalog: &catalogs.build(&self.goal.past, &reader.view(), None)?,
            caller,
            restored: &self.restored,
            watched: &self.watched,
            began: self.began,
        };
        recheck.run(last)
    }

    /// `last` has the notes of the end. The caller adds the id, the revisions and the items.
    pub fn result(&mut self, last: Notes, caller: &dyn Caller) -> RestoreResult {
        let goal = &mut self.goal;
        let mut notes = std::mem::take(&mut self.notes);
        notes.append(last);
        notes.extend(std::mem::take(&mut goal.unserved));
        for key in self.request.keep.iter().map(Key::from) {
            notes.add(&key, Reason::KeptByRequest);
        }
        self.verdicts.take_in(&notes);

        let commands = Commands::new(
            &self.request,
            &goal.selector.scope,
            goal.at,
            goal.source.as_ref(),
        );
        let unconfirmed = self.confirmation.differences();
        let mut result = render::result(&self.verdicts, &notes, &unconfirmed, &commands, caller);
        result.at = goal.at;
        result.dry_run = self.request.dry_run;
        result.confirmation = result.dry_run.then(|| self.confirmation.token());
        result.source = goal.source.as_ref().map(Into::into);

        if let Some(undo) = &goal.selector.undo {
            result.undone = undo.events.iter().copied().collect();
            result.part = undo.rest.report(&self.reader.view(), &self.restored);
            let was_undone = self.restored.is_empty() && result.is_complete();
            if was_undone && undo.has_earlier_operation {
                result.earlier_operation = Some(commands.again(|request| {
                    request.undo.get_or_insert_default().until = Some(undo.since.to_string());
                }));
            }
        }
        result
    }
}

fn harm_note(harm: &Harm, stance: Stance) -> Note {
    let reason = Reason::Harm {
        victim: Some(harm.victim.clone()).filter(|victim| *victim != harm.culprit),
        fault: harm.fault.clone(),
        stance,
    };
    Note::new(&harm.culprit, reason)
}
