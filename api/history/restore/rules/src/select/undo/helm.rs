//! What an undo does about Helm's records. `past::operation` finds the operations themselves.

use std::collections::{BTreeMap, BTreeSet};

use eventstore::{Key, View};
use past::operation::{Helm, HelmRecord, RECORD_STORAGE};
use past::{Read, Reader, Version};
use types::error::StatusError;

use crate::caller::{Caller, SECRET_NEEDS_RIGHT};

/// The records among `selected` of the releases that have had a later operation. Their earlier versions would show two revisions as
/// deployed.
pub(super) fn superseded_records(view: &View, selected: &[Version]) -> BTreeSet<Key> {
    let mut newest = BTreeMap::new();
    for creation in selected.iter().filter(|it| it.record.before == 0) {
        if let Some(record) = HelmRecord::of(&creation.record.key) {
            let release = (record.namespace, record.release);
            let version = newest.entry(release).or_insert(record.version);
            *version = record.version.max(*version);
        }
    }

    newest.retain(|(namespace, release), version| {
        let live = RECORD_STORAGE.iter();
        let live = live.flat_map(|it| view.list(it, Some(*namespace)));
        let mut records = live.filter_map(|it| HelmRecord::of(&it.key));
        records.any(|it| it.release == *release && it.version > *version)
    });

    let keys = selected.iter().map(|it| &it.record.key);
    let is_superseded = |key: &&Key| {
        HelmRecord::of(key).is_some_and(|it| newest.contains_key(&(it.namespace, it.release)))
    };
    keys.filter(is_superseded).cloned().collect()
}

/// Whether the selected operation has one before it.
pub(super) fn has_earlier_operation(selected: &[Version]) -> bool {
    let mut records = selected
        .iter()
        .filter_map(|it| HelmRecord::of(&it.record.key));
    records.any(|it| it.version > 1)
}

/// The operation's writes up to the revision `at`. The caller needs the right to its record, because Helm would otherwise report a
/// version that is no longer deployed.
pub(super) fn writes(
    reader: &Reader,
    caller: &dyn Caller,
    operation: &Helm,
    at: u64,
) -> Read<Vec<Version>> {
    let record = &operation.start.record.key;
    if !caller.sees(record) {
        return Ok(Vec::new());
    }
    if caller.masks(record) {
        let error = StatusError::forbidden("", "secrets", &record.name, SECRET_NEEDS_RIGHT);
        return Err(error);
    }
    operation.writes(reader, at)
}
