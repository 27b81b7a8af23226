//! Builds a repair and its commands.

use protocol::{Repair, RepairKind};

use crate::scene::Scene;

pub fn repair(
    kind: RepairKind,
    reason: String,
    commands: impl IntoIterator<Item = String>,
) -> Repair {
    Repair {
        kind,
        reason: types::error::shortened(reason),
        commands: commands.into_iter().collect(),
        ..Repair::default()
    }
}

/// Limits an undo to the namespace, for a caller who may not undo in the whole cluster.
pub fn in_namespace(scene: Scene, command: String, namespace: &str) -> String {
    if scene.reader.records.is_administrator() || namespace.is_empty() {
        return command;
    }
    format!("{command} -n {namespace}")
}
