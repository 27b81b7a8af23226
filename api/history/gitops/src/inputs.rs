//! The *inputs* of a manager are the other objects that say what it applies, such as its GitRepository. An edit of one counts as an
//! edit of the manager.

use std::sync::Arc;

use eventstore::{Key, Object, View};
use past::desired::contains;
use past::{Read, Reader, Version, retained};

use crate::flux::{self, KUSTOMIZATIONS, RELEASES};
use crate::manager::Manager;

/// The versions of one input that are searched for its edit.
const MAX_VERSIONS: usize = 200;

/// The managers that a change of this object edits: the object itself, or those in `view` whose input it is.
pub fn edited_managers(view: &View, key: &Key) -> Vec<Key> {
    if crate::tools::is_manager(&key.resource) {
        return vec![key.clone()];
    }
    if flux::input_kind(&key.resource).is_none() {
        return Vec::new();
    }

    let all = [KUSTOMIZATIONS, RELEASES].into_iter();
    let all = all.flat_map(|resource| view.list(resource, None));
    let naming = all.filter(|it| contains(it, &key.name));
    let managers = naming.filter_map(|it| Manager::new(it));
    let readers = managers.filter(|it| it.inputs().contains(key));
    readers.map(|it| it.key).collect()
}

/// Whether two versions of a manager, or of an input, differ in what makes a manager act. None stands for an absent object.
pub fn is_edited(before: Option<&Arc<Object>>, after: Option<&Arc<Object>>) -> bool {
    let effective = |object: &Arc<Object>| match Manager::new(object) {
        Some(manager) => manager.spec().clone(),
        None => flux::content(&object.to_value()),
    };
    before != after && before.map(effective) != after.map(effective)
}

/// The newest edit of any of these inputs above the revision `after` and up to `until`, unless the input is as it was before.
pub(crate) fn newest_edit(
    reader: &Reader,
    inputs: &[Key],
    after: u64,
    until: u64,
) -> Read<Option<Version>> {
    let mut edits = Vec::new();
    for key in inputs {
        edits.extend(edit(reader, key, after, until)?);
    }
    Ok(edits.into_iter().max_by_key(|it| it.record.revision))
}

fn edit(reader: &Reader, key: &Key, after: u64, until: u64) -> Read<Option<Version>> {
    let first = reader.object(key, after)?;
    let last = reader.object(key, until)?;
    if !is_edited(first.as_ref(), last.as_ref()) {
        return Ok(None);
    }

    for version in reader.changes(key, after, until).take(MAX_VERSIONS) {
        let version = version?;
        if version.is_edit()
            && !version.is_baseline()
            && let Some(change) = retained(reader.change(&version.record))?
            && is_edited(change.before.as_ref(), change.after.as_ref())
        {
            return Ok(Some(version));
        }
    }
    Ok(None)
}
