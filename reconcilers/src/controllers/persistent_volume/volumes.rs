//! Keeps the phase of each PersistentVolume, offers a free one to the waiting claims, and applies the reclaim policy to a released one.
//!
//! No data is deleted here: that is the job of the volume's provisioner.

use super::{COMPONENT, Context, IN_TREE, INDEXES, propose};
use crate::runtime::change::{absent, unchanged};
use crate::runtime::{Decision, Reconciler, RoundState, Triggers, Waiting};
use crate::storage::{Claim, ClaimRef, Class, Edit, Volume, annotation, volumes_reserved_for};
use crate::world::{Delta, Index, World, resource};
use eventstore::{Key, Time};
use serde_json::Value;
use types::events::Severity::Warning;

/// The most claims that the decision of one free volume binds. All but the last go to volumes that fit them better.
const MAX_BINDINGS: usize = 16;

const CANNOT_RECYCLE: &str = "No recycler plugin found for the volume! The reclaim policy Recycle is not supported: \
    clean the volume and remove its spec.claimRef, or use dynamic provisioning";

#[derive(Debug)]
pub struct VolumePhases;

impl Reconciler for VolumePhases {
    fn name(&self) -> &'static str {
        COMPONENT
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::PERSISTENT_VOLUMES)
            .watches(resource::PERSISTENT_VOLUME_CLAIMS, volumes_of_claim)
    }

    fn indexes(&self) -> Vec<Index> {
        INDEXES.to_vec()
    }

    fn decide(&self, world: &World, key: &Key, round: &mut RoundState, now: Time) -> Decision {
        let volume = match world.get(key).map(|cached| Volume::read(cached)) {
            None => return Decision::nothing(),
            Some(Err(why)) => return Decision::wait(Waiting::Unreadable { why }),
            Some(Ok(volume)) => volume,
        };
        let mut context = Context::new(world, round, now);
        if context.is_bound_in_round(key) {
            return context.next_round();
        }
        match &volume.claim_ref {
            None => context.offer(&volume),
            Some(reference) if reference.uid.is_empty() => enter_phase(
                &volume,
                "Available",
                "make the volume available to the claim that it names",
            ),
            Some(reference) => {
                let mut decision = context.follow_claim(&volume, reference);
                let claim = world.get(&reference.key());
                for draft in &mut decision.drafts {
                    let as_read =
                        claim.map_or_else(|| absent(&reference.key()), |claim| unchanged(claim));
                    draft.expectations.push(as_read);
                }
                decision
            }
        }
    }
}

fn volumes_of_claim(delta: &Delta, world: &World) -> Vec<Key> {
    let versions = delta
        .versions()
        .filter_map(|cached| Claim::read(cached).ok());
    let named = versions.filter_map(|claim| claim.volume_key());
    let reserved = volumes_reserved_for(world, &delta.key).map(|volume| volume.key().clone());
    named.chain(reserved).collect()
}

impl Context<'_> {
    /// Binds waiting claims until one takes this volume. If none does, the volume becomes Available.
    fn offer(&mut self, volume: &Volume) -> Decision {
        if volume.is_named(self.world) {
            return Decision::nothing();
        }
        let class = Class::get(self.world, &volume.class);
        let is_immediate = !class.is_some_and(|class| class.waits_for_first_consumer());
        let mut decision = Decision::nothing();
        while is_immediate
            && let Some(claim) = self.bindings.waiting.largest_for(self.world, volume)
            && let Some((best, why)) = self.matching_volume(&claim)
            && let Some(draft) = self.bind(&claim, Edit::new(&claim.cached), &best, why)
        {
            decision.drafts.push(draft);
            if best.key() == volume.key() {
                return decision;
            }
            if decision.drafts.len() == MAX_BINDINGS {
                return decision.requeue(self.now);
            }
        }
        let available = enter_phase(volume, "Available", "make the volume available");
        decision.drafts.extend(available.drafts);
        decision
    }

    /// For a volume whose `claimRef` has a uid.
    fn follow_claim(&self, volume: &Volume, reference: &ClaimRef) -> Decision {
        let cached = self.world.get(&reference.key());
        let claim = match cached.filter(|cached| reference.has_uid_of(cached)) {
            None => return self.release(volume, "its claim is gone"),
            Some(cached) => Claim::read(cached),
        };
        // The claim's own decision reports that it is unreadable.
        let Ok(claim) = claim else {
            return Decision::nothing();
        };
        if claim.volume_name.is_empty() {
            return self.report_volume_mode(volume, &claim);
        }
        if claim.volume_name == *volume.name() {
            // Otherwise the claim's decision binds both at once.
            return if claim.is_bind_completed() {
                enter_phase(volume, "Bound", "mark the volume as bound")
            } else {
                Decision::nothing()
            };
        }
        let meta = &volume.cached.meta;
        if meta.annotation(annotation::PROVISIONED_BY).is_some()
            && volume.reclaim_policy == "Delete"
        {
            return self.release(volume, "its claim is bound to another volume");
        }
        let mut edit = Edit::new(&volume.cached);
        if meta.annotation(annotation::BOUND_BY_CONTROLLER).is_some() {
            edit.set("spec", "claimRef", Value::Null);
            edit.remove_annotation(annotation::BOUND_BY_CONTROLLER);
        } else if let Some(reference) = edit.object["spec"]["claimRef"].as_object_mut() {
            reference.shift_remove("uid");
        }
        edit.set_volume_phase("Available", None);
        let what = "unbind the volume: its claim is bound to another volume";
        propose(what, &volume.cached, edit.into_writes())
    }

    /// A volume that was created for a claim stays unbound if their volume modes differ.
    fn report_volume_mode(&self, volume: &Volume, claim: &Claim) -> Decision {
        if volume.is_block == claim.is_block {
            return Decision::nothing();
        }
        let why = format!(
            "Cannot bind PersistentVolume to requested PersistentVolumeClaim \"{}\" due to incompatible volumeMode.",
            claim.key().name
        );
        let of_claim = format!(
            "Cannot bind PersistentVolume \"{}\" to requested PersistentVolumeClaim due to incompatible volumeMode.",
            volume.name()
        );
        let events = [
            self.event(&volume.cached, Warning, "VolumeMismatch", &why),
            self.event(&claim.cached, Warning, "VolumeMismatch", &of_claim),
        ];
        let writes = events.into_iter().flatten().collect();
        propose("report VolumeMismatch", &volume.cached, writes).waiting(Waiting::Unbound { why })
    }

    fn release(&self, volume: &Volume, cause: &str) -> Decision {
        let mut edit = Edit::new(&volume.cached);
        let mut event = None;
        let why = match reclaim(volume) {
            Ok(why) if volume.phase == "Failed" => {
                format!("{why}; it has failed: {}", volume.message)
            }
            Ok(why) => {
                edit.set_volume_phase("Released", None);
                why
            }
            // It is about to be removed, so nothing is left to reclaim.
            Err((_, message))
                if volume.cached.object.is_terminating() && volume.phase != "Failed" =>
            {
                edit.set_volume_phase("Released", None);
                message
            }
            Err((reason, message)) => {
                if volume.phase != "Failed" {
                    edit.set_volume_phase("Failed", Some(&message));
                    event = self.event(&volume.cached, Warning, reason, &message);
                }
                message
            }
        };
        let mut writes = edit.into_writes();
        writes.extend(event);
        propose(
            &format!("release the volume: {cause}"),
            &volume.cached,
            writes,
        )
        .waiting(Waiting::Released { why })
    }
}

fn enter_phase(volume: &Volume, phase: &str, what: &str) -> Decision {
    if volume.phase == phase {
        return Decision::nothing();
    }
    let mut edit = Edit::new(&volume.cached);
    edit.set_volume_phase(phase, None);
    propose(what, &volume.cached, edit.into_writes())
}

/// What a released volume waits for, or the reason and the message of the Event that says why it cannot be reclaimed.
fn reclaim(volume: &Volume) -> Result<String, (&'static str, String)> {
    let meta = &volume.cached.meta;
    let named = |name| meta.annotation(name).filter(|value| !value.is_empty());
    let deleted_by = |name: &str| Ok(format!("waiting for {name} to delete it"));
    let policy = volume.reclaim_policy.as_str();
    match (
        policy,
        named(annotation::MIGRATED_TO),
        named(annotation::PROVISIONED_BY),
        &volume.csi,
    ) {
        ("Recycle", ..) => Err(("VolumeFailedRecycle", CANNOT_RECYCLE.to_owned())),
        ("Delete", Some(driver), ..) => deleted_by(driver),
        ("Delete", None, Some(provisioner), _) if provisioner.starts_with(IN_TREE) => Err((
            "VolumeFailedDelete",
            format!("no volume plugin matched name: {provisioner}"),
        )),
        ("Delete", None, Some(provisioner), _) => deleted_by(provisioner),
        ("Delete", None, None, Some(csi)) => deleted_by(&csi.driver),
        ("Delete", None, None, None) => {
            let name = volume.name();
            let message = format!(
                "error getting deleter volume plugin for volume \"{name}\": no deletable volume plugin matched"
            );
            Err(("VolumeFailedDelete", message))
        }
        _ => {
            Ok("it is retained; delete it, or remove its spec.claimRef to use it again".to_owned())
        }
    }
}
