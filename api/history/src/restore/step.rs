//! The result of planning a restore: one step for each object that changes, and a reason for each that cannot be restored.

use crate::audit::diff::{full_diff, without_noise};
use admission::write::Write;
use eventstore::{Change, Expectation, Key, encode};
use kinds::restore::RestoreOrder;
use protocol::{ChangeType, FieldChange, RestoreNote};
use serde_json::Value;
use std::collections::BTreeMap;

/// The last thing that a restore has done to each object.
pub(super) type Restored = BTreeMap<Key, Action>;

#[derive(Default)]
pub(super) struct Plan {
    pub steps: Vec<Step>,
    pub skipped: Vec<Note>,
    /// Objects that wait for an owner, or for a claim that another object holds. They count as skipped once no steps remain.
    pub waiting: Vec<Note>,
    /// Live objects that are being deleted, and must be gone before their past versions are created.
    pub terminating: Vec<Note>,
    /// Differences from the past that a restore makes by design. Those of the last plan are reported.
    pub warnings: Vec<Note>,
    /// Warnings that a later plan may not repeat. Those of every plan are reported.
    pub notices: Vec<Note>,
}

/// The write of one object, as the write path admitted it.
pub(super) struct Step {
    pub key: Key,
    pub action: Action,
    pub order: RestoreOrder,
    pub diff: Vec<FieldChange>,
    pub expectations: Vec<Expectation>,
    pub changes: Vec<Change>,
    /// The step releases a claim that another step takes, or the reverse. All such steps go into one event.
    pub swaps_claims: bool,
    /// Kept if it must still be admitted as the user's own request.
    pub write: Option<Box<Write>>,
}

impl Step {
    pub fn bytes(&self) -> usize {
        encode(&self.changes).len()
    }

    /// Steps are applied in this order. Deletions come last, so that an interrupted restore has removed as little as possible.
    pub fn rank(&self) -> u8 {
        match (self.action, self.order) {
            _ if self.swaps_claims => 1,
            (Action::Delete, _) => 4,
            (_, RestoreOrder::First) => 0,
            (_, RestoreOrder::Normal) => 2,
            (_, RestoreOrder::Last) => 3,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Create,
    Update,
    Delete,
}

impl Action {
    /// The value of `change` in the response.
    pub fn change(self) -> ChangeType {
        match self {
            Self::Create => ChangeType::Created,
            Self::Update => ChangeType::Updated,
            Self::Delete => ChangeType::Deleted,
        }
    }

    /// The `diff` in the response. An object that is created or deleted is listed by its top-level fields.
    pub fn diff(self, old: &Value, new: &Value) -> Vec<FieldChange> {
        let nothing = without_noise(&Value::Null);
        match self {
            Self::Create => full_diff(&nothing, &without_noise(new)),
            Self::Update => full_diff(old, new),
            Self::Delete => full_diff(&without_noise(old), &nothing),
        }
    }
}

/// What the operator is told about an object that is not as it was.
pub(super) struct Note {
    pub key: Key,
    pub why: String,
}

impl Note {
    pub fn new(key: &Key, why: impl Into<String>) -> Self {
        Self {
            key: key.clone(),
            why: why.into(),
        }
    }

    pub fn describe(&self) -> RestoreNote {
        RestoreNote {
            key: self.key.to_string(),
            why: self.why.clone(),
        }
    }
}
