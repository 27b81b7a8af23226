//! The advice for an object that a manager has deleted, and for a claim that was created again without its data.

use std::sync::Arc;

use eventstore::{Envelope, Key};
use past::{Read, Version};
use protocol::{GitRepair, Repair, RepairKind};

use super::Managed;
use super::remedy::{self, Undo};
use crate::candidates::Candidate;
use crate::repairs::{in_namespace, repair};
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

/// The dry run that leads back to the volume of a deleted claim. Its manager wants the claim again, so nothing is to be done in git.
pub(crate) fn return_of_claim(
    scene: Scene,
    deletion: &Candidate,
    managed: Option<&Managed>,
) -> Option<Repair> {
    let revision = match managed {
        Some(managed) => remedy::revision_for_data(scene, managed)?,
        None => deletion.event.last,
    };

    let undo = remedy::undo_command(revision);
    let dry_run = in_namespace(scene, undo, &deletion.key().namespace) + " --dry-run";
    Some(repair(RepairKind::DryRun, String::new(), [dry_run]))
}

/// The deletion's own event, or the user's request that led to it.
fn request(scene: Scene, deletion: &Version) -> Arc<Envelope> {
    let reader = scene.reader;
    let found = reader.retained(&deletion.record.key, reader.records.requested_by(deletion));
    found.flatten().map_or(deletion.event.clone(), Arc::new)
}
