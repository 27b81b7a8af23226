//! One write of a restore.

use std::collections::BTreeMap;

use admission::write::Write;
use eventstore::{Change, Expectation, Expected, Key, Mutation, Object, Time, encode};
use kinds::kind::Kind;
use kinds::restore::RestoreOrder;
use past::diff::{full_diff, without_noise};
use protocol::{ChangeType, FieldChange, RestorePurpose};
use serde_json::Value;
use uuid::Uuid;

use crate::volumes::{CLAIMS, VOLUMES};

/// The last thing that a restore has done to each object.
pub type Restored = BTreeMap<Key, Action>;

/// The longest that one restore waits, for all terminating objects together.
pub const MAX_WAIT_S: u64 = 30;

/// The write of one object, as the write path admitted it.
#[derive(Clone)]
pub struct Step {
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
    /// None if it leads back to an earlier version.
    pub purpose: Option<RestorePurpose>,
}

impl Step {
    pub fn new(key: Key, action: Action, order: RestoreOrder) -> Self {
        Self {
            key,
            action,
            order,
            diff: Vec::new(),
            expectations: Vec::new(),
            changes: Vec::new(),
            swaps_claims: false,
            write: None,
            new_owners: Vec::new(),
            family: 0,
            joins_previous: false,
            orphans: false,
            is_silent: false,
            discards: Vec::new(),
            purpose: None,
        }
    }

    /// A change of an object's stamps or finalizers that the write path cannot express.
    pub fn direct(kind: &Kind, stored: &Object, action: Action, what: Mutation) -> Self {
        let key = &stored.key;
        Self {
            expectations: vec![Expectation {
                key: key.clone(),
                is: Expected::Revision(stored.revision()),
            }],
            changes: vec![Change {
                key: key.clone(),
                what,
            }],
            ..Self::new(key.clone(), action, kind.strategy.restore().order())
        }
    }

    /// Stores the object with these stamps, and not as terminating.
    pub fn set_stamps(&mut self, uid: Uuid, created: Time) {
        for change in self
            .changes
            .iter_mut()
            .filter(|change| change.key == self.key)
        {
            if let Some(body) = change.what.body().cloned() {
                change.what = Mutation::Copy {
                    body,
                    uid,
                    created,
                    deletion: None,
                };
            }
        }
    }

    /// Removes `stored` first, so that watchers see a deletion and a creation, and the name is never free.
    pub fn replace(&mut self, stored: &Object) {
        let key = &self.key;
        self.expectations.retain(|it| it.key != *key);
        self.expectations.push(Expectation {
            key: key.clone(),
            is: Expected::Revision(stored.revision()),
        });
        self.changes.insert(
            0,
            Change {
                key: key.clone(),
                what: Mutation::Remove,
            },
        );
    }

    pub fn bytes(&self) -> usize {
        encode(&self.changes).len()
    }

    /// The uid that the plan chose for the object that this step creates, or whose deletion it cancels.
    pub fn chosen_uid(&self) -> Option<Uuid> {
        self.changes.iter().find_map(|change| match change.what {
            Mutation::Create { uid, .. } | Mutation::Copy { uid, .. } => Some(uid),
            Mutation::Put { .. } | Mutation::Remove => None,
        })
    }

    /// Whether no other step relies on it, so that the rest of its plan can be applied without it.
    pub fn is_independent(&self) -> bool {
        self.action != Action::Create
            && self.chosen_uid().is_none()
            && !self.swaps_claims
            && !matches!(&*self.key.resource, CLAIMS | VOLUMES)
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

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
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
    pub fn diff(self, kind: Option<&Kind>, old: &Value, new: &Value) -> Vec<FieldChange> {
        let nothing = without_noise(&Value::Null);
        match self {
            Self::Create => full_diff(&nothing, &without_noise(new)),
            Self::Update => past::diff::of_kind(kind, old, new),
            Self::Delete => full_diff(&without_noise(old), &nothing),
        }
    }
}
