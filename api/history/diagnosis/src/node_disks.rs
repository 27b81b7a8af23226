//! The faults that come from a node's disk: a built-in volume whose node is gone, and a full disk that keeps a pod from its node.
//!
//! A claim's fault is not among `health::defects`, because a plan or an undo that brings the claim back does not cause it.

use protocol::{Health, Repair, RepairKind};

use crate::graph::{Relation, volumes};
use crate::health::{Defect, Fault, Source};
use crate::object::Decoded;
use crate::onset::Onset;
use crate::repairs::repair;
use crate::resources::{CLAIMS, NODES};
use crate::scene::Scene;
use crate::stage::Stage;
use crate::status;
use crate::walk::Hop;

const PAGE: &str = "docs/operate/volume-data.md";

/// A bound claim reports nothing about its node. Its fault begins with the node's.
pub fn claim_fault(scene: Scene, object: &Decoded) -> Option<(Fault, Onset)> {
    if object.resource() != CLAIMS {
        return None;
    }
    let node = volumes::unavailable_node(scene, object)?;

    let which = if scene.lacks(&node) {
        "does not exist"
    } else {
        "is not ready"
    };
    let text = format!("it has its data on the node {}, which {which}", node.name);
    let onset = Hop::of(scene, &node).onset;
    let defect = Defect {
        target: Some(node),
        ..Defect::new(Stage::Status, text.clone())
    };
    Some((
        Fault::new((Health::Down, text), Source::Defect(defect)),
        onset,
    ))
}

/// The advice for a path through a claim whose node no longer exists.
pub fn missing_data(scene: Scene, path: &[Hop]) -> Option<Repair> {
    let mut claims = path.iter().filter(|it| it.key.resource == CLAIMS);
    claims.find_map(|hop| {
        let node = volumes::unavailable_node(scene, hop.object.as_ref()?)?;
        let reason = format!(
            "the data of {}, which was only on the node {}; bring that machine back with its disk, or restore a copy as {PAGE} describes",
            hop.key, node.name
        );
        scene
            .lacks(&node)
            .then(|| repair(RepairKind::Supply, reason, []))
    })
}

/// Whether `next` is a node under disk pressure on which a pending pod of `from` could run. Its report names what fills the disk.
pub fn keeps_pod_off(from: &Hop, next: &Hop) -> bool {
    let is_pending = from
        .fault
        .as_ref()
        .is_some_and(|it| it.stage == Stage::Scheduling);
    let is_full = |node: &Decoded| status::holds(&node["status"], "DiskPressure").is_some();

    is_pending
        && next.key.resource == NODES
        && next.relation == Some(Relation::CouldRunOn)
        && next.object.as_ref().is_some_and(is_full)
}
