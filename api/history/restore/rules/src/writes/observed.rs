//! The kinds that the cluster usually writes itself, such as EndpointSlices and Nodes. A restore covers what users wrote of them.

use super::Planner;
use super::live_state::NODE_LEASES;
use crate::notes::Cure;
use crate::reason::{Did, Exemption, Reason};
use crate::scope::Objects;
use eventstore::Object;
use kinds::kind::Kind;
use past::desired::{contains, desired_state, with_body};
use past::revert::revert;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::error::StatusError;
use types::json::{ensure_list, ensure_map, entries, items, take_from, text};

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
                (Some(was), Some(current)) if key.resource == NODES => {
                    past.insert(
                        key,
                        Arc::new(with_body(
                            current,
                            &with_settings(&was.to_value(), current.to_value()),
                        )?),
                    );
                    continue;
                }
                (Some(_), None) if key.resource == NODES => {
                    let (scope, view) = (self.inputs.scope, self.inputs.view);
                    if !scope.names_object(&key)
                        && self.inputs.request.undo.is_none()
                        && view.session(&key.name).is_none_or(|it| it.lost.is_some())
                    {
                        self.note(&key, Reason::NodeNotConnected);
                        past.remove(&key);
                        self.plan.notes.cures.push(Cure::Revert(key));
                    }
                    continue;
                }
                _ if key.resource == NODES => Exemption::Node,
                // The commands of earlier releases upload none of these kinds.
                (None, _) if self.inputs.is_upload => Exemption::Controlled,
                (Some(object), _) | (None, Some(object)) if self.is_created_by_user(object)? => {
                    continue;
                }
                _ => Exemption::Controlled,
            };
            self.leave_if_unnamed(&key, why);
            past.remove(&key);
            live.remove(&key);
            self.plan.left_to_cluster.insert(key);
        }
        Ok(())
    }

    fn is_created_by_user(&self, object: &Object) -> Result<bool, StatusError> {
        // Only clients' writes are recorded there, which also answers for history that is gone.
        if !contains(object, "\"managedFields\"") || object.key.namespace == NODE_LEASES {
            return Ok(false);
        }
        let versions = self.inputs.reader.window(object, MAX_SEARCHED)?;
        Ok(versions.last().is_none_or(|oldest| oldest.user().is_some()))
    }

    /// `current` without the changes that people have made since `past`.
    fn without_edits(
        &mut self,
        kind: &Kind,
        past: &Object,
        current: &Object,
    ) -> Result<Object, StatusError> {
        let (reader, key, mut value) = (self.inputs.reader, &current.key, current.to_value());
        if desired_state(&past.to_value()) == desired_state(&value)
            || self.inputs.restored.contains_key(key)
        {
            return Ok(current.clone());
        }
        let mut edits = self.later_versions(key)?;
        edits.retain(|edit| edit.is_edit() && edit.record.before > 0);
        let mut has_kept_edit = false;
        for edit in edits {
            let before = reader.object(key, edit.record.revision - 1)?;
            if let Some((before, after)) = before.zip(reader.object(key, edit.record.revision)?) {
                let change = [&before.to_value(), &after.to_value()];
                if let Some(user) = self.kept_author(&edit)? {
                    has_kept_edit = true;
                    let mut without = value.clone();
                    revert(Some(kind), change, &mut without, &|_| false);
                    past::revert::keep_reverted(kind, &past.to_value(), &value, &mut without);
                    let paths = past::diff::paths(&past::diff::full_diff(&without, &value));
                    if !paths.is_empty() {
                        let reason = self
                            .inputs
                            .answers
                            .program_change(&user, Did::Changed(paths));
                        self.note(key, reason);
                    }
                    continue;
                }
                // Any other later change of the field is a built-in controller's, which it makes again.
                for conflict in revert(Some(kind), change, &mut value, &|_| !has_kept_edit) {
                    let path = conflict.path;
                    self.note(key, Reason::FieldChangedByProgram { path });
                }
            }
        }
        past::revert::keep_reverted(kind, &past.to_value(), &current.to_value(), &mut value);
        with_body(current, &value)
    }

    /// A Node returns with its `last` status, and without a range of pod addresses that another has taken.
    pub(super) fn prepare_node(&self, last: &Value, new: &mut Value) {
        take_from(last, new, "status");
        let ranges = items(&new["spec"]["podCIDRs"]);
        if self.overlay.list(NODES, "").any(|other| {
            items(&other.to_value()["spec"]["podCIDRs"])
                .iter()
                .any(|it| ranges.contains(it))
        }) {
            ensure_map(&mut new["spec"]).retain(|field, _| !field.starts_with("podCIDR"));
        }
    }
}

/// A Node that has registered again, with the settings of the one that `was`. What Kubernetes' own keys report stays as it is.
fn with_settings(was: &Value, mut node: Value) -> Value {
    let is_reported = |key: &str| {
        key.split_once('/').is_some_and(|(domain, _)| {
            domain.ends_with("kubernetes.io") || domain.ends_with("reckon.dev")
        })
    };
    for map in ["labels", "annotations"] {
        for (key, value) in entries(&was["metadata"][map]) {
            if !is_reported(key) || map == "labels" && node["metadata"][map][key].is_null() {
                node["metadata"][map][key] = value.clone();
            }
        }
    }
    for taint in items(&was["spec"]["taints"]).iter().filter(|it| {
        !["node.kubernetes.io/", "node.cloudprovider.kubernetes.io/"]
            .iter()
            .any(|own| text(&it["key"]).starts_with(own))
    }) {
        let taints = ensure_list(&mut node["spec"]["taints"]);
        if taints
            .iter()
            .all(|it| (&it["key"], &it["effect"]) != (&taint["key"], &taint["effect"]))
        {
            taints.push(taint.clone());
        }
    }
    if was["spec"]["unschedulable"] == true {
        node["spec"]["unschedulable"] = true.into();
    }
    node
}
