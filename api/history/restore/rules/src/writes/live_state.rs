//! Leaves declared live state alone: whole objects such as locks, single fields, and an autoscaler's count.

use super::{Inputs, Planner};
use crate::reason::{LiveState, Reason};
use crate::scope::list;
use eventstore::LEASES;
use eventstore::{Intent, Key, Object, Text};
use kinds::kind::{Kind, Subresource};
use past::Moment;
use past::owners::definition_key;
use past::{Version, editors};
use serde_json::Value;
use std::sync::Arc;
use types::error::StatusError;
use types::json::{items, text};

pub(super) const AUTOSCALERS: &str = "autoscaling/horizontalpodautoscalers";
pub(super) const NODE_LEASES: &str = "kube-node-lease";

impl Planner<'_> {
    /// The changes of a key since the moment, newest first.
    pub(super) fn later_versions(&self, key: &Key) -> Result<Vec<Version>, StatusError> {
        self.inputs
            .reader
            .changes(key, self.inputs.since, u64::MAX)
            .collect()
    }

    /// The program that made this edit, unless the request reverts it.
    pub(super) fn kept_author(&self, version: &Version) -> Result<Option<Text>, StatusError> {
        let answers = self.inputs.answers;
        if answers.reverts_all_live_state || self.inputs.is_named(&version.record.key) {
            return Ok(None);
        }
        Ok(self
            .inputs
            .programs
            .author(version)?
            .filter(|user| !answers.reverts_user(user, version.record.revision)))
    }

    /// Whether an existing object that differs from the past stays as it is. If so, it is listed.
    pub(super) fn is_live_state(&mut self, past: Option<&Object>, current: &Object) -> bool {
        let inputs = self.inputs;
        let mut versions = past
            .into_iter()
            .chain([current])
            .filter(|_| !inputs.answers.reverts_live_state(&current.key));
        let Some(why) = versions.find_map(|it| inputs.table.reason(&it.key, &it.to_value())) else {
            return false;
        };

        self.leave_live_state(&current.key, LiveState::Declared(why.to_owned()));
        true
    }

    pub(super) fn keep_live_fields(&mut self, key: &Key, last: &Value, new: &mut Value) {
        if !self.inputs.answers.reverts_live_state(key) {
            for reason in self.inputs.table.keep_fields(key, last, new) {
                self.note(key, reason);
            }
        }
    }

    /// The version in which a deleted object returns. That of live state is its last. None: it stays away.
    pub(super) fn returning_version(
        &mut self,
        past: &Arc<Object>,
        was: &Value,
    ) -> Result<Option<Arc<Object>>, StatusError> {
        let (
            Inputs {
                reader,
                table,
                answers,
                ..
            },
            key,
        ) = (self.inputs, &past.key);
        let Some(why) = table
            .reason(key, was)
            .filter(|_| !answers.reverts_live_state(key))
        else {
            return Ok(Some(past.clone()));
        };
        let last = reader.last(past, Version::is_alive)?;
        if let Some(deletion) = reader
            .deletion(&last)?
            .filter(Version::is_by_service_account)
            && reader
                .window(&last, 1)?
                .iter()
                .all(|it| it.user() == deletion.user())
        {
            self.leave_live_state(key, LiveState::WithdrawnBy(editors([&deletion])));
            return Ok(None);
        }
        if key.resource == LEASES {
            self.leave_live_state(key, LiveState::DeletedLock);
            return Ok(None);
        }

        let why = why.to_owned();
        self.note(key, Reason::ReturnsAsLastHeld { why });
        Ok(Some(last))
    }

    /// Gives `new` the count that its autoscaler last chose. `current` is the live object, if there is one.
    pub(super) fn keep_count(
        &mut self,
        kind: &Kind,
        past: &Arc<Object>,
        current: Option<&Value>,
        new: &mut Value,
    ) -> Result<(), StatusError> {
        let path = self.count_path(kind, new);
        let Some(count) = new
            .pointer_mut(&path)
            .filter(|_| !self.inputs.answers.reverts_live_state(&past.key))
        else {
            return Ok(());
        };
        let last = match current {
            Some(current) => current.pointer(&path).cloned(),
            None => self
                .inputs
                .reader
                .last(past, Version::is_alive)?
                .to_value()
                .pointer(&path)
                .cloned(),
        };

        if let Some(last) = last.filter(|last| last != &*count && last != 0)
            && let Some(autoscaler) = self.autoscaler_of(kind, &past.key)?
            && self.is_autoscaled(&past.key, &path)?
        {
            let reason = Reason::Autoscaled {
                kept: last.to_string(),
                was: count.to_string(),
                autoscaler,
            };
            self.note(&past.key, reason);
            *count = last;
        }
        Ok(())
    }

    /// Whether an autoscaler made the last change of the count at `path`. A person or a deployment tool is none.
    fn is_autoscaled(&self, key: &Key, path: &str) -> Result<bool, StatusError> {
        let Inputs { reader, table, .. } = *self.inputs;
        let count = |object: Option<Arc<Object>>| object?.to_value().pointer(path).cloned();
        for version in reader.changes(key, self.inputs.since, u64::MAX) {
            let version = version?;
            if version.event.intent == Intent::Status || !version.is_alive() {
                continue;
            }
            let change = reader.change(&version.record)?;
            if count(change.before) == count(change.after) {
                continue;
            }
            let manager = version.manager().unwrap_or_default();
            let is_account =
                |user: Text| user.starts_with("system:") || manager == "kube-controller-manager";
            let is_tool = table.is_deployment_tool(&version) || manager.starts_with("kubectl");
            // A restore that brought the object back has carried the autoscaler's count over.
            let is_carried = version.is_restore() && version.record.before == 0;
            if !is_carried {
                return Ok(version.user().is_none_or(is_account) && !is_tool);
            }
        }
        // Another cluster's count says nothing about this one's load.
        Ok(true)
    }

    /// The JSON pointer of the field behind the `scale` subresource.
    fn count_path(&self, kind: &Kind, object: &Value) -> String {
        let definition = definition_key(kind).filter(|_| kind.has(Subresource::Scale));
        let definition = definition
            .and_then(|key| Some(self.overlay.get(&key)?.to_value()))
            .unwrap_or_default();
        let name = text(&object["apiVersion"]).rsplit('/').next();
        let version = items(&definition["spec"]["versions"])
            .iter()
            .find(|version| version["name"].as_str() == name);
        let path = version
            .and_then(|version| version["subresources"]["scale"]["specReplicasPath"].as_str());
        path.unwrap_or(".spec.replicas").replace('.', "/")
    }

    /// The autoscaler that the object will have after the restore.
    fn autoscaler_of(&self, kind: &Kind, key: &Key) -> Result<Option<Text>, StatusError> {
        let Inputs {
            past, view, scope, ..
        } = *self.inputs;
        let now = Moment::now(view.clone());
        for declared in &self.inputs.table.autoscalers {
            let of = |moment| list(moment, &declared.resource, Some(&key.namespace));
            // One whose history was pruned is not restored, and so stays.
            let earlier = past::retained(of(past))?;
            let is_restored = |it: &Object| earlier.is_some() && scope.covers(&it.key);

            let live = of(&now)?;
            let returning = earlier.iter().flatten().filter(|it| is_restored(it));
            let staying = live.iter().filter(|it| !is_restored(it));
            for autoscaler in returning.chain(staying).filter(|it| !it.is_terminating()) {
                let value = autoscaler.to_value();
                let target = value.pointer(&declared.target).unwrap_or(&Value::Null);
                if target["kind"] == *kind.kind && target["name"] == *key.name {
                    return Ok(Some(autoscaler.key.name.clone()));
                }
            }
        }
        Ok(None)
    }

    fn leave_live_state(&mut self, key: &Key, why: LiveState) {
        let is_chosen = self.inputs.is_chosen(key);
        self.note(key, Reason::LiveState { why, is_chosen });
    }
}
