//! The writes that bind a claim and a volume to each other. They belong in one draft, so no half-bound state is ever stored.

use super::{Claim, Edit, Volume, annotation, record_use};
use crate::runtime::change::Write;
use crate::world::World;
use eventstore::Time;
use serde_json::json;
use types::quantity::Quantity;

/// Empty if both are bound already. `edit` holds earlier changes to the claim.
pub fn bind(
    world: &World,
    claim: &Claim,
    mut edit: Edit,
    volume: &Volume,
    now: Time,
) -> Vec<Write> {
    let of_volume = bind_volume(volume, claim);
    if claim.volume_name != *volume.name() {
        edit.set("spec", "volumeName", json!(volume.name()));
        edit.annotate(annotation::BOUND_BY_CONTROLLER, "yes");
    }
    if !claim.is_bind_completed() {
        edit.annotate(annotation::BIND_COMPLETED, "yes");
    }
    let spec = &of_volume.object["spec"];
    edit.set("status", "accessModes", spec["accessModes"].clone());
    // The capacity and the attributes class of a bound claim belong to the resizer.
    if claim.phase != "Bound" {
        let before_resize = volume
            .cached
            .meta
            .annotation(annotation::PRE_RESIZE_CAPACITY);
        let capacity = match before_resize {
            Some(size) if Quantity::from_json(&json!(size)).is_some() => json!({ "storage": size }),
            _ => spec["capacity"].clone(),
        };
        edit.set("status", "phase", json!("Bound"));
        edit.set("status", "capacity", capacity);
        // The claim's first condition `Unused` then needs no write of its own.
        record_use(world, &claim.cached, &mut edit.object["status"], now);
    }
    if claim.phase == "Pending" {
        let class = spec["volumeAttributesClassName"].clone();
        edit.set("status", "currentVolumeAttributesClassName", class);
    }
    let mut writes = of_volume.into_writes();
    writes.extend(edit.into_writes());
    writes
}

fn bind_volume(volume: &Volume, claim: &Claim) -> Edit {
    let mut edit = Edit::new(&volume.cached);
    let reference = volume.claim_ref.as_ref();
    if !volume.is_reserved_for(claim) {
        edit.annotate(annotation::BOUND_BY_CONTROLLER, "yes");
    }
    if !reference.is_some_and(|reference| {
        reference.key() == *claim.key() && reference.has_uid_of(&claim.cached)
    }) {
        let object = &claim.cached.object;
        let reference = json!({
            "kind": "PersistentVolumeClaim", "namespace": object.key.namespace, "name": object.key.name,
            "uid": object.uid().to_string(), "apiVersion": "v1", "resourceVersion": object.revision().to_string(),
        });
        edit.set("spec", "claimRef", reference);
    }
    edit.set_volume_phase("Bound", None);
    edit
}
