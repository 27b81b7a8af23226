//! Binds a run to the dry run that a person has confirmed: it makes no other write, and none over a later edit.
//!
//! Each plan is checked, and each step expects the revision that its plan has read, so no edit slips in between. The replacement of pods is
//! not checked, because pods come and go while a person reads.

mod edits;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use eventstore::Key;
use past::{Read, Reader};
use protocol::RestoreRequest;
use types::error::StatusError;

use crate::caller::Caller;
use crate::inputs::Inputs;
use crate::notes::Note;
use crate::reason::{Class, Reason, Unconfirmed};
use crate::step::{Action, Restored, Step};
use crate::token::{Fingerprint, Token};
use crate::writes::Plan;

/// For a dry run with a token: removes the answers about objects that have been edited since, so that their questions are asked again.
pub fn withdraw_outdated_answers(
    request: &mut RestoreRequest,
    reader: &Reader,
    caller: &dyn Caller,
) -> Read<()> {
    let Some(token) = Token::of(request)?.filter(|_| request.dry_run) else {
        return Ok(());
    };

    for answer in std::mem::take(&mut request.revert) {
        let key = Key::from(&answer);
        if !caller.sees(&key) || edits::after(reader, &key, token.revision)?.is_none() {
            request.revert.push(answer);
        }
    }
    Ok(())
}

/// What becomes of a plan.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Next {
    Apply,
    /// The run will stop, but first creates what it has deleted in order to replace it. The unconfirmed steps are taken out.
    FinishReplacements,
    Stop,
}

/// The token that a run was given, and the one that it gives if it is a dry run.
#[derive(Clone)]
pub(crate) struct Confirmation {
    given: Option<Arc<Token>>,
    /// The revision that the run returns to.
    since: u64,
    /// The newest revision when the run began.
    began: u64,
    written: BTreeSet<Fingerprint>,
    /// The objects of the run's writes that are not reported, and so are not in [`Restored`].
    written_silently: BTreeSet<Key>,
    /// The planned writes that the given token does not cover.
    writes: BTreeMap<Key, Unconfirmed>,
    /// The objects of open questions that have been edited since.
    questions: BTreeMap<Key, Unconfirmed>,
}

impl Confirmation {
    pub fn new(request: &RestoreRequest, since: u64, began: u64) -> Read<Self> {
        let given = Token::of(request)?;
        if given.as_ref().is_some_and(|it| it.revision > began) {
            let why = "confirmation is from a revision that this cluster has not reached; make a new dry run";
            return Err(StatusError::bad_request(why));
        }

        Ok(Self {
            given: given.map(Arc::new),
            since,
            began,
            written: BTreeSet::new(),
            written_silently: BTreeSet::new(),
            writes: BTreeMap::new(),
            questions: BTreeMap::new(),
        })
    }

    /// Compares a plan of the objects with the given token. A dry run only notes the differences.
    pub fn check(&mut self, inputs: &Inputs, plan: &mut Plan) -> Read<Next> {
        let is_stopped = plan.notes.is_stopped();
        self.compare(inputs, plan)?;
        if inputs.request.dry_run || self.writes.is_empty() {
            return Ok(if is_stopped { Next::Stop } else { Next::Apply });
        }

        plan.notes.extend(self.writes.iter().map(note));
        let is_confirmed = |step: &Step| !self.writes.contains_key(&step.key);
        let mut others = plan.steps.iter().filter(|step| !is_confirmed(step));
        if is_stopped || !self.is_replacing(inputs.restored) || !others.all(Step::is_independent) {
            return Ok(Next::Stop);
        }

        plan.steps.retain(is_confirmed);
        Ok(Next::FinishReplacements)
    }

    /// Takes over what the later plans of a rehearsal have met, so that the run stops before its first write.
    pub fn add_findings(&mut self, rehearsal: &Self) {
        self.writes.extend(rehearsal.writes.clone());
    }

    /// After an event was applied.
    pub fn record(&mut self, event: &[Step]) {
        for step in event {
            self.written
                .insert(Fingerprint::of(self.since, &step.key, step.action));
            if step.is_silent {
                self.written_silently.insert(step.key.clone());
            }
        }
    }

    /// For a dry run that has ended.
    pub fn token(&self) -> String {
        Token::new(self.began, self.written.clone()).to_string()
    }

    /// All that differs from the given token.
    pub fn differences(&self) -> Vec<Note> {
        self.writes
            .iter()
            .chain(&self.questions)
            .map(note)
            .collect()
    }

    fn compare(&mut self, inputs: &Inputs, plan: &Plan) -> Read<()> {
        let Some(token) = self.given.clone() else {
            return Ok(());
        };

        for note in plan.notes.of(&[Class::Asked]) {
            if let Some(edit) = self.edit(&token, inputs, &note.key)? {
                self.questions.insert(note.key.clone(), edit);
            }
        }

        // A question keeps these steps from being made, and from being in the token.
        let is_stopped = plan.notes.is_stopped();
        for step in plan.steps.iter().filter(|it| !it.is_silent) {
            let is_new = !is_stopped && !self.covers(&token, inputs.restored, step);
            let edit = self.edit(&token, inputs, &step.key)?;
            if let Some(why) = edit.or(is_new.then_some(Unconfirmed::NotShown(step.action))) {
                self.writes.insert(step.key.clone(), why);
            }
        }
        Ok(())
    }

    /// An object that the run has written is not rolled back again, so its later edits are safe.
    fn edit(&self, token: &Token, inputs: &Inputs, key: &Key) -> Read<Option<Unconfirmed>> {
        if inputs.restored.contains_key(key) || self.written_silently.contains(key) {
            return Ok(None);
        }
        edits::after(inputs.reader, key, token.revision)
    }

    fn covers(&self, token: &Token, restored: &Restored, step: &Step) -> bool {
        let has = |action| token.has(Fingerprint::of(self.since, &step.key, action));
        let is_back = matches!(
            restored.get(&step.key),
            Some(Action::Create | Action::Update)
        );

        match step.action {
            // The protection of a volume needs no consent.
            _ if step.purpose.is_some() => true,
            // A pending deletion, which the dry run would have cancelled, may have finished.
            Action::Create => has(Action::Create) || has(Action::Update),
            // A second write only completes the first, as with a link to an owner.
            Action::Update => is_back || has(Action::Update),
            Action::Delete => has(Action::Delete),
        }
    }

    /// Whether the run has deleted an object that it has yet to create again.
    fn is_replacing(&self, restored: &Restored) -> bool {
        restored.iter().any(|(key, action)| {
            let creation = Fingerprint::of(self.since, key, Action::Create);
            *action == Action::Delete && self.given.as_ref().is_some_and(|it| it.has(creation))
        })
    }
}

fn note((key, why): (&Key, &Unconfirmed)) -> Note {
    Note::new(key, Reason::Unconfirmed(why.clone()))
}
