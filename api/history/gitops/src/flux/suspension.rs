//! Whether `spec.suspend` lasts. A Kustomization removes from its objects each field that only kubectl owns.

use eventstore::Key;
use serde_json::Value;
use types::json::{items, text};

use super::{KUSTOMIZATIONS, inventory, is_left_alone, named};
use crate::adapter::Lookup;

/// Kustomizations that apply each other. One that applies itself reaches this bound, and stays suspended.
const MAX_PARENTS: usize = 8;

pub(super) fn is_set(manager: &Value) -> bool {
    manager["spec"]["suspend"] == true
}

/// Whether an entry of `managedFields` is one that a Kustomization takes over.
pub(super) fn is_of_kubectl(entry: &Value) -> bool {
    text(&entry["manager"]).starts_with("kubectl") && text(&entry["subresource"]).is_empty()
}

/// The parent that will resume this suspended manager. A suspended parent counts only if it will be resumed too.
pub(super) fn resumed_by(manager: &Value, lookup: Lookup) -> Option<Key> {
    let (key, mut above) = overruling_parent(manager, lookup)?;
    for _ in 0..MAX_PARENTS {
        if !is_set(&above) {
            return Some(key);
        }
        (_, above) = overruling_parent(&above, lookup)?;
    }
    None
}

/// The Kustomization that applies this manager, if only kubectl has suspended the manager.
fn overruling_parent(manager: &Value, lookup: Lookup) -> Option<(Key, Value)> {
    let entries = items(&manager["metadata"]["managedFields"]).iter();
    let owners = entries.filter(|it| it["fieldsV1"]["f:spec"]["f:suspend"].is_object());
    let owners = Vec::from_iter(owners);
    let is_by_kubectl = !owners.is_empty() && owners.into_iter().all(is_of_kubectl);
    if !is_set(manager) || !is_by_kubectl || is_left_alone(manager) {
        return None;
    }

    let key = named(manager, KUSTOMIZATIONS)?;
    let parent = lookup(&key)?;
    let is_listed = inventory(&parent).iter().any(|it| it.is(manager));
    is_listed.then_some((key, parent))
}
