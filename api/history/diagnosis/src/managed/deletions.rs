//! The advice for an object that a manager has deleted, and for a claim that a manager has created again without its data.

use std::sync::Arc;

use eventstore::{Envelope, Key};
use past::{Read, Version};
use protocol::{GitRepair, Repair, RepairKind};
use types::json::text;

use super::Managed;
use super::remedy::{self, Undo};
use crate::object::Decoded;
use crate::repairs::{in_namespace, repair};
use crate::resources::{CLAIMS, VOLUMES};
use crate::scene::Scene;

/// How a deleted object comes back.
#[derive(Default)]
pub struct Return {
    pub repair: Option<Repair>,
    pub git: Option<GitRepair>,
}

/// For an object that is gone or terminating. It is empty unless a manager deleted the object, its owner or its namespace.
pub fn of_deleted(scene: Scene, key: &Key) -> Read<Return> {
    let found = find(scene, key).unwrap_or_default();
    scene.reader.take_unseen()?;
    Ok(found)
}

fn find(scene: Scene, key: &Key) -> Option<Return> {
    let deletion = scene.reader.deletion(key, scene.at)?;
    let managed = Managed::of_request(scene.reader, &deletion, &request(scene, &deletion))?;
    let remedy = remedy::of(scene, &managed);

    let write = &managed.write;
    let command = match remedy.undo {
        Undo::Futile => None,
        Undo::Usual => Some(in_namespace(
            scene,
            remedy::undo_command(write.event.last),
            past::namespace_of(&write.record.key),
        )),
        Undo::Of(revision) => Some(remedy::undo_command(revision)),
    };
    Some(Return {
        repair: command.map(|it| repair(RepairKind::Undo, String::new(), [it])),
        git: remedy.git,
    })
}

/// Such a claim is healthy, so no fault leads to its predecessor's deletion. The advice lasts while the earlier volume does.
pub(crate) fn of_replaced_claim(scene: Scene, claim: &Decoded) -> Option<Repair> {
    if claim.resource() != CLAIMS || claim.stored.is_terminating() {
        return None;
    }
    let reader = scene.reader;
    let key = claim.key();
    let creation = reader.creation(claim, scene.at)?;
    Managed::of_write(reader, &creation)?;

    let deletion = reader.deletion(key, creation.event.first - 1)?;
    let earlier = scene.earlier(deletion.event.first - 1).get(key)?;
    let volume = scene.get(&Key::new(VOLUMES, "", text(&earlier["spec"]["volumeName"])))?;
    if volume["spec"]["claimRef"]["uid"] != earlier["metadata"]["uid"] {
        return None;
    }

    let request = request(scene, &deletion);
    let revision = match Managed::of_request(reader, &deletion, &request) {
        Some(managed) => remedy::revision_for_data(scene, &managed)?,
        None => request.last,
    };
    let reason = format!(
        "it replaces a claim that was deleted, whose volume {} still exists",
        volume.key().name
    );
    let command = remedy::undo_command(revision) + " --dry-run";
    Some(repair(RepairKind::DryRun, reason, [command]))
}

/// The deletion's own event, or the user's request that led to it.
fn request(scene: Scene, deletion: &Version) -> Arc<Envelope> {
    let reader = scene.reader;
    let found = reader.retained(&deletion.record.key, reader.records.requested_by(deletion));
    found.flatten().map_or(deletion.event.clone(), Arc::new)
}
