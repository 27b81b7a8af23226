//! The current revision of each key: the `c` records, plus the events written after them.
//!
//! Writing a `c` record with every change would add a third to all inserts, mostly for values that are soon replaced. So a key's record is
//! written once the key is cold, which means unchanged for several thousand changes. `u` holds the revision up to which that is done.
//! Startup reads the records and then the events after `u`. Applying an event twice is harmless, so `u` may lag.

use crate::StoreError;
use crate::history::database::History;
use crate::history::layout;
use crate::history::record::{seal_number, unseal_number};
use bytes::Bytes;
use eventstore::Key;
use seams::{Batch, Reader};
use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};

/// `u` is rewritten once it lags by more than the limit on pending changes divided by this. Writing it with every group would
/// cost an extra insert.
const CHECKPOINT_LAG_DIVISOR: u64 = 16;

/// Recent changes whose `c` records are not written yet.
#[derive(Debug, Default)]
pub(crate) struct PendingIndex {
    /// The most changes that stay pending.
    limit: usize,
    /// In the order of their revisions.
    changes: VecDeque<Change>,
    /// No change up to this revision is pending.
    up_to: u64,
    /// The stored value of `u`, if the record exists.
    written: Option<u64>,
}

#[derive(Debug)]
struct Change {
    revision: u64,
    key: Key,
    state: KeyState,
}

/// The state of a key after a change.
#[derive(Debug)]
enum KeyState {
    Current,
    /// The key was removed. If it was created again, that change is also pending.
    Removed,
    /// A later pending change supersedes this version.
    Replaced,
}

impl PendingIndex {
    /// Records a change. `before` is the revision of the version that it replaces.
    pub fn changed(&mut self, key: &Key, revision: u64, exists: bool, before: Option<u64>) {
        if let Some(at) = before.and_then(|before| self.find(before)) {
            self.changes[at].state = KeyState::Replaced;
        }
        self.changes.push_back(Change {
            revision,
            key: key.clone(),
            state: if exists {
                KeyState::Current
            } else {
                KeyState::Removed
            },
        });
    }

    /// The index of a pending change. Revisions are nearly consecutive, so the distances from both ends narrow the binary search.
    /// Searching the whole queue would cost about a dozen cache misses.
    fn find(&self, revision: u64) -> Option<usize> {
        let (first, last) = (
            self.changes.front()?.revision,
            self.changes.back()?.revision,
        );
        let (from_first, from_last) = (revision.checked_sub(first)?, last.checked_sub(revision)?);
        let newest = self.changes.len() - 1;
        let mut low = newest.saturating_sub(usize::try_from(from_last).ok()?);
        let mut high = newest.min(usize::try_from(from_first).ok()?);
        while low <= high {
            let middle = low.midpoint(high);
            match self.changes[middle].revision.cmp(&revision) {
                Ordering::Equal => return Some(middle),
                Ordering::Less => low = middle + 1,
                Ordering::Greater => high = middle.checked_sub(1)?,
            }
        }
        None
    }

    /// Writes the oldest changes beyond the limit, and those before the horizon, whose events are about to be pruned.
    pub fn write_due(&mut self, batch: &mut Batch, horizon: u64) {
        while let Some(change) = self.next(horizon) {
            self.put(batch, change);
        }
        let pruned_up_to = horizon.saturating_sub(1);
        self.up_to = self.up_to.max(pruned_up_to);
        let is_stale = |written| {
            written < pruned_up_to
                || self.up_to - written > self.limit as u64 / CHECKPOINT_LAG_DIVISOR
        };
        if self.written.is_none_or(is_stale) {
            self.write(batch);
        }
    }

    fn put(&mut self, batch: &mut Batch, change: Change) {
        let Change {
            revision,
            key,
            state,
        } = change;
        self.up_to = revision;
        match state {
            KeyState::Current => {
                let record = layout::current(&key);
                let value = seal_number(&record, revision);
                batch.put(record, value);
            }
            KeyState::Removed => batch.delete(layout::current(&key)),
            KeyState::Replaced => {}
        }
    }

    /// Writes all pending changes and sets `u` to `revision`, so that the next start reads no events.
    pub fn write_index(&mut self, batch: &mut Batch, revision: u64) {
        while let Some(change) = self.changes.pop_front() {
            self.put(batch, change);
        }
        self.set_checkpoint(batch, revision);
    }

    fn next(&mut self, horizon: u64) -> Option<Change> {
        let over = self.changes.len() > self.limit;
        self.changes
            .pop_front_if(|change| over || change.revision < horizon)
    }

    /// Sets `u`. The caller has written the `c` records of all objects that existed at this revision.
    pub fn set_checkpoint(&mut self, batch: &mut Batch, up_to: u64) {
        self.up_to = up_to;
        self.write(batch);
    }

    fn write(&mut self, batch: &mut Batch) {
        let value = seal_number(layout::CURRENT_UP_TO, self.up_to);
        batch.put(layout::CURRENT_UP_TO, value);
        self.written = Some(self.up_to);
    }
}

/// An empty pending set if the index on disk is complete up to `revision`, otherwise `None`.
pub(crate) fn complete_index(
    history: &History,
    revision: u64,
    max_unindexed_changes: usize,
) -> Result<Option<PendingIndex>, StoreError> {
    let written = written(history, &*history.disk)?;
    Ok((written == Some(revision)).then(|| PendingIndex {
        limit: max_unindexed_changes,
        up_to: revision,
        written,
        ..PendingIndex::default()
    }))
}

fn written(history: &History, reader: &(impl Reader + ?Sized)) -> Result<Option<u64>, StoreError> {
    let written = reader.get(layout::CURRENT_UP_TO)?;
    written
        .map(|value| unseal_number(layout::CURRENT_UP_TO, &value))
        .transpose()
        .map_err(|damage| history.corrupt("checkpoint of the current-revision index", damage))
}

/// The current-revision index as loaded from a database.
pub(crate) struct Current {
    /// The current revision of each key.
    pub revisions: BTreeMap<Key, u64>,
    pub pending_index: PendingIndex,
}

/// Loads the index from `reader`, whose last event is `revision`.
pub(crate) fn read(
    history: &History,
    reader: &(impl Reader + ?Sized),
    revision: u64,
    max_unindexed_changes: usize,
) -> Result<Current, StoreError> {
    let mut revisions = BTreeMap::new();
    for pair in history.pairs(reader, &layout::all_current())? {
        let (record, value) = pair?;
        let (key, revision) = read_record(history, &record, &value)?;
        revisions.insert(key, revision);
    }
    let written = written(history, reader)?;
    // An older database has no `u` record, because it wrote a `c` record with every change.
    let up_to = written.unwrap_or(revision);
    let mut pending_index = PendingIndex {
        limit: max_unindexed_changes,
        up_to,
        written,
        ..PendingIndex::default()
    };
    for pair in history.pairs(reader, &layout::events(up_to + 1, revision))? {
        let (disk_key, value) = pair?;
        let event = history.read_event(&disk_key, &value)?;
        for record in event.envelope.happened.changes() {
            let exists = record.hash.is_some();
            let before = revisions.get(&record.key).copied();
            pending_index.changed(&record.key, record.revision, exists, before);
            if exists {
                revisions.insert(record.key.clone(), record.revision);
            } else {
                revisions.remove(&record.key);
            }
        }
    }
    Ok(Current {
        revisions,
        pending_index,
    })
}

fn read_record(history: &History, record: &Bytes, value: &Bytes) -> Result<(Key, u64), StoreError> {
    let key = layout::current_key(record).ok_or_else(|| {
        history.corrupt(
            format_args!("current-revision index entry {}", record.escape_ascii()),
            "invalid object key",
        )
    })?;
    let revision = unseal_number(record, value)
        .map_err(|damage| history.corrupt(format_args!("current revision of {key}"), damage))?;
    Ok((key, revision))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Covers consecutive, nearly consecutive and sparse revisions.
    #[test]
    fn a_change_is_found_by_its_revision() {
        let rows: [&[u64]; 5] = [
            &[],
            &[7],
            &[3, 4, 5, 6, 7, 8],
            &[1, 2, 5, 6, 7, 11, 12, 13, 14, 20],
            &[10, 90, 91, 400, 1_000, 1_001],
        ];
        for revisions in rows {
            let mut pending_index = PendingIndex::default();
            for revision in revisions {
                let key = Key::new("configmaps", "shop", format!("a-{revision}"));
                pending_index.changed(&key, *revision, true, None);
            }
            for revision in 0..=revisions.last().unwrap_or(&0) + 2 {
                let at = revisions.iter().position(|one| *one == revision);
                assert_eq!(
                    pending_index.find(revision),
                    at,
                    "{revision} of {revisions:?}"
                );
            }
        }
    }
}
