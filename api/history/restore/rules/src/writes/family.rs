//! Keeps owners and dependents together. The plan chooses the uid of each object that it creates, so that its dependents can return in
//! the same event. An owner does not return without its claims and Secrets, and is not deleted over a dependent that must stay.
//!
//! A pass assumes that every owner in scope will return. If it finds otherwise, the plan is made again with that finding.

use super::{Inputs, Planner};
use crate::definitions::kind_for;
use crate::notes::Cure;
use crate::notes::Note;
use crate::reason::{Class, Reason};
use crate::scope::Objects;
use crate::select::cleanup::Cleanup;
use crate::step::{Action, Step};
use crate::volumes::CLAIMS;
use admission::write::{SECRETS, Write};
use eventstore::{Key, Object};
use kinds::kind::{Kind, Nature};
use past::owners::{self, Owner};
use past::set_claims::{self, STATEFUL_SETS};
use past::{Moment, retained};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use types::error::StatusError;
use types::json::{ensure_list, items};
use types::write::Operation;
use uuid::Uuid;

/// What earlier passes of a plan have found.
#[derive(Default)]
pub(super) struct Findings {
    /// Objects in scope that the plan does not create.
    absent: BTreeSet<Key>,
    /// Objects that stay as they are, with the reason.
    pub held: BTreeMap<Key, Reason>,
    /// Objects that cannot have their uids again, because an immutable field will differ.
    pub new_uids: BTreeSet<Key>,
    /// The claims that held objects wait for.
    pub missing_claims: BTreeSet<Key>,
    /// The objects that need a missing claim which is outside the scope.
    pub harm: Vec<Note>,
    pub cures: Vec<Cure>,
}

impl Planner<'_> {
    /// The past version's owner references, with the uids that the owners have or will get. None: an owner must be restored first.
    pub(super) fn owners(&mut self, key: &Key, was: &Value) -> Option<Vec<Value>> {
        let mut references = Vec::new();
        for reference in items(&was["metadata"]["ownerReferences"]) {
            // The garbage collector keeps the dependent of an unknown kind too.
            let Some(owner) = owners::resolve(self.inputs.catalog, was, reference) else {
                references.push(reference.clone());
                continue;
            };
            match self.uid_of(&owner) {
                Some(uid) => references.push(with_uid(reference, uid)),
                None if self.is_restorable(&owner)
                    && (!self.inputs.is_named(key) || self.inputs.scope.covers(&owner.key)) =>
                {
                    self.note(key, Reason::OwnerMissing(owner.key.clone()));
                    if self.inputs.request.undo.is_none()
                        && !self.inputs.scope.covers(&owner.key)
                        && !self.inputs.scope.excludes(&owner.key)
                    {
                        self.plan.notes.cures.push(Cure::Revert(owner.key));
                    }
                    return None;
                }
                // A dangling reference would make the garbage collector delete the restored object.
                None if self.inputs.is_chosen(key) => {
                    self.note(key, Reason::WithoutOwner(owner.key))
                }
                None => {}
            }
        }
        Some(references)
    }

    /// Gives an object that otherwise stays as it is the references to those past owners that this restore brings back.
    pub(super) fn reattach(
        &mut self,
        kind: &Kind,
        was: &Value,
        current: &Object,
    ) -> Result<(), StatusError> {
        let Inputs {
            catalog,
            view,
            restored,
            ..
        } = *self.inputs;
        let mut wanted = Vec::new();
        for reference in items(&was["metadata"]["ownerReferences"]) {
            if let Some(owner) = owners::resolve(catalog, was, reference)
                && (restored
                    .get(&owner.key)
                    .is_some_and(|action| *action != Action::Delete)
                    || self.presumed.cancelled.contains_key(&owner.key)
                    || view.get(&owner.key).is_none())
            {
                wanted.extend(self.uid_of(&owner).map(|uid| with_uid(reference, uid)));
            }
        }
        let (false, Ok(kind)) = (wanted.is_empty(), kind_for(kind, current)) else {
            return Ok(());
        };
        let mut new = kind.from_storage(current.to_value())?;
        let references = ensure_list(&mut new["metadata"]["ownerReferences"]);
        wanted.retain(|wanted| references.iter().all(|has| has["uid"] != wanted["uid"]));
        if !wanted.is_empty() {
            references.retain(|has| {
                wanted
                    .iter()
                    .all(|it| (&it["kind"], &it["name"]) != (&has["kind"], &has["name"]))
            });
            references.extend(wanted);
            let first = self.plan.steps.len();
            self.write_or_skip(
                Action::Update,
                Write::new(&kind, current.key.clone(), Operation::Update(new)),
            );
            self.plan.steps[first..]
                .iter_mut()
                .for_each(|step| step.is_silent = true);
        }
        Ok(())
    }

    /// Whether every owner that the live object refers to exists.
    pub(super) fn has_all_owners(&self, object: &Value) -> bool {
        let exists = |owner: Owner| {
            self.inputs
                .view
                .get(&owner.key)
                .is_some_and(|it| it.uid().to_string() == owner.uid)
        };
        owners::all(self.inputs.catalog, object).all(exists)
    }

    pub(super) fn new_owners(&self, object: &Value) -> Vec<(Key, Uuid)> {
        let owners = owners::all(self.inputs.catalog, object);
        owners
            .filter_map(|owner| self.uids.get(&owner.key).map(|uid| (owner.key, *uid)))
            .collect()
    }

    /// Takes out the objects that an earlier pass has found must stay as they are.
    pub(super) fn hold_back(&mut self, past: &mut Objects, live: &mut Objects) {
        for (key, why) in &self.findings.held {
            if past.remove(key).or(live.remove(key)).is_some() {
                self.plan
                    .notes
                    .add(key, Reason::HeldBack(Box::new(why.clone())));
            }
        }
    }

    /// Records this pass's findings, and returns false if one is new. `settled` has the objects that stay as a program left them.
    pub(super) fn settle_findings(
        &mut self,
        cleanup: &Cleanup,
        settled: &BTreeSet<Key>,
    ) -> Result<bool, StatusError> {
        let creations = self
            .plan
            .steps
            .iter()
            .filter(|step| step.action == Action::Create);
        let created = BTreeSet::from_iter(
            creations
                .chain(&self.replacements)
                .map(|step| &step.key)
                .chain(self.presumed.cancelled.keys())
                .cloned(),
        );
        // A StatefulSet that grows again needs its claims as much as one that returns.
        let grows = |step: &&Step| {
            step.diff
                .iter()
                .any(|it| it.path == "spec.replicas" && it.to.as_i64() > it.from.as_i64())
        };
        let grown = self
            .plan
            .steps
            .iter()
            .filter(|step| step.key.resource == STATEFUL_SETS)
            .filter(grows);
        let mut held = self.owners_without_data(
            &grown
                .map(|step| &step.key)
                .chain(&created)
                .cloned()
                .collect(),
        )?;
        held.extend(self.harmful_deletions()?);
        held.extend(self.without_claims(cleanup, settled)?);
        let is_presumed = |key: &Key| {
            self.presumed.cancelled.contains_key(key) || self.presumed.vacated.contains_key(key)
        };
        held.extend(
            self.plan
                .notes
                .of(&[Class::Skipped, Class::Waiting])
                .filter(|note| is_presumed(&note.key))
                .cloned(),
        );
        let assumed = self.plan.steps.iter().flat_map(|step| &step.new_owners);
        let absent = Vec::from_iter(
            assumed
                .map(|(key, _)| key.clone())
                .filter(|key| !created.contains(key)),
        );
        let is_consistent = held.is_empty() && absent.is_empty() && !self.must_repeat;
        self.findings.absent.extend(absent);
        self.findings
            .held
            .extend(held.into_iter().map(|note| (note.key, note.reason)));
        Ok(is_consistent)
    }

    /// The `created` objects that would return before a claim or a Secret of theirs. Their controllers would make empty ones.
    fn owners_without_data(&self, created: &BTreeSet<Key>) -> Result<Vec<Note>, StatusError> {
        let (
            Inputs {
                catalog,
                past,
                view,
                ..
            },
            plan,
        ) = (self.inputs, &self.plan);
        let mut held = Vec::new();
        for note in plan.notes.of(&[
            Class::Skipped,
            Class::Waiting,
            Class::Terminating,
            Class::Asked,
        ]) {
            let key = &note.key;
            let is_needed =
                matches!(&*key.resource, SECRETS | CLAIMS) || self.findings.held.contains_key(key);
            if !is_needed || view.get(key).is_some_and(|live| !live.is_terminating()) {
                continue;
            }
            let was = past.get(key)?.map_or_default(|was| was.to_value());
            let mut owners = Vec::from_iter(owners::all(catalog, &was).map(|owner| owner.key));
            let sets = created.range(Key::new(STATEFUL_SETS, key.namespace.clone(), "")..);
            for set in sets.take_while(|set| {
                key.resource == CLAIMS
                    && set.resource == STATEFUL_SETS
                    && set.namespace == key.namespace
            }) {
                if past.get(set)?.is_some_and(|was| {
                    set_claims::includes(&set.name, &was.to_value()["spec"], &key.name)
                }) {
                    owners.push(set.clone());
                }
            }
            owners.retain(|owner| created.contains(owner));
            let why = Reason::WouldReturnWithout(key.clone());
            held.extend(owners.iter().map(|owner| Note::new(owner, why.clone())));
            // Otherwise the next pass would only say that its owner is missing.
            held.extend((!owners.is_empty() && view.get(key).is_none()).then(|| note.clone()));
        }
        Ok(held)
    }

    /// The deletions that would take with them an object that is excluded, or that existed at the moment and is skipped.
    fn harmful_deletions(&mut self) -> Result<Vec<Note>, StatusError> {
        let Inputs {
            catalog,
            past,
            view,
            scope,
            caller,
            ..
        } = *self.inputs;
        let skipped = BTreeSet::from_iter(
            self.plan
                .notes
                .of(&[Class::Skipped, Class::Waiting])
                .map(|note| &note.key),
        );
        let (mut held, now) = (Vec::new(), Moment::now(view.clone()));
        if skipped.is_empty() && !scope.has_exclusions() {
            return Ok(held);
        }
        let steps = self.plan.steps.iter().chain(&self.replacements);
        let deletions = steps.filter(|step| step.action == Action::Delete && !step.orphans);
        for deleted in deletions.filter_map(|step| view.get(&step.key)) {
            for dependent in self.live_dependents.of(catalog, &now, deleted, true)? {
                let key = &dependent.object.key;
                // If its history was pruned, it may have existed.
                let existed = || retained(past.alive(key)).map(|was| !matches!(was, Some(None)));
                if caller.sees(key) && (scope.excludes(key) || skipped.contains(key) && existed()?)
                {
                    held.push(Note::new(
                        &deleted.key,
                        Reason::WouldDeleteKept(key.clone()),
                    ));
                    break;
                }
            }
        }
        Ok(held)
    }

    fn uid_of(&mut self, owner: &Owner) -> Option<Uuid> {
        let key = &owner.key;
        if let Some(live) = self.inputs.view.get(key) {
            return (!live.is_terminating()).then(|| live.uid());
        }
        let is_ruled_out =
            self.findings.absent.contains(key) || self.findings.held.contains_key(key);
        let returns = !is_ruled_out
            && (self.uids.contains_key(key)
                || self.inputs.scope.covers(key) && self.is_restorable(owner));
        returns.then(|| self.new_uid(key))
    }

    /// An owner that is left to its controller never returns under its name, or not through the restore. One whose history was pruned
    /// counts, so that its dependent is reported as not back, and is not left out by design.
    fn is_restorable(&self, owner: &Owner) -> bool {
        if owner.kind.nature != Nature::Desired {
            return false;
        }
        let Some(was) = self.retained_or_fail(self.inputs.past.alive(&owner.key)) else {
            return true;
        };

        was.is_some_and(|was| {
            let has_completed = self.inputs.reader.has_completed(owner.kind, &was);
            self.retained_or_fail(has_completed) != Some(true)
                && !self
                    .inputs
                    .is_left_to_controller(owner.kind, &was.to_value())
        })
    }
}

fn with_uid(reference: &Value, uid: Uuid) -> Value {
    let mut reference = reference.clone();
    reference["uid"] = json!(uid);
    reference
}
