//! An ApplicationSet of Argo CD, which owns the Applications that its generators give.

use serde_json::Value;
use types::json::{entries, items, text};

use super::{conditions, entry};
use crate::adapter::{Deviation, Listed, Pause};
use crate::manager::Manager;

pub(super) fn listed(set: &Manager) -> Vec<Listed> {
    // The controller copies the group and the kind from a list, whose items may lack them.
    let application = |resource: &Value| Listed {
        group: "argoproj.io".to_owned(),
        kind: "Application".to_owned(),
        ..entry(resource)
    };
    items(&set.status()["resources"])
        .iter()
        .map(application)
        .collect()
}

pub(super) fn pause(set: &Manager) -> Option<Pause> {
    let has_failed = |it: &Value| it["type"] == "ErrorOccurred" && it["status"] == "True";
    conditions(set)
        .iter()
        .any(has_failed)
        .then_some(Pause::LastAttemptFailed)
}

pub(super) fn corrects(set: &Manager, deviation: Deviation) -> bool {
    let policy = text(&set.spec()["syncPolicy"]["applicationsSync"]);
    match deviation {
        Deviation::Missing => true,
        Deviation::Changed => !["create-only", "create-delete"].contains(&policy),
        Deviation::Extra => !["create-only", "create-update"].contains(&policy),
    }
}

/// Whether its Applications follow from its spec alone, because all its generators are lists.
pub(super) fn is_self_contained(set: &Manager) -> bool {
    are_lists(&set.spec()["generators"])
}

fn are_lists(generators: &Value) -> bool {
    let mut fields = items(generators).iter().flat_map(entries);
    fields.all(|(name, generator)| match name.as_str() {
        "list" | "selector" => true,
        "matrix" | "merge" => are_lists(&generator["generators"]),
        _ => false,
    })
}
