//! The result of planning a restore: one step for each object that changes, and a reason for each that cannot be restored.

use crate::audit::diff::{full_diff, without_noise};
use admission::write::Write;
use eventstore::{Change, Expectation, Key, Mutation, encode};
use kinds::restore::RestoreOrder;
use protocol::{ChangeType, FieldChange, RestoreNote};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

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
    /// Claims that the steps bring back, but perhaps without their data. A later plan could not tell.
    pub without_data: Vec<Note>,
    pub live_state: Vec<Note>,
    /// What differs from the past and is in no other list. Only a plan without steps has these.
    pub differences: Vec<Note>,
    /// What an undo cannot invert.
    pub conflicts: Vec<Note>,
    /// The writes that must pass a team's checks before any step is applied. They include those that a later plan will make.
    pub checks: Vec<Write>,
    /// The objects that the restore deletes, and the addresses and ports that it releases.
    pub freed: BTreeSet<Key>,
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
    /// The owners that the same plan creates, with the uids that it chose for them.
    pub new_owners: Vec<(Key, Uuid)>,
    /// The steps of an owner and its dependents have the same number, and go into one event if they fit.
    pub family: usize,
    /// It must be in the same event as the step before it.
    pub joins_previous: bool,
    /// A deletion that leaves the object's dependents.
    pub orphans: bool,
    /// It only completes another step, and is not reported.
    pub is_silent: bool,
    /// The users whose later changes it discards.
    pub discards: Vec<String>,
}

impl Step {
    pub fn bytes(&self) -> usize {
        encode(&self.changes).len()
    }

    /// The uid that the plan chose for the object that this step creates.
    pub fn chosen_uid(&self) -> Option<Uuid> {
        self.changes.iter().find_map(|change| match change.what {
            Mutation::Create { uid, .. } | Mutation::Copy { uid, .. } => Some(uid),
            Mutation::Put { .. } | Mutation::Remove => None,
        })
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
#[derive(Clone)]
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
