//! A StatefulSet's claims: created from its templates, and given the owner that its retention policy asks for (KEP-1847).
//!
//! The controller never deletes a claim. The garbage collector does, when the set or the pod that owns it is gone.

use super::{NAME, Plan, identity};
use crate::runtime::Draft;
use crate::runtime::budget::{self, Budget};
use crate::runtime::change::{absent, controller_reference, create, expect, unchanged, update};
use crate::runtime::events::record_event_once;
use crate::world::{CachedObject, Delta, Owner, resource};
use encoding::weight;
use eventstore::{Expected, Intent, Key};
use serde_json::{Value, json};
use types::events::{EventSpec, Severity};
use types::json::{ensure_list, ensure_map, entries, items, text};

const MAX_TEMPLATES: usize = 256;

/// One claim template, for one pod.
pub struct PodClaim<'a> {
    pub volume: &'a str,
    pub key: Key,
    template: &'a Value,
}

/// Whether a claim's change can change a decision. Its binding cannot.
pub fn is_relevant(delta: &Delta) -> bool {
    delta.update().is_none_or(|(before, after)| {
        before.meta.owners != after.meta.owners
            || before.object.is_terminating() != after.object.is_terminating()
    })
}

/// Of one pod's new claims, each of which gets the set's selector as labels.
pub fn weight(set: &Value) -> usize {
    let templates = &set["spec"]["volumeClaimTemplates"];
    weight::of(templates) + items(templates).len() * weight::of(&set["spec"]["selector"])
}

/// A pod and its claims are created by one draft.
pub fn check_size(set: &Value) -> Result<(), String> {
    if items(&set["spec"]["volumeClaimTemplates"]).len() <= MAX_TEMPLATES
        && weight(set) <= budget::DRAFT
    {
        Ok(())
    } else {
        Err(format!(
            "a pod may have {MAX_TEMPLATES} claims from templates, with a decoded size of {} MiB together",
            budget::DRAFT >> 20
        ))
    }
}

impl<'a> Plan<'a> {
    /// Of two templates with one name, the last counts.
    pub(super) fn claims_of(&self, pod: &Key) -> Vec<PodClaim<'a>> {
        let mut claims: Vec<PodClaim> = Vec::new();
        for template in items(&self.object["spec"]["volumeClaimTemplates"]) {
            let volume = text(&template["metadata"]["name"]);
            claims.retain(|earlier| earlier.volume != volume);
            let key = identity::claim_key(volume, pod);
            claims.push(PodClaim {
                volume,
                key,
                template,
            });
        }
        claims
    }

    fn deletes_claims(&self, when: &str) -> bool {
        self.object["spec"]["persistentVolumeClaimRetentionPolicy"][when] == "Delete"
    }

    /// Why a new pod must wait: it would use a claim that is about to disappear.
    pub(super) fn claim_obstacle(&self, pod: &Key) -> Option<String> {
        self.claims_of(pod).iter().find_map(|PodClaim { key, .. }| {
            let claim = self.world.get(key)?;
            let is_doomed = self.deletes_claims("whenScaled")
                && claim.meta.owners.iter().any(|owner| is_pod(owner, pod));
            (is_doomed || claim.object.is_terminating())
                .then(|| format!("pvc {} is being deleted", key.name))
        })
    }

    /// Adds the creation of the pod's missing claims to the draft.
    pub(super) fn create_claims(&self, pod: &Key, draft: &mut Draft) {
        for claim in self.claims_of(pod) {
            match self.world.get(&claim.key) {
                None => {
                    draft.expectations.push(absent(&claim.key));
                    draft
                        .writes
                        .push(create(&claim.key, self.new_claim(&claim)));
                }
                Some(stored) if stored.object.is_terminating() => {}
                Some(_) => draft
                    .expectations
                    .push(expect(claim.key, Expected::NotTerminating)),
            }
        }
    }

    fn new_claim(&self, claim: &PodClaim) -> Value {
        let mut metadata = json!({ "name": &*claim.key.name, "namespace": &*claim.key.namespace });
        for field in ["labels", "annotations", "finalizers", "ownerReferences"] {
            if let Some(value) = claim.template["metadata"].get(field) {
                metadata[field] = value.clone();
            }
        }
        for (name, value) in entries(&self.object["spec"]["selector"]["matchLabels"]) {
            ensure_map(&mut metadata["labels"]).insert(name.clone(), value.clone());
        }
        let mut owners = items(&claim.template["metadata"]["ownerReferences"]).iter();
        if self.deletes_claims("whenDeleted") && !owners.any(|it| it["controller"] == true) {
            ensure_list(&mut metadata["ownerReferences"]).push(controller_reference(self.set));
        }
        json!({ "kind": "PersistentVolumeClaim", "apiVersion": "v1", "metadata": metadata, "spec": claim.template["spec"] })
    }

    /// Adds the updates that give the pod's existing claims the right owner. `stored` is None for a new pod. False if not all fit the draft.
    pub(super) fn retain_claims(
        &self,
        pod: &Key,
        stored: Option<&CachedObject>,
        is_surplus: bool,
        draft: &mut Draft,
    ) -> bool {
        let mut budget = Budget(budget::DRAFT);
        let wanted = match stored {
            Some(stored) if is_surplus && self.deletes_claims("whenScaled") => Some(stored),
            _ => self.deletes_claims("whenDeleted").then_some(self.set),
        };
        let ours = [Some(self.set), stored].map(|owner| owner.map(|owner| owner.object.uid()));
        let is_ours = |owner: &Owner| owner.uid.is_some() && ours.contains(&owner.uid);
        for PodClaim { key, .. } in self.claims_of(pod) {
            let Some(claim) = self.world.get(&key) else {
                continue;
            };
            let (own, others): (Vec<&Owner>, Vec<&Owner>) =
                claim.meta.owners.iter().partition(|owner| is_ours(owner));
            // The garbage collector decides about the claim of an earlier set or pod of the same name.
            let is_stale = |owner: &&Owner| {
                is_pod(owner, pod)
                    || (owner.kind == "StatefulSet" && owner.name == self.set.object.key.name)
            };
            if claim.object.is_terminating() || others.iter().any(is_stale) {
                continue;
            }
            let has_conflict = wanted.is_some() && others.iter().any(|owner| owner.controller);
            let wanted = wanted.filter(|_| !has_conflict);
            let expected = wanted.map(|owner| (Some(owner.object.uid()), true));
            if !own.iter().map(|it| (it.uid, it.controller)).eq(expected) {
                if !budget.admits(claim.weight()) {
                    return false;
                }
                draft.expectations.push(unchanged(claim));
                draft
                    .writes
                    .push(update(claim, with_owner(claim, &own, wanted)));
            }
            if has_conflict && !draft.writes.is_empty() {
                self.report_conflict(&key, draft);
            }
        }
        true
    }

    /// Under `whenDeleted: Retain`, the drafts that take the set's reference from the claims that have no pod, as after a scale-down.
    pub(super) fn release_claims_without_pods(&self) -> impl Iterator<Item = Draft> {
        let set = self.set;
        let claims = self
            .world
            .controlled(set.object.uid(), resource::PERSISTENT_VOLUME_CLAIMS);
        let retained = claims.filter(|claim| self.is_retained_without_pod(claim));
        retained.map(move |claim| {
            let owners = claim.meta.owners.iter();
            let own = Vec::from_iter(owners.filter(|it| it.uid == Some(set.object.uid())));
            Draft {
                intent: Intent::Reconcile {
                    what: format!("retain claim {}", claim.object.key.name).into(),
                },
                expectations: vec![unchanged(claim), unchanged(set)],
                writes: vec![update(claim, with_owner(claim, &own, None))],
            }
        })
    }

    fn is_retained_without_pod(&self, claim: &CachedObject) -> bool {
        if self.deletes_claims("whenDeleted") || claim.object.is_terminating() {
            return false;
        }
        let Some(ordinal) = identity::ordinal_of_claim(claim) else {
            return false;
        };
        if self.pods.contains_key(&ordinal) || self.deleted.contains(&ordinal) {
            return false;
        }

        let from_templates = self.claims_of(&identity::pod_key(self.set, ordinal));
        from_templates.iter().any(|it| it.key == claim.object.key)
    }

    fn report_conflict(&self, claim: &Key, draft: &mut Draft) {
        let event = EventSpec {
            component: NAME,
            severity: Severity::Warning,
            reason: "ConflictingController",
            message: format!(
                "PersistentVolumeClaim {} has a conflicting OwnerReference that acts as a manging controller, \
                 the retention policy is ignored for this claim",
                claim.name
            ),
        };
        draft
            .writes
            .extend(record_event_once(self.world, self.set, &event, self.now));
    }
}

fn is_pod(owner: &Owner, pod: &Key) -> bool {
    owner.kind == "Pod" && owner.name == pod.name
}

/// The claim without the references `removed`, and with `owner` as its controller.
fn with_owner(claim: &CachedObject, removed: &[&Owner], owner: Option<&CachedObject>) -> Value {
    let removed = Vec::from_iter(removed.iter().filter_map(|it| Some(it.uid?.to_string())));
    let mut object = claim.object.to_value();
    let references = ensure_list(&mut object["metadata"]["ownerReferences"]);
    references.retain(|reference| !removed.iter().any(|uid| reference["uid"] == **uid));
    references.extend(owner.map(controller_reference));
    if references.is_empty() {
        ensure_map(&mut object["metadata"]).shift_remove("ownerReferences");
    }
    object
}
