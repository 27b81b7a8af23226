//! The result of planning a restore: one step for each object that changes, and a reason for each that cannot be restored.

use crate::answers::Answers;
use crate::hold::Hold;
use admission::write::Write;
use eventstore::{Change, Expectation, Key, Mutation, encode};
use eventstore::{Expected, Object, Text, Time, View};
use kinds::kind::Kind;
use kinds::restore::RestoreOrder;
use past::diff::{full_diff, without_noise};
use protocol::{ChangeType, FieldChange, RestoreNote, RestorePurpose};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

/// The last thing that a restore has done to each object.
pub type Restored = BTreeMap<Key, Action>;

/// The longest that one restore waits, for all terminating objects together.
pub const MAX_WAIT_S: u64 = 30;

#[derive(Clone, Default)]
pub struct Plan {
    pub steps: Vec<Step>,
    pub skipped: Vec<Note>,
    /// Objects that wait for an owner, or for a claim that another object holds. They count as skipped once no steps remain.
    pub waiting: Vec<Note>,
    /// Live objects that are being deleted, and must be gone before their past versions are created.
    pub terminating: Vec<Note>,
    /// Returning workloads that are not written, because a pod of their predecessor may still write to their storage.
    pub holds: Vec<Hold>,
    /// Objects that are written, and yet not back, such as a Service without its address.
    pub lost: Vec<Note>,
    /// Objects that stay as they are in whole or in part, by a rule.
    pub kept: Vec<Note>,
    /// What needs the user's attention. Those of the last plan are reported.
    pub warnings: Vec<Note>,
    /// Warnings that a later plan may not repeat. Those of every plan are reported.
    pub notices: Vec<Note>,
    /// Claims that the steps bring back, but perhaps without their data. A later plan could not tell.
    pub without_data: Vec<Note>,
    pub live_state: Vec<Note>,
    /// What differs from the past and is in no other list. Only a plan without steps has these.
    pub differences: Vec<Note>,
    /// The same, where the cluster or an operator has set the values.
    pub assigned: Vec<Note>,
    /// What an undo does not invert, whether that is an open question or the answer.
    pub conflicts: Vec<Note>,
    /// The fields of those, from their present values to the earlier ones.
    pub conflict_fields: BTreeMap<Key, Vec<FieldChange>>,
    /// The pods that go on carrying the change.
    pub stale_pods: Vec<Note>,
    /// Whether `restart` would replace one of them.
    pub can_restart: bool,
    /// The writes that must pass a team's checks before any step is applied. They include those that a later plan will make.
    pub checks: Vec<Write>,
    /// A creation for each cancelled deletion. It must pass the same checks, as if the object were gone.
    pub cancellations: Vec<Write>,
    /// The objects that the restore deletes, and the addresses and ports that it releases.
    pub freed: BTreeSet<Key>,
    /// The view that `checks` refer to.
    pub view: Option<View>,
    pub questions: Vec<(Ask, Note)>,
    /// The objects that stay as a program left them, without an open question.
    pub settled: BTreeSet<Key>,
    pub cures: Vec<Cure>,

    /// The objects whose deletion is cancelled under another program's finalizer, and those that belong with them.
    pub watched: Vec<Arc<Object>>,
    /// The longest grace period of a pod that must stop, by which the wait is longer.
    pub grace_s: u64,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ask {
    /// Whether to revert this program's change.
    User(Text),
    /// Whether the object gets its earlier version.
    Object(Key, Obstacle),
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

impl Plan {
    /// Asks whether to revert a program's change, unless the request keeps it.
    pub fn ask_about_user(&mut self, user: &Text, note: Note, answers: &Answers) {
        match answers.keeps_user(user) {
            true => self.leave(note),
            false => self.questions.push((Ask::User(user.clone()), note)),
        }
    }

    pub fn ask(&mut self, obstacle: Obstacle, note: Note) {
        self.questions
            .push((Ask::Object(note.key.clone(), obstacle), note));
    }

    /// Whether an open question keeps the restore from writing anything but the protection of volumes.
    pub fn is_stopped(&self) -> bool {
        let stops = |ask: &Ask| {
            matches!(
                ask,
                Ask::Object(
                    _,
                    Obstacle::Conflict | Obstacle::Harm | Obstacle::MissingClaim
                )
            )
        };
        self.questions.iter().any(|(ask, _)| stops(ask))
    }

    pub fn open_conflicts(&self) -> BTreeSet<Key> {
        let keys = self.questions.iter().filter_map(|(ask, _)| match ask {
            Ask::Object(key, Obstacle::Conflict) => Some(key.clone()),
            Ask::Object(..) | Ask::User(_) => None,
        });
        keys.collect()
    }

    /// Lists a program's change that stays.
    pub fn leave(&mut self, note: Note) {
        self.settled.insert(note.key.clone());
        self.live_state.push(note);
    }

    pub fn add_notes(&mut self, other: Self) {
        self.skipped.extend(other.skipped);
        self.waiting.extend(other.waiting);
        self.terminating.extend(other.terminating);
        self.holds.extend(other.holds);
        self.warnings.extend(other.warnings);
        self.notices.extend(other.notices);
        self.without_data.extend(other.without_data);
        self.live_state.extend(other.live_state);
        self.differences.extend(other.differences);
        self.conflicts.extend(other.conflicts);
        self.questions.extend(other.questions);
        self.settled.extend(other.settled);
        self.cures.extend(other.cures);
        self.lost.extend(other.lost);
        self.kept.extend(other.kept);
        self.assigned.extend(other.assigned);
        self.conflict_fields.extend(other.conflict_fields);
        self.stale_pods.extend(other.stale_pods);
        self.can_restart |= other.can_restart;
    }
}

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

/// What the operator is told about an object that is not as it was.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Note {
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
