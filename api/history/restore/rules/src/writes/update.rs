//! Plans the restore of an object that exists both now and in the past: an update or, if that is refused, a replacement.

use super::Planner;
use super::claims::ClaimUpdate;
use super::observed::NODES;
use crate::reason::{Exemption, Notice, Reason};
use crate::step::Action;
use admission::write::{SECRETS, Stage, Write};
use eventstore::{Key, Object};
use kinds::kind::Kind;
use past::desired::rolled_back;
use serde_json::Value;
use std::sync::Arc;
use types::error::StatusError;
use types::json::{items, take_from, values_at};
use types::write::Operation;

impl Planner<'_> {
    /// Plans the update, unless it changes the object's claims: that is returned, to be planned together with the others that do.
    pub(super) fn update(
        &mut self,
        kind: &Kind,
        past: &Arc<Object>,
        current: &Arc<Object>,
        is_merged: bool,
    ) -> Result<Option<ClaimUpdate>, StatusError> {
        let key = &current.key;
        // An unchanged Secret needs no key.
        if key.resource == SECRETS
            && past.body() == current.body()
            && !current.is_terminating()
            && self.has_all_owners(&current.to_value())
        {
            return Ok(None);
        }
        let Some(was) = self.open_or_skip(kind, past)? else {
            return Ok(None);
        };
        let Some(old) = self.open_or_skip(kind, current)? else {
            return Ok(None);
        };
        if kind.strategy.restore().is_derived(&was) {
            self.leave_if_unnamed(key, Exemption::Controlled);
            return Ok(None);
        }
        // Controllers do not maintain labels and annotations.
        let undoes_metadata = self.inputs.scope.selected.contains(key)
            && past.uid() == current.uid()
            && !current.is_terminating()
            && was["spec"] == old["spec"];
        if !undoes_metadata
            && let (Some(then), Some(now)) = (self.manager(kind, &was), self.manager(kind, &old))
        {
            if self.presumed.cancelled.contains_key(key) {
                return Ok(None);
            }
            let is_selected_edit = self.inputs.scope.selected.contains(key)
                && past.uid() == current.uid()
                && !current.is_terminating();
            // The garbage collector is about to delete a dependent whose owner is gone.
            let is_going = current.is_terminating() || !now.exists(self.inputs.view);
            if is_going && self.is_history(kind, &then, &was)? {
                self.wait_until_gone(current)
            } else if is_selected_edit {
                self.note(
                    key,
                    Reason::Exempt {
                        why: Exemption::Controlled,
                        is_named: true,
                    },
                )
            } else {
                self.leave_if_unnamed(key, Exemption::Controlled)
            }
            return Ok(None);
        }
        if self.manager(kind, &was).is_some() && self.adoption.awaits(self.inputs, key, &old)? {
            self.leave_if_unnamed(key, Exemption::Controlled);
            return Ok(None);
        }
        if self.swap_claim(kind, &was, current)? {
            return Ok(None);
        }
        if past.uid() != current.uid() && key.resource == super::identity::ACCOUNTS {
            self.warn_of_tokens(past, current.uid());
        }
        if current.is_terminating()
            && self
                .inputs
                .restored
                .get(key)
                .is_some_and(|action| *action != Action::Delete)
        {
            self.note(key, Reason::DeletedDuringRestore);
            self.plan.notes.cures.push(crate::notes::Cure::Again);
            return Ok(None);
        }
        if current.is_terminating() {
            self.wait_until_gone(current);
            return Ok(None);
        }
        if self.inputs.is_in_terminating_namespace(key) {
            self.note(key, Reason::NamespaceTerminating);
            return Ok(None);
        }
        let Some(owners) = self.owners(key, &self.without_absent_set(key, &was)) else {
            return Ok(None);
        };
        let mut new = rolled_back(kind, &was, &old, owners);
        self.update_storage(key, &was, &old, &mut new);
        self.keep_count(kind, past, Some(&old), &mut new)?;
        self.keep_live_fields(key, &old, &mut new);
        if new == old {
            return Ok(None);
        }
        if self.is_live_state(Some(past), current) {
            self.reattach(kind, &was, current)?;
            return Ok(None);
        }
        self.order_rollout(kind, key, Some(&old), &mut new)?;
        take_from(&was["metadata"], &mut new["metadata"], "managedFields");
        self.write_update(kind, (past, &was), (current, old), new, is_merged)
    }

    fn write_update(
        &mut self,
        kind: &Kind,
        (past, was): (&Arc<Object>, &Value),
        (current, old): (&Arc<Object>, Value),
        new: Value,
        has_merged_target: bool,
    ) -> Result<Option<ClaimUpdate>, StatusError> {
        let (key, hooks) = (&current.key, kind.strategy.restore());
        let is_merged = has_merged_target || key.resource == NODES;
        // Such an object is replaced, and a Service with a finalizer cannot be replaced within one event.
        let is_frozen = self.inputs.sets_stamps
            && (old["immutable"] == true
                || hooks.may_overwrite_replacement()
                    && !crate::finalizers::all(current).is_empty());
        let is_frozen = is_frozen || self.inputs.is_mirror;
        // The same object has had these values before. A different one may have acted on its own, such as a selector or a command.
        let allow_immutable = !is_merged
            && !is_frozen
            && (past.uid() == current.uid() || hooks.may_overwrite_replacement());
        let write = Write {
            allow_immutable,
            ..Write::new(kind, key.clone(), Operation::Update(new))
        };
        match self.prepared(write.clone()) {
            Ok(new) if kind.strategy.claims(&old) != kind.strategy.claims(&new) => {
                return Ok(Some(ClaimUpdate::new(write, old, new)));
            }
            Ok(new) => match self.write(Action::Update, write) {
                Ok(()) => self.warn_of_update(key, &old, &new),
                Err(refusal) => self.note(key, Reason::Refused(refusal.status.message)),
            },
            Err(refusal)
                if refusal.stage == Stage::Validation
                    && !(is_merged && past.uid() == current.uid()) =>
            {
                let was_replaced = self.inputs.restored.get(key) == Some(&Action::Delete);
                if self.inputs.reader.has_completed(kind, past)? {
                    self.leave_out(key, Exemption::Completed);
                } else if was_replaced || hooks.is_permanent(&key.name) || !hooks.may_be_replaced()
                {
                    self.note(key, Reason::Refused(refusal.status.message));
                } else {
                    self.replace(kind, past, was, current, has_merged_target)?;
                }
            }
            Err(refusal) => self.note(key, Reason::Refused(refusal.status.message)),
        }
        Ok(None)
    }

    fn warn_of_update(&mut self, key: &Key, old: &Value, new: &Value) {
        if old["data"] != new["data"] {
            self.warn_of_credential(key, new);
        }
        if has_claim(new) && has_other_image(old, new) {
            self.notify(key, Notice::DataStays);
        }
    }
}

/// Of a workload or a pod.
fn pod_spec(object: &Value) -> &Value {
    let places = [
        "/spec/template/spec",
        "/spec/jobTemplate/spec/template/spec",
    ];
    let template = places.into_iter().find_map(|it| object.pointer(it));
    template.unwrap_or(&object["spec"])
}

fn has_claim(workload: &Value) -> bool {
    !items(&workload["spec"]["volumeClaimTemplates"]).is_empty()
        || !values_at(pod_spec(workload), "volumes.persistentVolumeClaim").is_empty()
}

/// Whether a container that both versions have changes its image.
fn has_other_image(old: &Value, new: &Value) -> bool {
    ["initContainers", "containers"].into_iter().any(|list| {
        let differs = |now: &Value| {
            let mut earlier = items(&pod_spec(new)[list]).iter();
            earlier.any(|it| it["name"] == now["name"] && it["image"] != now["image"])
        };
        items(&pod_spec(old)[list]).iter().any(differs)
    })
}
