//! Binds each PersistentVolumeClaim, hands it to its provisioner, or says why it is Pending or Lost.

use super::{Context, IN_TREE, INDEXES, propose};
use crate::runtime::change::{absent, unchanged};
use crate::runtime::{Decision, Reconciler, RoundState, Triggers, Waiting};
use crate::storage::{
    Claim, Class, Edit, FreeVolumes, Volume, WaitingClaims, annotation, claims_naming,
    volumes_reserved_for,
};
use crate::world::{Delta, Index, World, resource};
use eventstore::{Key, Time};
use serde_json::{Value, json};
use types::events::Severity::{self, Normal, Warning};

/// The most pods that the Event WaitForPodScheduled names.
const MAX_NAMED_PODS: usize = 3;

#[derive(Debug)]
pub struct ClaimBinder;

impl Reconciler for ClaimBinder {
    fn name(&self) -> &'static str {
        "persistentvolume-binder"
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::PERSISTENT_VOLUME_CLAIMS)
            .watches(resource::PERSISTENT_VOLUMES, claims_of_volume)
            .watches(resource::STORAGE_CLASSES, claims_of_class)
            .watches(resource::PODS, claims_of_unschedulable_pod)
    }

    fn indexes(&self) -> Vec<Index> {
        INDEXES.to_vec()
    }

    fn decide(&self, world: &World, key: &Key, round: &mut RoundState, now: Time) -> Decision {
        let claim = match world.get(key).map(|cached| Claim::read(cached)) {
            None => return Decision::nothing(),
            Some(Err(why)) => return Decision::wait(Waiting::Unreadable { why }),
            Some(Ok(claim)) => claim,
        };
        let mut context = Context::new(world, round, now);
        if context.is_bound_in_round(key) {
            return context.next_round();
        }
        let edit = Edit::new(&claim.cached);
        match claim.volume_key() {
            volume if claim.is_bind_completed() => context.keep_bound(&claim, edit, volume),
            // A volume that it took now would be released at once, and perhaps deleted.
            _ if claim.cached.object.is_terminating() => Decision::nothing(),
            Some(volume) => context.bind_named(&claim, edit, &volume),
            None => context.find_volume(claim, edit),
        }
    }
}

fn claims_of_volume(delta: &Delta, world: &World) -> Vec<Key> {
    let versions = delta
        .versions()
        .filter_map(|cached| Volume::read(cached).ok());
    let referenced = versions.filter_map(|volume| Some(volume.claim_ref?.key()));
    let naming = claims_naming(world, &delta.key.name).map(|claim| claim.key().clone());
    referenced.chain(naming).collect()
}

fn claims_of_class(delta: &Delta, world: &World) -> Vec<Key> {
    let mut keys = WaitingClaims::of_class(world, &delta.key.name);
    if delta.after.as_deref().is_some_and(Class::is_default) {
        keys.extend(WaitingClaims::of_class(world, ""));
    }
    keys
}

/// A claim that waits for its first consumer names the pods that found no node.
fn claims_of_unschedulable_pod(delta: &Delta, _: &World) -> Vec<Key> {
    let pods = delta.versions().filter_map(|cached| cached.pod());
    pods.filter(|pod| pod.node.is_none() && pod.scheduled.is_some())
        .flat_map(|pod| &pod.claims)
        .map(|claim| claim.key(&delta.key))
        .collect()
}

impl Context<'_> {
    /// For a claim that has been bound before.
    fn keep_bound(&mut self, claim: &Claim, edit: Edit, volume: Option<Key>) -> Decision {
        let Some(key) = volume else {
            let message =
                "Bound claim has lost reference to PersistentVolume. Data on the volume is lost!";
            return self.lost(claim, edit, "ClaimLost", message);
        };
        let Some(cached) = self.world.get(&key) else {
            let message = "Bound claim has lost its PersistentVolume. Data on the volume is lost!";
            let mut decision = self.lost(claim, edit, "ClaimLost", message);
            for draft in &mut decision.drafts {
                draft.expectations.push(absent(&key));
            }
            return decision;
        };
        let volume = match Volume::read(cached) {
            Ok(volume) => volume,
            Err(why) => return unreadable_volume(&key, &why),
        };
        if volume.claim_ref.is_some() && !volume.is_reserved_for(claim) {
            let message = "Two claims are bound to the same volume, this one is bound incorrectly";
            let mut decision = self.lost(claim, edit, "ClaimMisbound", message);
            for draft in &mut decision.drafts {
                draft.expectations.push(unchanged(cached));
            }
            return decision;
        }
        self.propose_binding(claim, edit, &volume, "the claim is bound to it")
    }

    /// For a new claim with a `spec.volumeName`.
    fn bind_named(&mut self, claim: &Claim, edit: Edit, key: &Key) -> Decision {
        let name = &key.name;
        let volume = match self.world.get(key).map(|cached| Volume::read(cached)) {
            Some(Ok(volume)) => volume,
            Some(Err(why)) => return unreadable_volume(key, &why),
            None => {
                let writes = without_volume(edit, "Pending").into_writes();
                let why = format!("the volume {name} does not exist");
                return propose("wait for the named volume", &claim.cached, writes)
                    .waiting(Waiting::Unbound { why });
            }
        };
        if volume.claim_ref.is_none() {
            if let Err(why) = volume.check_fit(claim) {
                let message = format!("Cannot bind to requested volume \"{name}\": {why}");
                return self.pending(claim, edit, Warning, "VolumeMismatch", message);
            }
        } else if !volume.is_reserved_for(claim) {
            let message = format!("volume \"{name}\" already bound to a different claim.");
            return self.pending(claim, edit, Warning, "FailedBinding", message);
        }
        self.propose_binding(claim, edit, &volume, "the claim names it")
    }

    /// For a new claim that names no volume.
    fn find_volume(&mut self, mut claim: Claim, mut edit: Edit) -> Decision {
        let class = Class::get(self.world, claim.class_name());
        if let Some((volume, why)) = self.matching_volume(&claim) {
            return self.propose_binding(&claim, edit, &volume, why);
        }
        let is_delayed = class.as_ref().is_some_and(Class::waits_for_first_consumer);
        let is_outbid = !is_delayed
            && !self.bindings.bound.is_empty()
            && FreeVolumes::of(self.world)
                .best(self.world, &claim)
                .is_some();
        if is_outbid {
            return self.next_round();
        }
        if claim.class.is_none()
            && let Some(name) = Class::default_name(self.world)
        {
            edit.set("spec", "storageClassName", json!(name));
            claim.class = Some(name);
            return self.find_volume(claim, edit);
        }
        let name = claim.class_name();
        match class {
            Some(_) if is_delayed && claim.selected_node().is_none() => {
                let (reason, message) = self.first_consumer(&claim);
                self.pending(&claim, edit, Normal, reason, message)
            }
            Some(class) => self.provision(&claim, edit, &class.provisioner),
            None if name.is_empty() => {
                let message =
                    "no persistent volumes available for this claim and no storage class is set";
                self.pending(&claim, edit, Normal, "FailedBinding", message.to_owned())
            }
            None => {
                let message = format!("storageclass.storage.k8s.io \"{name}\" not found");
                self.pending(&claim, edit, Warning, "ProvisioningFailed", message)
            }
        }
    }

    /// The volume for a claim that names none, and the reason for the choice. The scheduler chooses for a claim that waits for a pod.
    pub(super) fn matching_volume(&self, claim: &Claim) -> Option<(Volume, &'static str)> {
        let reserved = volumes_reserved_for(self.world, claim.key())
            .filter(|volume| volume.is_pre_bound_to(claim))
            .min_by_key(|volume| volume.size);
        if let Some(volume) = reserved {
            return Some((volume, "it is reserved for the claim"));
        }
        let class = Class::get(self.world, claim.class_name());
        if class.is_some_and(|class| class.waits_for_first_consumer()) {
            return None;
        }
        Some((
            self.bindings.free.best(self.world, claim)?,
            "it is the best fit",
        ))
    }

    fn propose_binding(
        &mut self,
        claim: &Claim,
        edit: Edit,
        volume: &Volume,
        why: &str,
    ) -> Decision {
        if self.is_bound_in_round(volume.key()) {
            return self.next_round();
        }
        self.bind(claim, edit, volume, why)
            .map_or_else(Decision::nothing, Decision::propose)
    }

    fn provision(&self, claim: &Claim, mut edit: Edit, provisioner: &str) -> Decision {
        if provisioner.starts_with(IN_TREE) {
            let message = format!("no volume plugin matched name: {provisioner}");
            return self.pending(claim, edit, Warning, "ProvisioningFailed", message);
        }
        edit.annotate(annotation::BETA_STORAGE_PROVISIONER, provisioner);
        edit.annotate(annotation::STORAGE_PROVISIONER, provisioner);
        let message = format!(
            "Waiting for a volume to be created either by the external provisioner '{provisioner}' or manually by the system \
             administrator. If volume creation is delayed, please verify that the provisioner is running and correctly registered."
        );
        self.pending(claim, edit, Normal, "ExternalProvisioning", message)
    }

    /// The reason and the message of the Event for a claim that waits for its first consumer.
    fn first_consumer(&self, claim: &Claim) -> (&'static str, String) {
        let pods: Vec<&str> = (self.world.pods_using(claim.key()))
            .filter(|(_, pod)| pod.node.is_none() && !pod.finished())
            .map(|(cached, _)| &*cached.object.key.name)
            .take(MAX_NAMED_PODS)
            .collect();
        let noun = match pods.len() {
            0 => {
                let message = "waiting for first consumer to be created before binding";
                return ("WaitForFirstConsumer", message.to_owned());
            }
            1 => "pod",
            _ => "pods",
        };
        let message = format!("waiting for {noun} {} to be scheduled", pods.join(","));
        ("WaitForPodScheduled", message)
    }

    fn pending(
        &self,
        claim: &Claim,
        edit: Edit,
        severity: Severity,
        reason: &str,
        message: String,
    ) -> Decision {
        let gets_class = edit.changes("spec");
        let mut writes = without_volume(edit, "Pending").into_writes();
        writes.extend(self.event(&claim.cached, severity, reason, &message));
        let what = match (gets_class, reason) {
            (true, _) => format!("assign the default storage class {}", claim.class_name()),
            (false, "ExternalProvisioning") => "ask the provisioner for a volume".to_owned(),
            (false, _) => format!("report {reason}"),
        };
        propose(&what, &claim.cached, writes).waiting(Waiting::Unbound { why: message })
    }

    fn lost(&self, claim: &Claim, edit: Edit, reason: &str, message: &str) -> Decision {
        let mut writes = Vec::new();
        if claim.phase != "Lost" {
            writes = without_volume(edit, "Lost").into_writes();
            writes.extend(self.event(&claim.cached, Warning, reason, message));
        }
        let why = message.to_owned();
        propose(&format!("report {reason}"), &claim.cached, writes)
            .waiting(Waiting::Unbound { why })
    }
}

fn without_volume(mut edit: Edit, phase: &str) -> Edit {
    edit.set("status", "phase", json!(phase));
    for field in [
        "accessModes",
        "capacity",
        "currentVolumeAttributesClassName",
    ] {
        edit.set("status", field, Value::Null);
    }
    edit
}

fn unreadable_volume(key: &Key, why: &str) -> Decision {
    let why = format!("failed to decode the volume {}: {why}", key.name);
    Decision::wait(Waiting::Unbound { why })
}
