//! The one list in which every stage says what it has found, and the questions and cures that follow from it.

use std::collections::{BTreeMap, BTreeSet};

use eventstore::{Key, Text};
use protocol::FieldChange;

use crate::hold::Hold;
use crate::reason::{Class, Deletion, Reason, Stance};
use crate::revocation::Question;
use crate::take_back::ManagerName;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Note {
    pub key: Key,
    pub reason: Reason,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ask {
    /// Whether to revert this program's change.
    User(Text),
    /// Whether the object gets its earlier version.
    Object(Key, Obstacle),
    /// Whether to bring back claims or namespaces that this manager would delete again.
    Manager(ManagerName),
    /// Whether to give back all that this person revoked.
    Revoker(Text),
}

/// Why an object does not get its earlier version without a question.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    Conflict,
    Harm,
    /// It is a claim that has gone, and that a written object needs. This is harm too.
    MissingClaim,
    /// It is a claim that was made again on another volume.
    OtherVolume,
    LiveState,
    Revoked,
}

/// What the one command that brings back the rest adds to the request.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cure {
    Revert(Key),
    RevertConflicts,
    /// An object that `RevertConflicts` would delete.
    Keep(Key),
    Again,
}

impl Note {
    pub fn new(key: &Key, reason: Reason) -> Self {
        Self {
            key: key.clone(),
            reason,
        }
    }

    pub fn class(&self) -> Class {
        self.reason.class()
    }

    /// None unless the note is of the class [`Class::Asked`].
    pub fn question(&self) -> Option<Ask> {
        if self.class() != Class::Asked {
            return None;
        }

        let about_object = |obstacle| Some(Ask::Object(self.key.clone(), obstacle));
        match &self.reason {
            Reason::ProgramChange { user, .. } => Some(Ask::User(user.clone())),
            Reason::NeedsClaim { claim } => {
                Some(Ask::Object(claim.clone(), Obstacle::MissingClaim))
            }
            Reason::Conflict { .. }
            | Reason::Harm {
                stance: Stance::OfConflict,
                ..
            }
            | Reason::SecondWriter {
                stance: Stance::OfConflict,
                ..
            } => about_object(Obstacle::Conflict),
            Reason::Harm { .. } | Reason::SecondWriter { .. } => about_object(Obstacle::Harm),
            Reason::TakenBack { take_back, .. } => Some(Ask::Manager(take_back.manager.clone())),
            Reason::ClaimRemade(_) => about_object(Obstacle::OtherVolume),
            Reason::LiveState { .. } => about_object(Obstacle::LiveState),
            Reason::Revoked {
                revocation,
                question: Question::AboutPerson,
            } => revocation.user().cloned().map(Ask::Revoker),
            Reason::Revoked { .. } => about_object(Obstacle::Revoked),
            _ => None,
        }
    }

    pub fn is_unconfirmed(&self) -> bool {
        matches!(self.reason, Reason::Unconfirmed(_))
    }

    pub fn is_accepted_harm(&self) -> bool {
        matches!(
            self.reason,
            Reason::Harm {
                stance: Stance::Accepted,
                ..
            } | Reason::SecondWriter {
                stance: Stance::Accepted,
                ..
            }
        )
    }

    pub fn is_open_conflict(&self) -> bool {
        matches!(self.question(), Some(Ask::Object(_, Obstacle::Conflict)))
    }
}

#[derive(Clone, Default)]
pub struct Notes {
    /// In the order in which they were found.
    list: Vec<Note>,
    pub cures: Vec<Cure>,
    /// The fields that are in conflict, from their present values to the earlier ones.
    pub conflict_fields: BTreeMap<Key, Vec<FieldChange>>,
}

impl Notes {
    pub fn add(&mut self, key: &Key, reason: Reason) {
        self.list.push(Note::new(key, reason));
    }

    pub fn append(&mut self, other: Notes) {
        self.list.extend(other.list);
        self.cures.extend(other.cures);
        self.conflict_fields.extend(other.conflict_fields);
    }

    pub fn iter(&self) -> std::slice::Iter<'_, Note> {
        self.list.iter()
    }

    pub fn iter_mut(&mut self) -> std::slice::IterMut<'_, Note> {
        self.list.iter_mut()
    }

    /// Those of the first class, then those of the second, and so on.
    pub fn of<'a>(&'a self, classes: &'a [Class]) -> impl Iterator<Item = &'a Note> {
        let of_class = move |class: &'a Class| self.iter().filter(move |it| it.class() == *class);
        classes.iter().flat_map(of_class)
    }

    pub fn retain(&mut self, is_wanted: impl FnMut(&Note) -> bool) {
        self.list.retain(is_wanted);
    }

    /// Takes back the newest note, if it passes.
    pub fn pop_if(&mut self, is_wanted: impl FnOnce(&Note) -> bool) -> Option<Note> {
        self.list.pop_if(|note| is_wanted(note))
    }

    /// Whether an open question or an unconfirmed write keeps the restore from writing anything but the protection of volumes.
    pub fn is_stopped(&self) -> bool {
        let stops = |ask: Ask| {
            matches!(
                ask,
                Ask::Object(
                    _,
                    Obstacle::Conflict | Obstacle::Harm | Obstacle::MissingClaim
                ) | Ask::Manager(_)
            )
        };
        self.iter()
            .any(|note| note.is_unconfirmed() || note.question().is_some_and(stops))
    }

    pub fn open_conflicts(&self) -> BTreeSet<Key> {
        let open = self.iter().filter(|note| note.is_open_conflict());
        open.map(|note| note.key.clone()).collect()
    }

    /// The workloads that are not written until the user accepts a second writer.
    pub fn open_second_writers(&self) -> BTreeSet<Key> {
        let asked = self.of(&[Class::Asked]);
        let asked = asked.filter(|note| matches!(note.reason, Reason::SecondWriter { .. }));
        asked.map(|note| note.key.clone()).collect()
    }

    /// The returning workloads that are not written, because a pod of their predecessor may still write to their storage.
    pub fn holds(&self) -> impl Iterator<Item = &Hold> {
        self.iter().filter_map(|note| match &note.reason {
            Reason::Held(hold) => Some(&**hold),
            _ => None,
        })
    }

    /// The live objects that must be gone before their past versions are created.
    pub fn terminating(&self) -> impl Iterator<Item = (&Key, &Deletion)> {
        self.iter().filter_map(|note| match &note.reason {
            Reason::Terminating(deletion) => Some((&note.key, deletion)),
            _ => None,
        })
    }
}

impl Extend<Note> for Notes {
    fn extend<T: IntoIterator<Item = Note>>(&mut self, notes: T) {
        self.list.extend(notes);
    }
}

impl FromIterator<Note> for Notes {
    fn from_iter<T: IntoIterator<Item = Note>>(notes: T) -> Self {
        Self {
            list: notes.into_iter().collect(),
            ..Self::default()
        }
    }
}
