//! The last stage: says of each selected object whether it is back.
//!
//! A verdict starts as unchecked. Only `compare`, the final comparison with the cluster, makes it back. `recheck` looks for what an
//! operator has deleted again, `render` makes the result, `command` and `report` its commands and items, `sentences` and `warnings`
//! its words, `managers` those about Argo CD and Flux, `revocations` those about revoked access, and `confirmations` those about a dry run.

mod command;
mod compare;
mod confirmations;
mod managers;
mod recheck;
pub(crate) mod render;
pub mod report;
pub mod revocations;
pub(crate) mod sentences;
pub mod warnings;

use std::collections::BTreeMap;

use eventstore::Key;

use crate::notes::{Note, Notes};
use crate::reason::{Class, Reason, Unchecked};
pub(crate) use command::Commands;
pub(crate) use compare::compare;
pub(crate) use recheck::Recheck;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Unchecked(Unchecked),
    Back,
    /// It stays as it is, in whole or in part, and that is no failure.
    Kept(Reason),
    NotBack(Reason),
}

#[derive(Clone, Default)]
pub struct Verdicts(BTreeMap<Key, Verdict>);

impl Verdicts {
    fn unchecked(keys: impl IntoIterator<Item = Key>) -> Self {
        let unchecked = |key| (key, Verdict::Unchecked(Unchecked::NotCompared));
        Self(keys.into_iter().map(unchecked).collect())
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Key, &Verdict)> {
        self.0.iter()
    }

    /// Takes what the notes say. No note makes an object back, and a worse verdict replaces a better one.
    pub(crate) fn take_in(&mut self, notes: &Notes) {
        for note in notes.iter() {
            let Some(verdict) = Verdict::of_note(note) else {
                continue;
            };
            let known = self.0.get(&note.key);
            if known.is_none_or(|known| known.severity() < verdict.severity()) {
                self.0.insert(note.key.clone(), verdict);
            }
        }
    }

    /// The objects that are neither known to be back or kept, nor known not to be.
    fn unchecked_notes(&self) -> impl Iterator<Item = Note> {
        self.iter().filter_map(|(key, verdict)| match verdict {
            Verdict::Unchecked(why) => Some(Note::new(key, Reason::Unchecked(why.clone()))),
            Verdict::Back | Verdict::Kept(_) | Verdict::NotBack(_) => None,
        })
    }
}

impl Verdict {
    /// None for a note that judges no selected object.
    fn of_note(note: &Note) -> Option<Self> {
        let reason = || note.reason.clone();
        match note.class() {
            Class::Skipped
            | Class::Waiting
            | Class::Terminating
            | Class::Held
            | Class::Asked
            | Class::Lost
            | Class::WithoutData
            | Class::TakenBack
            | Class::Difference => Some(Self::NotBack(reason())),
            Class::Kept | Class::LiveState | Class::Assigned | Class::Chosen => {
                Some(Self::Kept(reason()))
            }
            Class::Unchecked => match reason() {
                Reason::Unchecked(why) => Some(Self::Unchecked(why)),
                _ => None,
            },
            Class::StalePod | Class::Warning | Class::Notice => None,
        }
    }

    fn severity(&self) -> u8 {
        match self {
            Self::Unchecked(Unchecked::NotCompared) => 0,
            Self::Back => 1,
            Self::Kept(_) => 2,
            Self::Unchecked(_) => 3,
            Self::NotBack(_) => 4,
        }
    }
}
