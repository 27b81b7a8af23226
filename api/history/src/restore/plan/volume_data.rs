//! Keeps a live restore from deleting the data of a volume, and binds the claims that return to the volumes that survive.
//!
//! A volume whose claim the restore would remove gets the reclaim policy Retain. Such steps make up a plan of their own, so nothing is
//! deleted until they have all been applied. They reach beyond the restore's scope, because volumes belong to no namespace.

use super::Planner;
use super::doomed::Doomed;
use super::set_claims::{self, STATEFUL_SETS};
use crate::restore::scope::Scope;
use crate::restore::step::{Action, Note, Step};
use crate::restore::volumes::{self, CLAIMS, POLICY, VOLUMES, claim_of, volume_of};
use admission::write::{Overlay, Write};
use eventstore::{Key, Object};
use serde_json::Value;
use std::collections::BTreeSet;
use types::error::StatusError;
use types::json::{take_from, text};
use types::write::Operation;

const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
const FLAG: &str = "--delete-volume-data";

impl Planner<'_> {
    /// The updates of volumes that must precede `steps`.
    pub(super) fn volume_steps(&mut self, steps: &[Step]) -> Result<Vec<Step>, StatusError> {
        let inputs = self.inputs;
        let kind = inputs.catalog.by_resource(VOLUMES);
        let Some(kind) = kind.filter(|_| !steps.is_empty()) else {
            return Ok(Vec::new());
        };
        let after = std::mem::replace(&mut self.overlay, Overlay::new(inputs.view.clone()));
        let doomed = Doomed::new(inputs, steps, &after);
        let written = steps.iter().filter(|step| step.action != Action::Delete);
        let written: BTreeSet<&Key> = written.map(|step| &step.key).collect();
        let mut first = Vec::new();
        for current in inputs.view.list(VOLUMES, None) {
            let (key, old) = (&current.key, current.to_value());
            let Some(claim) = claim_of(&old) else {
                continue;
            };
            // With what the plan reverts of it, because a restore changes an object only once.
            let planned = after.get(key).filter(|_| written.contains(key));
            let mut new = planned.map_or_else(|| old.clone(), |planned| planned.to_value());
            take_from(&old["metadata"], &mut new["metadata"], "resourceVersion");
            let returning = after.get(&claim).filter(|_| written.contains(&claim));
            let named = returning.and_then(|claim| volume_of(&claim.to_value()));
            let live = inputs.view.get(&claim).map(|claim| &**claim);
            let uid = text(&old["spec"]["claimRef"]["uid"]);
            let is_stale = !uid.is_empty() && live.is_none_or(|live| live.uid().to_string() != uid);
            let (namespace, name) = (&claim.namespace, &claim.name);
            let why = if named.as_ref() == Some(key) && is_stale && !current.is_terminating() {
                volumes::follow(&mut new, live);
                format!(
                    "bound again to the claim {namespace}/{name}, with the reclaim policy Retain"
                )
            } else if !inputs.delete_volume_data
                && !volumes::is_retained(&old)
                && doomed.includes(&claim)
            {
                format!(
                    "its data is kept: the reclaim policy becomes Retain, because the restore can remove the claim {namespace}/{name} (see {FLAG})"
                )
            } else {
                continue;
            };
            if !inputs.rights.viewer.sees(key) {
                let text = format!(
                    "the restore removes or brings back a claim, and would have to update its PersistentVolume to keep the data; \
                     ask a cluster administrator, restore single objects, or see {FLAG}"
                );
                return Err(StatusError::forbidden("", VOLUMES, "", &text));
            }
            volumes::retain(&mut new);
            let write = Write::new(kind, key.clone(), Operation::Update(new));
            let admitted = self.admit(Action::Update, write).map_err(|refusal| {
                let mut status = *refusal.status;
                status.message = format!("failed to keep the data of {key}: {}", status.message);
                status
            })?;
            first.extend(admitted.map(|(step, _)| step));
            self.notify(key, why);
        }
        Ok(first)
    }

    /// True for a volume that is newer than the moment and is not deleted, because it may hold data.
    pub(super) fn keeps_volume(&mut self, current: &Object) -> bool {
        let keeps = current.key.resource == VOLUMES
            && !self.inputs.delete_volume_data
            && claim_of(&current.to_value()).is_some();
        if keeps {
            let why = format!("not deleted, because it may hold a claim's data (see {FLAG})");
            match self.inputs.scope.names_object(&current.key) {
                true => self.skip(&current.key, &why),
                false => self.notify(&current.key, why),
            }
        }
        keeps
    }

    /// True for a claim that is newer than the moment, but that its StatefulSet asked for then. The set keeps its pod, so the claim would
    /// stay terminating until that pod is deleted one day, and the next pod would start with an empty volume.
    pub(super) fn keeps_claim(&mut self, claim: &Key) -> bool {
        let inputs = self.inputs;
        if claim.resource != CLAIMS || inputs.delete_volume_data || inputs.scope.names_object(claim)
        {
            return false;
        }
        let mut sets = inputs.view.list(STATEFUL_SETS, Some(&claim.namespace));
        let set = sets.find(|set| match inputs.past.get(&set.key) {
            Ok(Some(was)) if !was.is_terminating() => {
                set_claims::includes(&set.key.name, &was.to_value()["spec"], &claim.name)
            }
            _ => false,
        });
        if let Some(set) = set {
            let name = &set.key.name;
            self.notify(
                claim,
                format!("not deleted, because the StatefulSet {name} uses it (see {FLAG})"),
            );
        }
        set.is_some()
    }

    /// Corrects `new`, which is `old` rolled back to `was`, if it is a volume. A claim that stays on another volume gets a warning.
    pub(super) fn update_storage(&mut self, key: &Key, was: &Value, old: &Value, new: &mut Value) {
        if key.resource == VOLUMES
            && !self.inputs.delete_volume_data
            && volumes::is_retained(old)
            && !volumes::is_retained(new)
        {
            let policy = text(&was["spec"][POLICY]);
            let why = format!("the reclaim policy stays Retain; it was {policy} (see {FLAG})");
            self.notify(key, why);
            volumes::retain(new);
        }
        if key.resource == CLAIMS
            && let (Some(then), Some(now)) = (volume_of(was), volume_of(new))
            && then != now
        {
            let fate = match self.inputs.view.get(&then) {
                Some(_) => "still exists; delete the claim and restore again to get it back",
                None => "is gone",
            };
            let (now, then) = (now.name, then.name);
            let why = format!("stays bound to the volume {now}. Its earlier volume {then} {fate}");
            self.notify(key, why);
        }
    }

    /// Corrects `new`, which creates `was` again, if it is a volume or a claim.
    pub(super) fn recreate_storage(&mut self, key: &Key, was: &Value, new: &mut Value) {
        let view = self.inputs.view;
        if key.resource == VOLUMES && claim_of(new).is_some() {
            let holder = volumes::holder(view, new);
            volumes::follow(new, holder);
            let why = "only the object is restored: if the volume's data was deleted with it, that data is gone";
            self.notify(key, why.to_owned());
        }
        let Some(volume) = volume_of(was).filter(|_| key.resource == CLAIMS) else {
            return;
        };
        let returns = matches!(self.inputs.scope, Scope::Cluster)
            && matches!(self.inputs.past.get(&volume), Ok(Some(it)) if !it.is_terminating());
        let live = view.get(&volume).filter(|live| !live.is_terminating());
        let problem = match live.map(|live| claim_of(&live.to_value())) {
            None if !returns => "no longer exists",
            Some(Some(other)) if other != *key => "belongs to another claim now",
            _ => return,
        };
        // With this mark the volume controller reports the claim as Lost, instead of leaving it Pending.
        new["metadata"]["annotations"][BIND_COMPLETED] = "yes".into();
        let name = volume.name;
        let why = format!(
            "its volume {name} {problem}, so the claim is Lost; delete the claim to start with an empty volume"
        );
        self.notify(key, why);
    }

    fn notify(&mut self, key: &Key, why: String) {
        self.plan.notices.push(Note::new(key, why));
    }
}

/// A StatefulSet's claim must return in the same event as the set, or else the set's controller creates an empty one. It therefore
/// does not wait for the set's new uid; the controller makes the set its owner again.
pub(super) fn drop_stateful_set_owner(key: &Key, was: &mut Value) {
    if key.resource == CLAIMS
        && let Some(Value::Array(owners)) = was.pointer_mut("/metadata/ownerReferences")
    {
        owners.retain(|owner| owner["apiVersion"] != "apps/v1" || owner["kind"] != "StatefulSet");
    }
}
