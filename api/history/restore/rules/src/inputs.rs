//! What one plan depends on: the [`Context`] of its run, and with the results of the stages so far, the [`Inputs`] of the next.

use std::collections::BTreeMap;
use std::sync::Arc;

use admission::write::{Environment, SEALED, SECRETS};
use eventstore::{Key, Object, View};
use kinds::catalog::Catalog;
use kinds::kind::Kind;
use past::{Moment, Read, Reader, owners};
use protocol::RestoreRequest;
use serde_json::Value;

use crate::answers::Answers;
use crate::caller::Caller;
use crate::finalizers;
use crate::live_state::LiveState;
use crate::programs::Programs;
use crate::reason::Irreversible;
use crate::scope::Scope;
use crate::step::Restored;
use crate::volumes::{SNAPSHOTS, VOLUMES};

/// An object in scope as the past has it, and as it is now. One that is terminating counts as absent.
pub type Pair = (Option<Arc<Object>>, Option<Arc<Object>>);
pub type Pairs = BTreeMap<Key, Pair>;

/// What is known before the first stage.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// With `Origin::Restore`: the write path validates and allocates, and does not mutate.
    pub env: &'a Environment,
    pub caller: &'a dyn Caller,
    pub view: &'a View,
    /// The moment as it was; for an undo, the one before its first change.
    pub moment: &'a Moment,
    /// The changes after this revision are later than the moment. 0 for another cluster's objects.
    pub since: u64,
    pub is_upload: bool,
    /// The source validates and allocates, and has objects that the mirror does not record.
    pub is_mirror: bool,
    /// Whether objects can get their uids back and lose their deletion timestamps. A mirror's source cannot do it.
    pub sets_stamps: bool,
    pub reader: &'a Reader,
    pub programs: &'a Programs<'a>,
    pub table: &'a LiveState,
    /// What earlier plans did. Later changes to those objects, by a controller for example, are not rolled back again.
    pub restored: &'a Restored,
    pub request: &'a RestoreRequest,
    pub answers: &'a Answers,
}

/// A [`Context`], whose fields these repeat, with the kinds, the scope and the state that earlier stages have chosen.
#[derive(Clone, Copy)]
pub struct Inputs<'a> {
    pub catalog: &'a Catalog,
    pub scope: &'a Scope,
    /// The state to reach.
    pub past: &'a Moment,

    pub env: &'a Environment,
    pub caller: &'a dyn Caller,
    pub view: &'a View,
    pub moment: &'a Moment,
    pub since: u64,
    pub is_upload: bool,
    pub is_mirror: bool,
    pub sets_stamps: bool,
    pub reader: &'a Reader,
    pub programs: &'a Programs<'a>,
    pub table: &'a LiveState,
    pub restored: &'a Restored,
    pub request: &'a RestoreRequest,
    pub answers: &'a Answers,
}

impl<'a> Context<'a> {
    pub fn inputs(&self, catalog: &'a Catalog, past: &'a Moment, scope: &'a Scope) -> Inputs<'a> {
        Inputs {
            catalog,
            scope,
            past,
            env: self.env,
            caller: self.caller,
            view: self.view,
            moment: self.moment,
            since: self.since,
            is_upload: self.is_upload,
            is_mirror: self.is_mirror,
            sets_stamps: self.sets_stamps,
            reader: self.reader,
            programs: self.programs,
            table: self.table,
            restored: self.restored,
            request: self.request,
            answers: self.answers,
        }
    }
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
        let undo = self.request.undo.as_ref();
        let is_picked = undo.is_some_and(|it| it.since.is_none());
        self.is_named(key) || (is_picked && self.scope.selected.contains(key))
    }

    pub fn is_left_to_controller(&self, kind: &Kind, object: &Value) -> bool {
        owners::is_left_to_controller(self.catalog, &Key::new(kind.resource(), "", ""), object)
    }

    pub fn is_in_terminating_namespace(&self, key: &Key) -> bool {
        let namespace = self.view.get(&Key::namespace_object(key.namespace.clone()));
        namespace.is_some_and(|namespace| namespace.is_terminating())
    }

    /// What the deletion of `object` would do beyond repair, unless the user has allowed it. `is_chosen`: the user has named the object
    /// or an owner, or has selected its creation.
    pub fn irreversible(&self, object: &Object, is_chosen: bool) -> Option<Irreversible> {
        if SNAPSHOTS.contains(&&*object.key.resource) {
            return (!self.request.delete_volume_data).then_some(Irreversible::ErasesSnapshot);
        }
        // Volumes have their own rule.
        if is_chosen || self.answers.runs_all_finalizers || object.key.resource == VOLUMES {
            return None;
        }

        let name = finalizers::foreign(object).into_iter().next()?;
        Some(Irreversible::RunsFinalizer(name))
    }

    /// A stored object for a diff. A Secret that cannot be decrypted has no data.
    pub fn shown(&self, object: &Object) -> Value {
        let mut value = object.to_value();
        if object.key.resource == SECRETS
            && let Some(sealer) = &self.env.sealer
            && sealer.open(&object.key, &mut value).is_err()
            && let Some(fields) = value.as_object_mut()
        {
            fields.shift_remove(SEALED);
        }
        value
    }

    /// The objects in scope that the caller sees, and that have changed in any way.
    pub fn differing(&self) -> Read<Pairs> {
        let now = Moment::now(self.view.clone());
        let mut pairs = Pairs::new();
        for kind in self.catalog.stored() {
            if self.past.has_expired(&kind.resource()) {
                continue;
            }

            let sides = [
                self.scope.objects(self.past, kind)?,
                self.scope.objects(&now, kind)?,
            ];
            for key in sides.iter().flat_map(BTreeMap::keys) {
                let [was, is] = sides
                    .each_ref()
                    .map(|side| side.get(key).filter(|it| !it.is_terminating()).cloned());
                if was != is && self.caller.sees(key) {
                    pairs.insert(key.clone(), (was, is));
                }
            }
        }
        Ok(pairs)
    }
}
