//! All that one plan depends on.

use std::collections::BTreeSet;

use admission::write::Environment;
use eventstore::{Key, Object, View};
use kinds::catalog::Catalog;
use protocol::RestoreRequest;

use crate::answers::Answers;
use crate::caller::Caller;
use crate::cleanup::Cleanup;
use crate::finalizers;
use crate::live_state::LiveState;
use crate::programs::Programs;
use crate::scope::Scope;
use crate::step::Restored;
use crate::volumes::{SNAPSHOTS, VOLUMES};
use past::Moment;
use past::Reader;

#[derive(Clone, Copy)]
pub struct Inputs<'a> {
    /// With `Origin::Restore`: the write path validates and allocates, and does not mutate.
    pub env: &'a Environment,
    pub caller: &'a dyn Caller,
    pub catalog: &'a Catalog,
    pub view: &'a View,
    /// The state to reach.
    pub past: &'a Moment,
    /// The moment as it was; for an undo, the one before its first change.
    pub moment: &'a Moment,
    /// The changes after this revision are later than `past`. 0 for another cluster's objects.
    pub since: u64,
    pub is_upload: bool,
    /// The source validates and allocates, and has objects that the mirror does not record.
    pub is_mirror: bool,
    /// Whether objects can get their uids back and lose their deletion timestamps. That needs level 8, and a mirror's source cannot do it.
    pub sets_stamps: bool,
    /// The past objects that were merged from several versions, and never stored in that form.
    pub merged: &'a BTreeSet<Key>,
    /// The objects that stay as a program left them, without an open question.
    pub settled: &'a BTreeSet<Key>,
    pub reader: &'a Reader,
    pub programs: &'a Programs<'a>,
    pub table: &'a LiveState,
    pub cleanup: &'a Cleanup,
    pub scope: &'a Scope,
    /// What earlier plans did. Later changes to those objects, by a controller for example, are not rolled back again.
    pub restored: &'a Restored,
    pub request: &'a RestoreRequest,
    pub answers: &'a Answers,
}

impl Inputs<'_> {
    /// Whether an absent object may exist in a mirror's source, because no such object is recorded.
    pub fn is_unrecorded(&self, key: &Key) -> bool {
        self.is_mirror && !self.caller.is_recorded(key)
    }

    /// Whether the user gave the object's name.
    pub fn is_named(&self, key: &Key) -> bool {
        self.scope.names_object(key)
    }

    /// Whether the user gave the object's name, or picked its change by revision, id or release. A search picks none.
    pub fn is_chosen(&self, key: &Key) -> bool {
        let is_picked = self
            .request
            .undo
            .as_ref()
            .is_some_and(|it| it.since.is_none());
        self.is_named(key) || (is_picked && self.scope.selected.contains(key))
    }

    /// What the deletion of `object` would do beyond repair, unless the user has allowed it. `is_chosen`: the user has named the object
    /// or an owner, or has selected its creation.
    pub fn irreversible(&self, object: &Object, is_chosen: bool) -> Option<String> {
        if SNAPSHOTS.contains(&&*object.key.resource) {
            return (!self.request.delete_volume_data)
                .then(|| "could erase a snapshot's data (see --delete-volume-data)".to_owned());
        }
        // Volumes have their own rule.
        if is_chosen || self.answers.runs_all_finalizers || object.key.resource == VOLUMES {
            return None;
        }
        let name = finalizers::foreign(object).into_iter().next()?;
        Some(format!(
            "would run the finalizer {name} (to allow it, name the object with --revert)"
        ))
    }
}
