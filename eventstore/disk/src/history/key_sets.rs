//! Which keys of a resource existed at a revision, at a cost proportional to their number.
//!
//! A key set lists all keys at the end of one event. Creations and deletions ("key changes") are separate records, so the keys at
//! revision R are the newest set at or before R plus the key changes up to R. A new set is written when the key changes outnumber
//! the keys, which bounds the cost of a read and adds a constant amortized cost to each key change.

use crate::StoreError;
use crate::history::database::History;
use crate::history::layout::{self, Name};
use crate::history::record::{ResourceStats, seal_coded, unseal_coded};
use eventstore::View;
use seams::{Batch, Order, Range};
use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};

/// The number of names in one record of a key set.
const CHUNK_NAMES: usize = 1_000;

pub(crate) fn due(stats: &ResourceStats, existing: usize, key_set_threshold: u64) -> bool {
    stats.key_changes > key_set_threshold.max(existing as u64)
}

/// Writes the key set of a resource at the view's revision.
pub(crate) fn write(batch: &mut Batch, view: &View, resource: &str) {
    let names: Vec<Name> = view
        .list(resource, None)
        .map(|object| (object.key.namespace.clone(), object.key.name.clone()))
        .collect();
    let mut put = |first: Option<&Name>, chunk: &[Name]| {
        let key = layout::key_set(resource, view.revision, first);
        let value = seal_coded(&key, &chunk);
        batch.put(key, value);
    };
    if names.is_empty() {
        put(None, &[]);
    }
    for (number, chunk) in names.chunks(CHUNK_NAMES).enumerate() {
        put(chunk.first().filter(|_| number > 0), chunk);
    }
}

/// The first `limit` names in `range` that existed at a revision, in order.
pub(crate) fn names_at(
    history: &History,
    resource: &str,
    revision: u64,
    range: &impl RangeBounds<Name>,
    limit: usize,
) -> Result<Vec<Name>, StoreError> {
    let set = history.disk.scan(
        &layout::key_sets_to(resource, revision),
        Order::Descending,
        1,
    )?;
    let set = set
        .first()
        .and_then(|(key, _)| layout::key_set_revision(resource, key));
    let mut key_changes = BTreeMap::new();
    for (name, exists) in history.key_changes(resource, set.unwrap_or(0), revision)? {
        if range.contains(&name) {
            key_changes.insert(name, exists);
        }
    }
    let mut existing = Vec::new();
    let mut key_changes = key_changes.into_iter().peekable();
    if let Some(set) = set {
        // One iterator reads all chunks, so concurrent writes cannot change them midway.
        for pair in history.pairs(&*history.disk, &chunks_from(history, resource, set, range)?)? {
            let (key, value) = pair?;
            let names: Vec<Name> = unseal_coded(&key, &value).map_err(|damage| {
                history.corrupt(
                    format_args!("key index of {resource} at revision {set}"),
                    damage,
                )
            })?;
            for name in names {
                while let Some((changed, exists)) =
                    key_changes.next_if(|(changed, _)| *changed < name)
                {
                    existing.extend(exists.then_some(changed));
                }
                let exists = key_changes
                    .next_if(|(changed, _)| *changed == name)
                    .is_none_or(|(_, exists)| exists);
                if existing.len() >= limit || is_past_end(range, &name) {
                    existing.truncate(limit);
                    return Ok(existing);
                }
                if exists && range.contains(&name) {
                    existing.push(name);
                }
            }
        }
    }
    existing.extend(
        key_changes
            .filter(|(_, exists)| *exists)
            .map(|(changed, _)| changed),
    );
    existing.truncate(limit);
    Ok(existing)
}

/// The database range of a key set's chunks, starting with the chunk that contains the start of `range`.
fn chunks_from(
    history: &History,
    resource: &str,
    set: u64,
    range: &impl RangeBounds<Name>,
) -> Result<Range, StoreError> {
    let mut chunks = layout::key_set_chunks(resource, set);
    if let Bound::Included(first) | Bound::Excluded(first) = range.start_bound() {
        let mut up_to = layout::key_set(resource, set, Some(first));
        // The end bound is exclusive, but a chunk that starts with exactly this name must be included.
        up_to.push(0);
        let before = Range {
            from: chunks.from.clone(),
            to: Some(up_to),
        };
        if let Some((key, _)) = history.disk.scan(&before, Order::Descending, 1)?.pop() {
            chunks.from = key.to_vec();
        }
    }
    Ok(chunks)
}

/// Whether a name sorts after the end of a range.
pub(crate) fn is_past_end(range: &impl RangeBounds<Name>, name: &Name) -> bool {
    match range.end_bound() {
        Bound::Included(end) => name > end,
        Bound::Excluded(end) => name >= end,
        Bound::Unbounded => false,
    }
}
