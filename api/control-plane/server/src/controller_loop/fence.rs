//! Keeps a decision from deleting anything after a restore has brought back the object whose absence it rested on.

use eventstore::{Expectation, Expected, Key, restore_fence};
use reconcilers::{Decided, World, resource};
use types::write::Operation;

/// `world` is the one that the drafts were decided over.
pub(super) fn add(drafts: &mut [Decided], world: &World) {
    let key = restore_fence();
    let is = world
        .restore_fence
        .map_or(Expected::Absent, Expected::Revision);
    let fence = Expectation { key, is };
    for decided in drafts.iter_mut().filter(|it| {
        it.reconciler == "generic-garbage-collector" || it.draft.writes.iter().any(is_destructive)
    }) {
        decided.draft.expectations.push(fence.clone());
    }
}

/// A volume that is marked as released, and a claim that gets a pod as its owner, are deleted by others.
fn is_destructive((key, operation): &(Key, Operation)) -> bool {
    matches!(operation, Operation::Delete(_))
        || matches!(
            &*key.resource,
            resource::PERSISTENT_VOLUMES | resource::PERSISTENT_VOLUME_CLAIMS
        )
}
