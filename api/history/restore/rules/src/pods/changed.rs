//! The objects whose changes are taken back, and that a pod can carry.

use std::collections::BTreeSet;

use eventstore::Key;
use past::{Moment, Read, stale};

use crate::inputs::Inputs;
use crate::select::undo::Undo;

pub(super) fn objects(inputs: &Inputs, undo: Option<&Undo>) -> Read<BTreeSet<Key>> {
    let mut keys = BTreeSet::from_iter(inputs.restored.keys().cloned());
    match undo {
        Some(undo) => keys.extend(undo.keys().cloned()),
        None => keys.extend(written_since_moment(inputs)?),
    }

    keys.retain(|key| {
        stale::RESOURCES.contains(&&*key.resource)
            && !inputs.scope.excludes(key)
            && inputs.caller.sees(key)
    });
    Ok(keys)
}

/// An earlier run may have brought them back, and left their pods.
fn written_since_moment(inputs: &Inputs) -> Read<Vec<Key>> {
    let now = Moment::now(inputs.view.clone());
    let mut keys = Vec::new();
    for resource in stale::RESOURCES {
        let Some(kind) = inputs.catalog.by_resource(resource) else {
            continue;
        };
        let objects = inputs.scope.objects(&now, kind)?.into_values();
        let written = objects.filter(|it| it.revision() > inputs.since);
        keys.extend(written.map(|it| it.key.clone()));
    }
    Ok(keys)
}
