//! Finds what users have changed in an object since a dry run. Status, the cluster's own writes and the later steps of a deletion do not count.

use eventstore::Key;
use past::desired::desired_state;
use past::{Read, Reader, Version, editors};

use crate::reason::Unconfirmed;

/// None if the object is known to have no edit after `revision`.
pub(super) fn after(reader: &Reader, key: &Key, revision: u64) -> Read<Option<Unconfirmed>> {
    let live = reader.view().get(key).map(|it| it.revision());
    if live.is_some_and(|it| it <= revision) {
        return Ok(None);
    }
    if reader.horizon(&key.resource) > revision {
        return Ok(Some(Unconfirmed::HistoryUnread));
    }

    let (edits, is_cut) = reader.noting_cuts(|| {
        let mut edits = Vec::new();
        for version in reader.changes(key, revision, u64::MAX) {
            let version = version?;
            if version.is_edit() && changes_desired_state(reader, &version)? {
                edits.push(version);
            }
        }
        Ok(edits)
    })?;

    let Some(newest) = edits.first() else {
        return Ok(is_cut.then_some(Unconfirmed::HistoryUnread));
    };
    Ok(Some(Unconfirmed::Edited {
        editors: editors(&edits),
        revision: newest.event.last,
        is_creation: newest.record.before == 0,
    }))
}

/// A kind without the subresource `status` has its status reported by ordinary updates.
fn changes_desired_state(reader: &Reader, version: &Version) -> Read<bool> {
    let change = reader.change(&version.record)?;
    Ok(match (change.before, change.after) {
        (Some(before), _) if before.is_terminating() => version.is_alive(),
        (Some(before), Some(after)) if version.is_alive() => {
            desired_state(&before.to_value()) != desired_state(&after.to_value())
        }
        _ => true,
    })
}
