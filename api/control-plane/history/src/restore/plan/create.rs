//! Plans the restore of an object that no longer exists.

use super::{CONTROLLED, NAMESPACE_TERMINATING, Planner};
use crate::restore::credentials::{self, ACCOUNT_TOKEN};
use crate::restore::definitions::definition_key;
use crate::restore::desired::recreated;
use crate::restore::owners::is_owned;
use crate::restore::step::Action;
use crate::restore::writers::Version;
use admission::write::{Stage, Write, claims};
use eventstore::{Key, Object, VERSION_CHOSEN_UID};
use kinds::kind::Kind;
use serde_json::Value;
use std::sync::Arc;
use types::error::StatusError;
use types::json::{ensure_map, text};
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
        past: &Arc<Object>,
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
        let Some(version) = self.returning_version(kind, past, &was)? else {
            return Ok(None);
        };
        let was = match Arc::ptr_eq(&version, past) {
            true => Some(was),
            false => self.open_or_skip(kind, &version)?,
        };
        let Some((mut object, was)) =
            was.and_then(|was| Some((self.object_to_create(kind, key, &was)?, was)))
        else {
            return Ok(None);
        };
        self.add_last_state(kind, past, &was, &mut object)?;
        // Below that level the log chooses the uid, and dependents get their references one event later.
        if self.inputs.view.level >= VERSION_CHOSEN_UID {
            object["metadata"]["uid"] = self.new_uid(key).to_string().into();
        }
        let create = Write::new(kind, key.clone(), Operation::Create(object.clone()));
        match self.write(Action::Create, create) {
            Ok(()) => {
                self.warn_of_credential(key, &was);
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
    fn object_to_create(&mut self, kind: &Kind, key: &Key, was: &Value) -> Option<Value> {
        if self.inputs.restored.get(key) == Some(&Action::Create) {
            self.skip(key, "the object was deleted again during the restore");
            return None;
        }
        if kind.strategy.restore().has_completed(was) {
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
        self.with_owners(kind, key, was)
    }

    /// `was` as it is created again. None: it cannot be without its owners.
    pub(super) fn with_owners(&mut self, kind: &Kind, key: &Key, was: &Value) -> Option<Value> {
        let was = &self.without_absent_set(key, was);
        let owners = self.owners(key, was)?;
        // Without an owner, nothing would ever delete it.
        if is_owned(was) && owners.is_empty() {
            self.leave_out(
                key,
                "all of its owners are gone, and none of them is restored",
            );
            return None;
        }
        let mut new = recreated(kind, was.clone(), owners);
        ensure_map(&mut new["metadata"]).shift_remove("uid");
        self.recreate_storage(key, was, &mut new);
        Some(new)
    }

    /// Adds what must not go back to the moment: an autoscaler's count, a Job's progress, and a custom resource's status, in which
    /// operators record finished work and what they made outside the cluster.
    pub(super) fn add_last_state(
        &mut self,
        kind: &Kind,
        past: &Arc<Object>,
        was: &Value,
        new: &mut Value,
    ) -> Result<(), StatusError> {
        self.keep_count(kind, past, None, new)?;
        let (hooks, writers) = (kind.strategy.restore(), self.inputs.writers);
        if hooks.carried_status(was, was).is_some() {
            let last = writers.last(past, |version| version.record.hash.is_some())?;
            new["status"] = hooks
                .carried_status(was, &kind.from_storage(last.to_value())?)
                .unwrap_or_default();
        } else if kind.definition.is_some() && !self.inputs.request.without_status {
            // A status that was written during the deletion describes that.
            let last = writers.last(past, Version::is_alive)?.to_value();
            let last = match kind.webhook().is_none() || last["apiVersion"] == was["apiVersion"] {
                true => &kind.from_storage(last)?,
                false => was,
            };
            if let Some(status) = last.get("status") {
                new["status"] = status.clone();
                // Above any `observedGeneration`, so that its operator looks at it again.
                new["metadata"]["generation"] = last["metadata"]["generation"]
                    .as_i64()
                    .unwrap_or(0)
                    .saturating_add(1)
                    .into();
            }
        }
        Ok(())
    }

    pub(super) fn warn_of_credential(&mut self, key: &Key, was: &Value) {
        let Some(credential) = credentials::describe(key, was) else {
            return;
        };
        let account = |field: &str| {
            text(&was["metadata"]["annotations"][format!("kubernetes.io/service-account.{field}")])
        };
        let live = self.inputs.view.get(&Key::new(
            "serviceaccounts",
            key.namespace.clone(),
            account("name"),
        ));
        if credential == ACCOUNT_TOKEN
            && live.is_none_or(|live| live.uid().to_string() != account("uid"))
        {
            self.notify(key, "its token stays invalid, because its ServiceAccount has a new uid; it gets a new token, which its users need");
        } else {
            self.notify(
                key,
                format!(
                    "this {credential} is accepted again; delete it if it was revoked on purpose"
                ),
            );
        }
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
