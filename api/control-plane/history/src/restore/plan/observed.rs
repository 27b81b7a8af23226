//! The kinds that the cluster usually writes itself, such as EndpointSlices and Nodes. A restore covers what users wrote of them.

use super::live_state::NODE_LEASES;
use super::{CONTROLLED, Planner};
use crate::restore::desired::{contains, desired_state, with_body};
use crate::restore::revert::revert;
use crate::restore::scope::Objects;
use crate::restore::writers::Role;
use eventstore::Object;
use kinds::kind::Kind;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::error::StatusError;

pub(super) const NODES: &str = "nodes";
/// The versions that are searched for an object's creation. Failing that, the oldest of them tells who maintains it.
const MAX_SEARCHED: usize = 64;

impl Planner<'_> {
    /// Takes out the objects that the cluster created. A Node stays, with its users' later changes inverted as its past version.
    pub(super) fn keep_written_by_users(
        &mut self,
        kind: &Kind,
        past: &mut Objects,
        live: &mut Objects,
    ) -> Result<(), StatusError> {
        for key in BTreeSet::from_iter(past.keys().chain(live.keys()).cloned()) {
            let (was, current) = (past.get(&key).cloned(), live.get(&key).cloned());
            let why = match (&was, &current) {
                (Some(was), Some(current))
                    if key.resource == NODES && was.uid() == current.uid() =>
                {
                    if self.inputs.request.undo.is_none() {
                        past.insert(key, Arc::new(self.without_edits(kind, was, current)?));
                    }
                    continue;
                }
                _ if key.resource == NODES => {
                    "a Node stands for a machine, so a restore neither creates nor deletes one"
                }
                // The commands of earlier releases upload none of these kinds.
                (None, _) if self.inputs.is_upload => CONTROLLED,
                (Some(object), _) | (None, Some(object)) if self.is_created_by_user(object)? => {
                    continue;
                }
                _ => CONTROLLED,
            };
            self.skip_if_named(&key, why);
            past.remove(&key);
            live.remove(&key);
        }
        Ok(())
    }

    fn is_created_by_user(&self, object: &Object) -> Result<bool, StatusError> {
        // Only clients' writes are recorded there, which also answers for history that is gone.
        if !contains(object, "\"managedFields\"") || object.key.namespace == NODE_LEASES {
            return Ok(false);
        }
        let versions = self.inputs.writers.up_to(object, 0, MAX_SEARCHED)?;
        Ok(versions
            .last()
            .is_none_or(|oldest| oldest.role() != Role::Cluster))
    }

    /// `current` without the changes that people have made since `past`.
    fn without_edits(
        &mut self,
        kind: &Kind,
        past: &Object,
        current: &Object,
    ) -> Result<Object, StatusError> {
        let (writers, key, mut value) = (self.inputs.writers, &current.key, current.to_value());
        if desired_state(&past.to_value()) == desired_state(&value)
            || self.inputs.restored.contains_key(key)
        {
            return Ok(current.clone());
        }
        let mut edits = self.later_versions(None, Some(current))?;
        edits.retain(|edit| {
            edit.is_edit()
                && (edit.role() != Role::ServiceAccount || self.inputs.request.include_live_state)
        });
        for edit in edits {
            let before = writers.object(key, edit.record.revision - 1)?;
            if let Some((before, after)) = before.zip(writers.object(key, edit.record.revision)?) {
                for conflict in revert(
                    Some(kind),
                    &before.to_value(),
                    &after.to_value(),
                    &mut value,
                ) {
                    self.notify(
                        key,
                        format!(
                            "{} stays as it is, because a controller has changed it too",
                            conflict.path
                        ),
                    );
                }
            }
        }
        with_body(current, &value)
    }
}
