//! Plans the restore of an object that no longer exists.

use super::volume_data::drop_stateful_set_owner;
use super::{CONTROLLED, NAMESPACE_TERMINATING, Planner};
use crate::restore::definitions::definition_key;
use crate::restore::desired::recreated;
use crate::restore::owners::is_owned;
use crate::restore::step::Action;
use admission::write::{Stage, Write, claims};
use eventstore::{Key, Object};
use kinds::kind::Kind;
use serde_json::Value;
use types::error::StatusError;
use types::write::Operation;

pub(super) const COMPLETED: &str = "the object had completed, and would run again if re-created";

/// An object to create that cannot have all of its addresses and ports again.
pub(super) struct ClaimConflict {
    key: Key,
    object: Value,
}

impl Planner<'_> {
    pub(super) fn create(
        &mut self,
        kind: &Kind,
        past: &Object,
    ) -> Result<Option<ClaimConflict>, StatusError> {
        let key = &past.key;
        let Some(was) = self.open_or_skip(kind, past)? else {
            return Ok(None);
        };
        if kind.strategy.restore().is_derived(&was) {
            self.skip_if_named(key, CONTROLLED);
            return Ok(None);
        }
        let manager = self.manager(kind, &was);
        if let Some(manager) = &manager
            && !self.is_history(kind, manager, &was)?
        {
            self.skip_if_named(key, CONTROLLED);
            return Ok(None);
        }
        let status = self.carried_status(kind, past, &was)?;
        let Some(mut object) = self.object_to_create(kind, key, was) else {
            return Ok(None);
        };
        if let Some(status) = status {
            object["status"] = status;
        }
        let create = Write::new(kind, key.clone(), Operation::Create(object.clone()));
        match self.write(Action::Create, create) {
            Ok(()) => {
                if let Some(manager) = &manager {
                    *self.dependent_count(kind, manager) += 1;
                }
            }
            Err(refusal) if refusal.stage == Stage::Allocation => {
                let key = key.clone();
                return Ok(Some(ClaimConflict { key, object }));
            }
            Err(refusal) => self.skip(key, &refusal.status.message),
        }
        Ok(None)
    }

    pub(super) fn create_with_other_claims(&mut self, kind: &Kind, conflict: ClaimConflict) {
        let ClaimConflict { key, mut object } = conflict;
        let unavailable = claims::unavailable(self.inputs.env, &self.overlay, kind, &key, &object);
        let hooks = kind.strategy.restore();
        hooks.clear_claims(&mut object, &unavailable);
        let create = Write::new(kind, key, Operation::Create(object));
        self.write_or_skip(Action::Create, create);
    }

    /// None: the object is not created by this plan, which records the reason.
    fn object_to_create(&mut self, kind: &Kind, key: &Key, mut was: Value) -> Option<Value> {
        if self.inputs.restored.get(key) == Some(&Action::Create) {
            self.skip(key, "the object was deleted again during the restore");
            return None;
        }
        if kind.strategy.restore().has_completed(&was) {
            self.leave_out(key, COMPLETED);
            return None;
        }
        if let Some(why) = self.namespace_problem(key) {
            self.skip(key, why);
            return None;
        }
        if let Some(definition) = definition_key(kind)
            && self.overlay.get(&definition).is_none()
        {
            let name = definition.name;
            self.skip(
                key,
                &format!(
                    "its CustomResourceDefinition {name} does not exist; restore crd/{name} first"
                ),
            );
            return None;
        }
        drop_stateful_set_owner(key, &mut was);
        let owners = self.owners(key, &was)?;
        // Without an owner, nothing would ever delete it.
        if is_owned(&was) && owners.is_empty() {
            self.leave_out(
                key,
                "all of its owners are gone, and none of them is restored",
            );
            return None;
        }
        let mut new = recreated(kind, was.clone(), owners);
        self.recreate_storage(key, &was, &mut new);
        Some(new)
    }

    /// Why the namespace of this key takes no new objects, if it does not.
    fn namespace_problem(&self, key: &Key) -> Option<&'static str> {
        if key.namespace.is_empty() {
            return None;
        }
        let namespace = Key::namespace_object(key.namespace.clone());
        match self.overlay.get(&namespace) {
            Some(namespace) if !namespace.is_terminating() => None,
            Some(_) => Some(NAMESPACE_TERMINATING),
            None => Some("its namespace does not exist; restore or create the namespace first"),
        }
    }
}
