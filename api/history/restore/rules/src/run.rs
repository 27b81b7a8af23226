//! One restore or undo from its first plan to its result. The caller plans, applies the events, and repeats until a plan has no steps: first
//! for the objects, and then for the pods. It does all that with a rehearsal first, whose result a sandbox tries.

use std::collections::BTreeSet;
use std::sync::Arc;

use admission::write::Environment;
use eventstore::{
    BackupSource, Body, Change, Intent, Key, Mutation, Object, Operation, VERSION_FACTS, View,
    sentences,
};
use kinds::catalog::Catalog;
use protocol::{RestoreRequest, RestoreResult};
use serde_json::json;
use types::error::StatusError;

use crate::answers::Answers;
use crate::caller::Caller;
use crate::cleanup::{self, Cleanup};
use crate::command::Commands;
use crate::definitions::RestoreCatalog;
use crate::inputs::Inputs;
use crate::live_state::LiveState;
use crate::programs::Programs;
use crate::related::Related;
use crate::scope::Scope;
use crate::step::{Action, Cure, Note, Obstacle, Plan, Restored, Step};
use crate::target::{self, Target};
use crate::undo::Undo;
use crate::{outcome, plan, reallocate};
use past::Read;
use past::namespace_of;
use past::stale;
use past::trial::{Harm, HasCreated, Trial};
use past::{Moment, Replacements};
use past::{Reader, Version};

#[derive(Clone)]
pub struct Goal {
    /// The response's `at`.
    pub at: u64,
    /// The changes after this revision of the cluster count as later ones. 0 for another cluster's objects.
    pub since: u64,
    /// For an undo, the moment before its first change.
    pub past: Moment,
    pub scope: Scope,
    pub catalog: RestoreCatalog,
    /// The backup that `past` was uploaded from.
    pub source: Option<BackupSource>,
    pub undo: Option<Undo>,
    /// Uploaded objects that no plan can see.
    pub unserved: Vec<Note>,
    pub is_mirror: bool,
}

impl Goal {
    pub fn intent(&self) -> Intent {
        match (&self.undo, &self.source) {
            (Some(undo), _) => undo.intent.clone(),
            (None, Some(source)) => sentences::restore_backup(source),
            (None, None) => Intent::Restore { at: self.at },
        }
    }

    pub fn operation(&self) -> Operation {
        match (&self.undo, &self.source) {
            (Some(undo), _) => Operation::Undo {
                revision: undo.events.first().copied(),
                request: None,
            },
            (None, Some(source)) => Operation::RestoreBackup(source.clone()),
            (None, None) => Operation::Restore { at: self.at },
        }
    }
}

#[derive(Clone)]
pub struct Run {
    pub request: RestoreRequest,
    pub goal: Goal,
    pub restored: Restored,
    /// What earlier plans have found, and a later one cannot.
    pub notes: Plan,
    reader: Reader,
    table: LiveState,
    answers: Answers,
    /// What the sandbox has found.
    harm: Plan,
    /// The last plan for the objects, once it is the turn of the pods.
    objects: Option<Plan>,
    sets_stamps: bool,
    /// The newest revision when it began.
    began: u64,
    /// This cluster at `goal.since`.
    own_past: Moment,
    cleanup: Option<Cleanup>,
    /// The last plan's. An object that has been written keeps its target.
    replacements: Replacements,
}

impl Run {
    /// `view` is from before `goal` was computed.
    pub fn new(reader: Reader, view: &View, request: RestoreRequest, mut goal: Goal) -> Read<Self> {
        let sets_stamps = view.level >= VERSION_FACTS && !goal.is_mirror;
        if !sets_stamps && !request.replace_claims.is_empty() {
            return Err(StatusError::bad_request(format!(
                "--replace-claim {}",
                plan::NEEDS_LEVEL
            )));
        }
        let table = LiveState::of(view, &goal.catalog.build(&goal.past, view, None)?)?;
        let own_past = match &goal.source {
            Some(_) if goal.since == 0 || goal.since > view.revision => Moment::now(view.clone()),
            Some(_) => Moment::at(&reader, goal.since),
            None => goal.past.clone(),
        };
        Ok(Self {
            notes: Plan {
                warnings: table.unknown.clone(),
                ..Plan::default()
            },
            table,
            answers: Answers::of(&request)?,
            harm: Plan::default(),
            objects: None,
            cleanup: goal.undo.as_ref().map(|it| it.cleanup.clone()),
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
        let object = |key: &Key| after.get(key).filter(|it| !it.is_terminating()).cloned();
        let since = self.goal.since;
        let has_created: HasCreated = match &self.goal.undo {
            Some(undo) => {
                let events = undo.events.clone();
                Box::new(move |_, event| events.contains(&event))
            }
            None => {
                let scope = self.goal.scope.clone();
                Box::new(move |key, event| event > since && scope.covers(key))
            }
        };

        Trial {
            objects: written
                .iter()
                .map(|key| (key.clone(), object(key)))
                .collect(),
            since: self.goal.since,
            has_created,
        }
    }

    /// Harm stops the run, unless the request reverts the object behind it by name.
    pub fn add_harm(&mut self, harm: Harm) {
        if self.answers.reverts(&harm.culprit) {
            return self.notes.warnings.push(harm_note(&harm));
        }
        self.harm.ask(Obstacle::Harm, harm_note(&harm));
        self.harm.cures.extend(harm.missing.map(Cure::Revert));
    }

    /// Shows, in the question about a conflict, what the earlier version would break.
    pub fn add_harm_of_conflict(&mut self, harm: &Harm) {
        self.harm.ask(Obstacle::Conflict, harm_note(harm));
    }

    pub fn has_reached_pods(&self) -> bool {
        self.objects.is_some()
    }

    /// Takes a plan without steps. Returns the notes of the end, or None if the pods are still to be planned.
    pub fn end_stage(&mut self, plan: Plan) -> Option<Plan> {
        match self.objects.take() {
            Some(mut objects) => {
                objects.add_notes(plan);
                Some(objects)
            }
            None if plan.is_stopped() || self.goal.since == 0 => Some(plan),
            None => {
                self.objects = Some(plan);
                None
            }
        }
    }

    pub fn plan(&mut self, env: &Environment, caller: &dyn Caller, view: &View) -> Read<Plan> {
        let (goal, reader, none) = (&mut self.goal, &self.reader.renewed(), &BTreeSet::new());
        let mut catalog = goal.catalog.build(&goal.past, view, Some(&goal.scope))?;
        let (mut past, mut notes, mut merged) =
            (goal.past.clone(), Plan::default(), BTreeSet::new());
        match &mut goal.undo {
            _ if self.objects.is_some() => {}
            Some(undo) => {
                let inverse = undo.invert(
                    (&catalog, caller, &self.table, &self.answers),
                    reader,
                    view,
                    &self.restored,
                    &mut goal.scope,
                )?;
                (past, notes, merged) = (inverse.past, inverse.notes, inverse.merged);
            }
            None => goal.scope.expand(&catalog, &past, view)?,
        }
        // The scope may now cover more definitions.
        if !goal.scope.is_whole {
            catalog = goal.catalog.build(&past, view, Some(&goal.scope))?;
        }
        let mut inputs = Inputs {
            env,
            caller,
            catalog: &catalog,
            view,
            past: &past,
            moment: &goal.past,
            since: goal.since,
            is_upload: goal.source.is_some(),
            is_mirror: goal.is_mirror,
            sets_stamps: self.sets_stamps,
            merged: none,
            settled: none,
            reader,
            programs: &Programs::new(reader, &self.table, &self.own_past, env.actor.name()),
            table: &self.table,
            cleanup: &Cleanup::default(),
            scope: &goal.scope.clone(),
            restored: &self.restored,
            request: &self.request,
            answers: &self.answers,
        };
        if self.objects.is_some() {
            return plan::pods(&inputs, &changed_objects(&inputs, goal.undo.as_ref())?);
        }
        notes.add_notes(self.harm.clone());
        inputs.cleanup = match &mut self.cleanup {
            Some(known) => known,
            unknown => unknown.insert(follow_cleanup(&inputs, &mut goal.scope)?),
        };
        let mut target = Target::of(&Inputs {
            scope: &goal.scope,
            ..inputs
        })?;
        goal.scope.keys.append(&mut target.volumes);
        let scope = &goal.scope;
        inputs.cleanup.ask(
            view,
            &self.answers,
            |key| !scope.is_whole && !scope.covers(key) && !scope.excludes(key),
            &mut notes,
        );
        self.replacements
            .retain(|key, _| self.restored.contains_key(key));
        self.replacements.append(&mut target.replacements);
        merged.append(&mut target.merged);
        notes.add_notes(target.notes);
        // They explain differences that the last plan finds.
        notes
            .live_state
            .extend(self.notes.live_state.iter().cloned());
        notes.kept.extend(self.notes.kept.iter().cloned());
        let past = &past.clone().with(self.replacements.clone());
        let inputs = &Inputs {
            past,
            scope,
            merged: &merged,
            settled: &notes.settled,
            ..inputs
        };
        // Even a run that a conflict stops is planned, so that it asks all its questions at once.
        match plan::plan(inputs, &notes)? {
            plan if plan.is_stopped() => plan::only_retain(inputs, plan),
            plan => Ok(plan),
        }
    }

    /// Remembers the notes of a plan that is about to be applied.
    pub fn accept(&mut self, plan: &mut Plan) {
        let notes = &mut self.notes;
        add_new(&mut notes.notices, &mut plan.notices);
        add_new(&mut notes.without_data, &mut plan.without_data);
        add_new(&mut notes.conflicts, &mut plan.conflicts);
        add_new(&mut notes.live_state, &mut plan.live_state);
        let written = BTreeSet::from_iter(plan.steps.iter().map(|step| &step.key));
        let kept = plan.kept.iter().filter(|note| written.contains(&note.key));
        add_new(&mut notes.kept, &mut kept.cloned().collect());
        notes.questions.append(
            &mut plan
                .questions
                .iter()
                .filter(|(_, note)| written.contains(&note.key))
                .cloned()
                .collect(),
        );
        notes.watched.append(&mut plan.watched);
    }

    /// The changes of one event.
    pub fn changes(&self, event: &[Step]) -> Read<Vec<Change>> {
        let mut changes = reallocate::changes(event);
        if self.sets_stamps && event.iter().any(|step| step.chosen_uid().is_some()) {
            let key = eventstore::restore_fence();
            let body = Body::cut(&json!({"metadata": {"name": key.name}}))
                .map_err(|error| StatusError::internal(&error.to_string()))?;
            changes.insert(
                0,
                Change {
                    key,
                    what: Mutation::Put {
                        body,
                        delete_grace_s: None,
                    },
                },
            );
        }
        Ok(changes)
    }

    /// After an event was applied.
    pub fn record(&mut self, event: Vec<Step>) {
        self.restored.extend(
            event
                .into_iter()
                .filter(|step| !step.is_silent)
                .map(|step| (step.key, step.action)),
        );
    }

    /// Whether it has cancelled a deletion that another program may be carrying out. The caller then waits before it calls `recheck`.
    pub fn must_watch(&self) -> bool {
        !self.request.dry_run
            && self.objects.is_none()
            && self
                .notes
                .watched
                .iter()
                .any(|it| self.restored.contains_key(&it.key))
    }

    /// Reports what has gone since the run began, of the objects that it wrote and those that belong with a cancelled deletion.
    pub fn recheck(&mut self, caller: &dyn Caller, last: &mut Plan) -> Read<()> {
        let (reader, view) = (&self.reader.renewed(), self.reader.view());
        let (mut related, mut holders) = (Related::default(), BTreeSet::new());
        for object in &self.notes.watched {
            related.insert(object);
            holders.extend(
                cleanup::periods(reader, object)?
                    .into_iter()
                    .flat_map(|it| it.holders),
            );
        }
        let is_back = |key: &Key| {
            self.restored
                .get(key)
                .is_some_and(|action| *action != Action::Delete)
                || self.notes.watched.iter().any(|it| it.key == *key)
        };
        let catalog: Catalog = self.goal.catalog.build(&self.goal.past, &view, None)?;
        let roots = |user: &_, it: &Version| {
            Vec::from_iter(
                (holders.contains(user) || is_back(&it.record.key)).then(|| it.record.key.clone()),
            )
        };
        let mut others = cleanup::deletions(
            reader,
            &catalog,
            caller,
            self.began + 1..=view.revision,
            roots,
        )?;
        let mut gone = Vec::from_iter(others.extract_if(.., |it| is_back(&it.object.key)));
        gone.extend(related.absorb(&mut others, |it| &it.object));
        for it in gone {
            let key = &it.object.key;
            if !reader
                .later(&it.object)
                .next()
                .transpose()?
                .is_some_and(|it| it.is_alive())
                && !reader
                    .changes(key, it.version.record.revision, u64::MAX)
                    .flatten()
                    .any(|it| it.is_restore())
            {
                last.skipped.retain(|note| note.key != *key);
                last.skipped.push(Note::new(
                    key,
                    format!(
                        "{} deleted it at revision {}, after this command began",
                        it.user, it.version.event.last
                    ),
                ));
                last.cures.push(Cure::Revert(key.clone()));
            }
        }
        Ok(())
    }

    /// `last` is the plan without steps. The caller adds the id, the revisions and the items.
    pub fn result(&mut self, last: Plan, caller: &dyn Caller) -> RestoreResult {
        let (mut all, goal) = (std::mem::take(&mut self.notes), &mut self.goal);
        all.add_notes(last);
        all.skipped.append(&mut goal.unserved);
        let commands = Commands::new(&self.request, goal.at, goal.source.as_ref());
        let outcome = outcome::of(all, &commands, caller);
        let was_undone = self.restored.is_empty() && outcome.is_complete();
        let repeated = goal
            .undo
            .as_ref()
            .filter(|undo| was_undone && undo.has_earlier_operation);
        let earlier_operation = repeated.map(|undo| {
            commands.again(|request| {
                request.undo.get_or_insert_default().until = Some(undo.since.to_string())
            })
        });
        RestoreResult {
            earlier_operation,
            at: goal.at,
            dry_run: self.request.dry_run,
            undone: goal
                .undo
                .iter()
                .flat_map(|undo| undo.events.clone())
                .collect(),
            source: goal.source.as_ref().map(Into::into),
            ..outcome
        }
    }
}

/// The objects whose changes are taken back, and that a pod can carry.
fn changed_objects(inputs: &Inputs, undo: Option<&Undo>) -> Read<BTreeSet<Key>> {
    let mut keys = BTreeSet::from_iter(undo.into_iter().flat_map(Undo::keys).cloned());
    keys.extend(inputs.restored.keys().cloned());
    let now = Moment::now(inputs.view.clone());
    let kinds = stale::RESOURCES
        .iter()
        .filter_map(|it| inputs.catalog.by_resource(it));
    for kind in kinds.filter(|_| undo.is_none()) {
        let objects = inputs.scope.objects(&now, kind)?.into_values();
        keys.extend(
            objects
                .filter(|it| it.revision() > inputs.since)
                .map(|it| it.key.clone()),
        );
    }
    keys.retain(|key| {
        stale::RESOURCES.contains(&&*key.resource)
            && !inputs.scope.excludes(key)
            && inputs.caller.sees(key)
    });
    Ok(keys)
}

/// Finds the clean-ups of a restore's deleted objects, and adds their cascades to a scope of chosen objects.
fn follow_cleanup(inputs: &Inputs, scope: &mut Scope) -> Read<Cleanup> {
    let mut found = Cleanup::default();
    for _ in (0..cleanup::MAX_DEPTH).filter(|_| inputs.since > 0) {
        let (mut returning, mut by_programs) = (Vec::<Arc<Object>>::new(), 0);
        for (was, is) in target::differing(&Inputs { scope, ..*inputs })?.into_values() {
            let Some(was) = was.filter(|was| {
                is.is_none_or(|is| {
                    is.uid() != was.uid() || !crate::finalizers::foreign(was).is_empty()
                })
            }) else {
                continue;
            };
            let Some(deletion) = inputs.reader.deletion(&was)? else {
                continue;
            };
            let stays = inputs
                .programs
                .author(&deletion)?
                .is_some_and(|user| !inputs.answers.reverts_user(&user));
            if stays
                && !inputs.is_named(&was.key)
                && found.included.iter().all(|it| it.object.key != was.key)
            {
                by_programs += 1;
            } else {
                returning.push(
                    inputs
                        .reader
                        .object(&was.key, deletion.record.revision - 1)?
                        .unwrap_or(was),
                );
            }
        }
        let known = found.included.len();
        found = Cleanup::find(
            inputs.reader,
            inputs.catalog,
            inputs.caller,
            &returning,
            inputs.answers,
        )?;
        found.retain(&mut |key| {
            inputs.caller.sees(key)
                && inputs.caller.may_restore_in(namespace_of(key))
                && matches!(inputs.past.alive(key), Ok(Some(_)))
        });
        if found.included.len() == known || scope.is_whole && by_programs == 0 {
            break;
        }
        if !scope.is_whole {
            scope
                .keys
                .extend(found.included.iter().map(|it| it.object.key.clone()));
            scope.expand(inputs.catalog, inputs.past, inputs.view)?;
        }
    }
    Ok(found)
}

/// Moves into `known` the notes that an earlier plan has not given.
fn add_new(known: &mut Vec<Note>, notes: &mut Vec<Note>) {
    let given: BTreeSet<_> = known.iter().map(|it| (&it.key, &it.why)).collect();
    notes.retain(|it| !given.contains(&(&it.key, &it.why)));
    known.append(notes);
}

fn harm_note(harm: &Harm) -> Note {
    let Harm { victim, fault, .. } = harm;
    if *victim == harm.culprit {
        return Note::new(victim, format!("its earlier version would fail: {fault}"));
    }
    let why = format!("its earlier version would break {victim}: {fault}");
    Note::new(&harm.culprit, why)
}
