//! The last check of a restore: compares each object in scope with its past version, whatever the plans meant to do to it.

use super::Planner;
use crate::audit::diff::full_diff;
use crate::restore::desired::{desired_state, recreated};
use crate::restore::step::Note;
use crate::restore::volumes::CLAIMS;
use crate::restore::writers::editors;
use eventstore::{Key, Object};
use kinds::kind::Kind;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use types::error::StatusError;
use types::json::{ensure_map, items};

/// A restore is one more rollout, so these never go back.
const ROLLOUT_COUNTERS: [&str; 2] = [
    "deployment.kubernetes.io/revision",
    "deprecated.daemonset.template.generation",
];
/// The fields that are named for one object.
const MAX_PATHS: usize = 20;

impl Planner<'_> {
    pub(super) fn compare(&mut self) -> Result<(), StatusError> {
        let keys = |lists: &[&Vec<Note>]| {
            BTreeSet::from_iter(lists.iter().copied().flatten().map(|note| note.key.clone()))
        };
        let failed = keys(&[
            &self.plan.skipped,
            &self.plan.waiting,
            &self.plan.terminating,
        ]);
        let explained = keys(&[
            &self.plan.warnings,
            &self.plan.notices,
            &self.plan.live_state,
        ]);
        let compared = std::mem::take(&mut self.compared);
        for (kind, past, live) in &compared {
            for key in BTreeSet::from_iter(
                past.keys()
                    .chain(live.keys())
                    .filter(|key| !failed.contains(key)),
            ) {
                let (was, current) = (
                    past.get(key).map(AsRef::as_ref),
                    live.get(key).map(AsRef::as_ref),
                );
                if let Some(why) = self.lost_claim(kind, key, was, current) {
                    self.skip(key, &why);
                } else if !explained.contains(key)
                    && let Some(why) = self.difference(kind, key, was, current)?
                {
                    self.plan.differences.push(Note::new(key, why));
                }
            }
        }
        self.compared = compared;
        Ok(())
    }

    fn lost_claim(
        &self,
        kind: &Kind,
        key: &Key,
        past: Option<&Object>,
        current: Option<&Object>,
    ) -> Option<String> {
        let was = past.filter(|_| key.resource == CLAIMS)?.to_value();
        // The data of an ephemeral volume goes with its pod.
        self.lost_data(key, &was, &current?.to_value())
            .filter(|_| !self.is_left_to_controller(kind, &was))
    }

    fn difference(
        &mut self,
        kind: &Kind,
        key: &Key,
        past: Option<&Object>,
        current: Option<&Object>,
    ) -> Result<Option<String>, StatusError> {
        let why = match (past, current) {
            (Some(past), Some(current)) if past.body() != current.body() => {
                return self.changed_fields(kind, past, current);
            }
            (Some(past), None) if !self.is_left_to_controller(kind, &past.to_value()) => {
                "it is missing"
            }
            (None, Some(current)) if !self.is_in_terminating_namespace(key) => {
                let value = current.to_value();
                if self.is_left_to_controller(kind, &value) || self.awaits_adoption(key, &value)? {
                    return Ok(None);
                }
                match current.is_terminating() {
                    true => "it is still being deleted",
                    false => "it is newer than the moment",
                }
            }
            _ => return Ok(None),
        };
        Ok(Some(why.to_owned()))
    }

    fn changed_fields(
        &self,
        kind: &Kind,
        past: &Object,
        current: &Object,
    ) -> Result<Option<String>, StatusError> {
        let was = self.shown(past);
        let is_managed = self.is_left_to_controller(kind, &was);
        let diff = full_diff(
            &comparable(kind, was),
            &comparable(kind, self.shown(current)),
        );
        let mut paths =
            Vec::from_iter(diff.iter().take(MAX_PATHS).map(|line| line.path.as_str())).join(", ");
        if diff.len() > MAX_PATHS {
            paths += &format!(" and {} more", diff.len() - MAX_PATHS);
        }
        if diff.is_empty() || !is_managed {
            return Ok((!diff.is_empty()).then(|| format!("it has other values in {paths}")));
        }
        // What a controller does to its own objects follows from their owner.
        let mut later = self.later_versions(None, Some(current))?;
        later.retain(|version| !version.is_restore());
        let users = editors(&later).join(", ");
        Ok((!users.is_empty()).then(|| format!("it has other values in {paths}; {users} changed it, but it is left to its controller")))
    }
}

/// The desired state, without what ties an object to its uid or its node.
fn comparable(kind: &Kind, object: Value) -> Value {
    let owners = items(&object["metadata"]["ownerReferences"]).iter();
    let mut owners =
        Vec::from_iter(owners.map(|owner| json!({"kind": owner["kind"], "name": owner["name"]})));
    owners.sort_by_cached_key(Value::to_string);
    let mut object = recreated(kind, object, owners);
    ensure_map(&mut object["metadata"]["annotations"])
        .retain(|name, _| !ROLLOUT_COUNTERS.contains(&name.as_str()));
    desired_state(&object)
}
