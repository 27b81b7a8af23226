//! The last check of a restore: compares each object in scope with its past version, whatever the plans meant to do to it.

use super::Planner;
use crate::step::Note;
use crate::volumes::CLAIMS;
use eventstore::{Key, Object};
use kinds::kind::Kind;
use past::desired::rolled_back;
use past::desired::{desired_state, recreated};
use past::diff;
use past::diff::full_diff;
use past::editors;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use types::error::StatusError;
use types::json::items;

impl Planner<'_> {
    pub(super) fn compare(&mut self) -> Result<(), StatusError> {
        let keys = |lists: &[&Vec<Note>]| {
            BTreeSet::from_iter(lists.iter().copied().flatten().map(|note| note.key.clone()))
        };
        let asked = Vec::from_iter(self.plan.questions.iter().map(|(_, note)| note.clone()));
        let mut failed = keys(&[
            &asked,
            &self.plan.skipped,
            &self.plan.waiting,
            &self.plan.terminating,
            &self.plan.lost,
        ]);
        failed.extend(self.plan.holds.iter().map(|hold| hold.workload.clone()));
        let explained = keys(&[&self.plan.kept, &self.plan.live_state]);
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
                    let list = match self.is_assigned(kind, key, was, current)? {
                        true => &mut self.plan.assigned,
                        false => &mut self.plan.differences,
                    };
                    list.push(Note::new(key, why));
                }
            }
        }
        self.compared = compared;
        Ok(())
    }

    /// Whether a difference follows from a rule: it is assigned or live state, a deletion under way, or a controller's or operator's work.
    fn is_assigned(
        &self,
        kind: &Kind,
        key: &Key,
        past: Option<&Object>,
        current: Option<&Object>,
    ) -> Result<bool, StatusError> {
        let Some(current) = current else {
            return Ok(false);
        };
        let mut later = self.later_versions(key)?;
        let Some(past) = past else {
            return Ok(current.is_terminating()
                || kind.strategy.restore().is_permanent(&key.name)
                || later
                    .iter()
                    .find(|it| it.record.before == 0)
                    .is_some_and(|it| it.user().is_none()));
        };
        let (was, now) = (self.shown(past), self.shown(current));
        let mut reached = rolled_back(
            kind,
            &was,
            &now,
            items(&now["metadata"]["ownerReferences"]).to_vec(),
        );
        self.inputs.table.keep_fields(key, &now, &mut reached);
        if desired_state(&reached) == desired_state(&now) {
            return Ok(true);
        }
        if self.inputs.restored.contains_key(key) {
            later.truncate(if self.inputs.request.dry_run {
                0
            } else {
                later.iter().take_while(|it| !it.is_restore()).count()
            });
        } else if !self.is_left_to_controller(kind, &was) && kind.definition.is_some() {
            return Ok(was["apiVersion"] != now["apiVersion"]);
        }
        for edit in later
            .iter()
            .filter(|it| it.is_edit() && it.record.uid == current.uid())
        {
            if past::owners::controller(&now).is_none()
                || self.inputs.programs.author(edit)?.is_none()
            {
                return Ok(false);
            }
        }
        Ok(true)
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
        let paths = diff::paths(&diff);
        if diff.is_empty() || !is_managed {
            return Ok((!diff.is_empty()).then(|| format!("it has other values in {paths}")));
        }
        // What a controller does to its own objects follows from their owner.
        let mut later = self.inputs.reader.up_to(current, self.inputs.since)?;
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
    desired_state(&recreated(kind, object, owners))
}
