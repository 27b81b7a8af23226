//! What a server tries in a sandbox before the first write, and the harm that it may find there.

use std::collections::BTreeSet;
use std::sync::Arc;

use eventstore::{Key, Object};

use crate::scope::Scope;
use crate::step::Note;

pub struct Trial {
    /// The objects as the restore would leave them. None: it is deleted.
    pub objects: Vec<(Key, Option<Arc<Object>>)>,
    /// The revision before the change. 0 for another cluster's objects.
    pub since: u64,
    pub(crate) change: Change,
}

/// What is being taken back.
pub(crate) enum Change {
    Events(BTreeSet<u64>),
    /// All that happened in a scope.
    Everything(Box<Scope>),
}

impl Trial {
    /// Whether the event that created an object is part of the change.
    pub fn has_created(&self, key: &Key, event: u64) -> bool {
        match &self.change {
            Change::Events(events) => events.contains(&event),
            Change::Everything(scope) => event > self.since && scope.covers(key),
        }
    }
}

/// An object that works now, was not broken before the change, and would fail.
pub struct Harm {
    pub victim: Key,
    pub fault: String,
    /// The written object that the fault is most likely due to.
    pub culprit: Key,
    /// The deleted object that the victim would need.
    pub missing: Option<Key>,
}

impl Harm {
    pub(crate) fn note(&self) -> Note {
        let Self { victim, fault, .. } = self;
        let text = match *victim == self.culprit {
            true => format!("its earlier version would fail: {fault}"),
            false => format!("its earlier version would break {victim}: {fault}"),
        };
        Note::new(&self.culprit, text)
    }
}

/// Why a sandbox could not run. The restore goes on without it.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum Untried {
    #[error("the controllers have failed on this server")]
    Controllers,
    #[error("this server is busy with other trials")]
    Busy,
    #[error("the trial reached a bound, or could not read history")]
    Bound,
}
