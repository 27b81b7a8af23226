//! Builds the search index, one node at a step.
//!
//! A leaf is built as soon as its revisions exist, and again once its renewals have expired. Only then is it settled, and counted in its
//! parent.

use super::{Group, IndexEntry, IndexNode, bits, put, read_entries};
use crate::StoreError;
use crate::history::database::History;
use crate::history::published::Published;
use crate::history::record::{seal_coded, unseal_coded};
use crate::history::{layout, renewals};
use seams::{Batch, Order};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// A node with more groups is left without entries.
const MAX_GROUPS: usize = 20_000;

/// For each stage, the first revision that it has not reached. Frozen: format 1.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Progress {
    leaves: u64,
    /// By level; at level 0, of the settled leaves.
    settled: [u64; IndexNode::LEVELS as usize],
}

/// Plans one step, and returns whether there was anything to do. The caller writes the batch.
pub(crate) fn step(published: &Published, batch: &mut Batch) -> Result<bool, StoreError> {
    let history = &published.history;
    let mut progress = match history.disk.get(layout::INDEXED)? {
        Some(value) => unseal_coded(layout::INDEXED, &value)
            .map_err(|damage| history.corrupt("indexing progress", damage))?,
        None => Progress::default(),
    };
    let mut worked =
        add_leaf(published, &mut progress, batch)? || settle_leaf(published, &mut progress, batch)?;
    for level in 1..IndexNode::LEVELS {
        worked = worked || add_parent(history, level, &mut progress, batch)?;
    }
    if worked {
        batch.put(layout::INDEXED, seal_coded(layout::INDEXED, &progress));
    }
    Ok(worked)
}

fn add_leaf(
    published: &Published,
    progress: &mut Progress,
    batch: &mut Batch,
) -> Result<bool, StoreError> {
    let (history, view) = (&published.history, &published.view);
    let leaf = IndexNode::range(0, progress.leaves.max(view.retention.horizon()));
    let end = leaf.end() + 1;
    if end > view.revision {
        return Ok(false);
    }
    put(
        batch,
        0,
        *leaf.start(),
        Some(entries_of_leaf(published, &leaf)?),
    );
    // A restore may skip billions of revisions.
    progress.leaves = match history.event_containing(end, view.revision)? {
        Some(next) if next.envelope.happened.changes().is_empty() => next.revision(),
        Some(_) | None => end,
    };
    Ok(true)
}

fn settle_leaf(
    published: &Published,
    progress: &mut Progress,
    batch: &mut Batch,
) -> Result<bool, StoreError> {
    let (history, view) = (&published.history, &published.view);
    let Some(first) = first_node(history, 0, progress.settled[0], progress.leaves)? else {
        return Ok(false);
    };
    let leaf = IndexNode::range(0, first);
    // A renewal expires when expiry reaches the next one, which is mostly within another leaf's length.
    let needed = leaf.end() + (1 << bits(0));
    if view.expires_renewals() && renewals::expired_up_to(history)? < needed {
        return Ok(false);
    }
    if first < view.retention.renewals_horizon() {
        put(batch, 0, first, Some(entries_of_leaf(published, &leaf)?));
    }
    progress.settled[0] = leaf.end() + 1;
    Ok(true)
}

fn add_parent(
    history: &History,
    level: u8,
    progress: &mut Progress,
    batch: &mut Batch,
) -> Result<bool, StoreError> {
    let (child, index) = (level - 1, usize::from(level));
    let end = *IndexNode::range(level, progress.settled[index - 1]).start();
    let Some(first) = first_node(history, child, progress.settled[index], end)? else {
        return Ok(false);
    };
    let node = IndexNode::range(level, first);
    put(batch, level, first, sum(history, child, &node)?);
    progress.settled[index] = node.end() + 1;
    Ok(true)
}

/// The first revision of the first node of a level that lies within `from..end`.
fn first_node(
    history: &History,
    level: u8,
    from: u64,
    end: u64,
) -> Result<Option<u64>, StoreError> {
    let (from, end) = (from >> bits(level), end >> bits(level));
    if from >= end {
        return Ok(None);
    }
    let nodes = layout::index_nodes(level, from, end);
    let first = history.disk.scan(&nodes, Order::Ascending, 1)?.pop();
    Ok(first.and_then(|(key, _)| Some(layout::last_number(&key)? << bits(level))))
}

fn entries_of_leaf(
    published: &Published,
    leaf: &RangeInclusive<u64>,
) -> Result<Vec<IndexEntry>, StoreError> {
    let (history, view) = (&published.history, &published.view);
    let from = view.retention.horizon().max(*leaf.start());
    let mut groups: BTreeMap<Group, Vec<u64>> = BTreeMap::new();
    for pair in history.pairs(&*history.disk, &layout::events(from, view.revision))? {
        let (disk_key, value) = pair?;
        let event = history.read_event(&disk_key, &value)?.envelope;
        if event.first > *leaf.end() {
            break;
        }
        for (revision, group) in Group::of_changes(&event) {
            if leaf.contains(&revision) {
                groups.entry(group).or_default().push(revision);
            }
        }
    }
    let entries = groups.into_iter().map(|(group, revisions)| {
        let previous = [leaf.start()].into_iter().chain(&revisions);
        let distances = revisions.iter().zip(previous);
        IndexEntry {
            group,
            count: revisions.len() as u64,
            distances: distances
                .map(|(at, previous)| (at - previous) as u16)
                .collect(),
        }
    });
    Ok(entries.collect())
}

/// The counts of the nodes of a level within `revisions`, added up.
fn sum(
    history: &History,
    level: u8,
    revisions: &RangeInclusive<u64>,
) -> Result<Option<Vec<IndexEntry>>, StoreError> {
    let (from, end) = (
        revisions.start() >> bits(level),
        (revisions.end() + 1) >> bits(level),
    );
    let mut counts: BTreeMap<Group, u64> = BTreeMap::new();
    for pair in history.pairs(&*history.disk, &layout::index_nodes(level, from, end))? {
        let (key, value) = pair?;
        let Some(entries) = read_entries(history, &key, &value)? else {
            return Ok(None);
        };
        for entry in entries {
            *counts.entry(entry.group).or_default() += entry.count;
        }
        if counts.len() > MAX_GROUPS {
            return Ok(None);
        }
    }
    let entries = counts.into_iter().map(|(group, count)| IndexEntry {
        group,
        count,
        distances: Vec::new(),
    });
    Ok(Some(entries.collect()))
}
