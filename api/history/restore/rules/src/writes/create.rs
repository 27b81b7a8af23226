//! Plans the restore of an object that no longer exists.

use super::Planner;
use super::observed::NODES;
use crate::finalizers;
use crate::notes::Cure;
use crate::reason::{Exemption, Notice, Reason};
use crate::step::Action;
use admission::write::{Stage, Write, claims};
use eventstore::{Key, Object};
use kinds::kind::Kind;
use past::Version;
use past::desired::recreated;
use past::owners::definition_key;
use past::owners::is_owned;
use serde_json::Value;
use std::sync::Arc;
use types::error::StatusError;
use types::json::ensure_map;
use types::json::{items, take_from};
use types::write::Operation;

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
            self.leave_if_unnamed(key, Exemption::Controlled);
            return Ok(None);
        }
        let manager = self.manager(kind, &was);
        if let Some(manager) = &manager
            && !self.is_history(kind, manager, &was)?
        {
            self.leave_if_unnamed(key, Exemption::Controlled);
            return Ok(None);
        }
        if self.inputs.reader.has_completed(kind, past)? {
            self.leave_out(key, Exemption::Completed);
            return Ok(None);
        }
        if self.is_left_to_operator(kind, key, &was) {
            self.leave_out(key, Exemption::OperatorMayReplace);
            return Ok(None);
        }
        let Some(version) = self.returning_version(past, &was)? else {
            return Ok(None);
        };
        let was = if Arc::ptr_eq(&version, past) {
            Some(was)
        } else {
            self.open_or_skip(kind, &version)?
        };
        let Some((mut object, was)) =
            was.and_then(|was| Some((self.object_to_create(kind, key, &was)?, was)))
        else {
            return Ok(None);
        };
        self.add_last_state(kind, past, &was, &mut object)?;
        self.order_rollout(kind, key, None, &mut object)?;
        let uid = self.new_uid(key);
        object["metadata"]["uid"] = uid.to_string().into();
        if uid == past.uid() && was["metadata"]["generation"].is_number() {
            let last = self
                .inputs
                .reader
                .last(past, |version| version.record.hash.is_some())?
                .to_value();
            object["metadata"]["generation"] = last["metadata"]["generation"]
                .as_i64()
                .unwrap_or(0)
                .saturating_add(1)
                .into();
        }
        let create = Write::new(kind, key.clone(), Operation::Create(object.clone()));
        match self.write(Action::Create, create) {
            Ok(()) => {
                if let Some(step) = self.plan.steps.last_mut().filter(|_| uid == past.uid()) {
                    step.set_stamps(past.uid(), past.stamps.created);
                }
                self.warn_of_tokens(past, uid);
                self.warn_of_credential(key, &was);
                self.warn_of_clean_up(past)?;
                if let Some(manager) = &manager {
                    *self.dependent_count(kind, manager) += 1;
                }
            }
            Err(refusal) if refusal.stage == Stage::Allocation => {
                self.must_repeat |= uid == past.uid() && self.findings.new_uids.insert(key.clone());
                let key = key.clone();
                return Ok(Some(ClaimConflict { key, object }));
            }
            Err(refusal) => self.note(key, Reason::Refused(refusal.status.message)),
        }
        Ok(None)
    }

    /// Its operator may take it for one that it has set up already, although it has taken that down.
    fn warn_of_clean_up(&mut self, past: &Arc<Object>) -> Result<(), StatusError> {
        let reader = self.inputs.reader;
        let finalizers = finalizers::foreign(&*reader.last(past, Version::is_alive)?);
        if !finalizers.is_empty() && reader.deletion(past)?.is_some() {
            self.notify(&past.key, Notice::CleanUpHasRun { finalizers });
        }
        Ok(())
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
            self.note(key, Reason::DeletedDuringRestore);
            self.plan.notes.cures.push(Cure::Again);
            return None;
        }

        if let Some(why) = self.namespace_problem(key) {
            self.note(key, why);
            return None;
        }
        if let Some(definition) = definition_key(kind)
            && self.overlay.get(&definition).is_none()
            && !self.inputs.is_unrecorded(&definition)
        {
            let name = definition.name;
            self.note(key, Reason::DefinitionMissing { name });
            return None;
        }
        self.with_owners(kind, key, was)
    }

    /// `was` as it is created again. None: it cannot be without its owners.
    pub(super) fn with_owners(&mut self, kind: &Kind, key: &Key, was: &Value) -> Option<Value> {
        let was = &self.without_absent_set(key, was);
        let owners = self.owners(key, was)?;
        // Without an owner, nothing would ever delete it.
        if is_owned(was) && owners.is_empty() && !self.inputs.is_chosen(key) {
            self.leave_out(key, Exemption::OwnersGone);
            return None;
        }
        let mut new = recreated(kind, was.clone(), owners);
        ensure_map(&mut new["metadata"]).retain(|field, _| field != "uid" && field != "generation");
        // A scheduler writes through the subresource `binding`, or without a field manager.
        if key.resource == eventstore::PODS
            && items(&was["metadata"]["managedFields"]).iter().any(|it| {
                it["subresource"].is_null() && it["fieldsV1"]["f:spec"].get("f:nodeName").is_some()
            })
        {
            take_from(&was["spec"], &mut new["spec"], "nodeName");
        }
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
        let (hooks, reader) = (kind.strategy.restore(), self.inputs.reader);
        let alive = reader.last(past, Version::is_alive)?.to_value();
        self.keep_live_fields(&past.key, &alive, new);
        if past.key.resource == NODES {
            self.prepare_node(&alive, new);
        } else if let Some(why) = self.inputs.table.without_status(&past.key, &alive) {
            let why = why.to_owned();
            self.note(&past.key, Reason::WithoutStatus { why });
        } else if hooks.carried_status(was, was).is_some() {
            let last = reader.last(past, |version| version.record.hash.is_some())?;
            new["status"] = hooks
                .carried_status(was, &kind.from_storage(last.to_value())?)
                .unwrap_or_default();
        } else if kind.definition.is_some() && !self.inputs.request.without_status {
            // A status that was written during the deletion describes that.
            let last = alive;
            let last = if kind.webhook().is_none() || last["apiVersion"] == was["apiVersion"] {
                &kind.from_storage(last)?
            } else {
                was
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

    /// Why the namespace of this key takes no new objects, if it does not.
    fn namespace_problem(&self, key: &Key) -> Option<Reason> {
        if key.namespace.is_empty() {
            return None;
        }
        let namespace = Key::namespace_object(key.namespace.clone());
        match self.overlay.get(&namespace) {
            Some(namespace) if !namespace.is_terminating() => None,
            Some(_) => Some(Reason::NamespaceTerminating),
            None if self.inputs.is_unrecorded(&namespace) => None,
            None => Some(Reason::NamespaceMissing),
        }
    }
}
