//! The search index: a tree over ranges of revisions, whose nodes count the changes by writer, namespace, resource and verb.
//!
//! A search skips each node in which nothing matches, and adds up the counts of changes that it only counts. So its cost follows its
//! matches, and not the length of history. A leaf also lists the revision of each change. Nodes are built in the background from the
//! events, so the newest revisions have none; a search reads the events wherever a leaf is absent.

mod build;
mod group;

pub(crate) use build::step;
pub use group::{Group, Origin, Verb};

use crate::StoreError;
use crate::history::database::History;
use crate::history::record::{Damage, seal, unseal};
use crate::history::{delta, layout};
use bytes::Bytes;
use eventstore::{decode, encode};
use seams::{Batch, Order};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// A leaf covers 4,096 revisions, and every other node 64 nodes of the level below.
const LEAF_BITS: u8 = 12;
const FANOUT_BITS: u8 = 6;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexNode {
    pub revisions: RangeInclusive<u64>,
    pub entries: Vec<IndexEntry>,
}

/// The changes of one group within a node. Frozen: format 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexEntry {
    pub group: Group,
    pub count: u64,
    /// In a leaf, each change's distance from the one before, or from the leaf's first revision.
    distances: Vec<u16>,
}

impl IndexNode {
    /// Level 0 has the leaves.
    pub const LEVELS: u8 = 3;

    /// The revisions that the node with this revision covers.
    pub fn range(level: u8, revision: u64) -> RangeInclusive<u64> {
        let first = revision >> bits(level) << bits(level);
        first..=first + ((1 << bits(level)) - 1)
    }

    /// The revisions of an entry's changes, in order; none unless this is a leaf.
    pub fn revisions_of<'a>(&self, entry: &'a IndexEntry) -> impl Iterator<Item = u64> + use<'a> {
        let distances = entry.distances.iter();
        distances.scan(*self.revisions.start(), |revision, distance| {
            *revision += u64::from(*distance);
            Some(*revision)
        })
    }
}

fn bits(level: u8) -> u8 {
    LEAF_BITS + FANOUT_BITS * level
}

fn key(level: u8, revision: u64) -> Vec<u8> {
    layout::index_node(level, revision >> bits(level))
}

pub(crate) fn node(
    history: &History,
    level: u8,
    revision: u64,
) -> Result<Option<IndexNode>, StoreError> {
    let key = key(level, revision);
    let Some(value) = history.disk.get(&key)? else {
        return Ok(None);
    };
    let revisions = IndexNode::range(level, revision);
    let entries = read_entries(history, &key, &value)?;
    Ok(entries.map(|entries| IndexNode { revisions, entries }))
}

/// `None`: the node would have been too large, so its children must be read.
fn read_entries(
    history: &History,
    key: &[u8],
    value: &Bytes,
) -> Result<Option<Vec<IndexEntry>>, StoreError> {
    let read =
        || -> Result<_, Damage> { Ok(decode(&delta::decompress(&unseal(key, value)?, &[])?)?) };
    read().map_err(|damage| history.corrupt("node of the search index", damage))
}

fn put(batch: &mut Batch, level: u8, revision: u64, entries: Option<Vec<IndexEntry>>) {
    let key = key(level, revision);
    let compress = |entries: Option<Vec<IndexEntry>>| delta::compress(&encode(&entries), &[]);
    if let Some(compressed) = compress(entries).or_else(|| compress(None)) {
        let value = seal(&key, compressed.len(), |out| {
            out.extend_from_slice(&compressed)
        });
        batch.put(key, value);
    }
}

/// Removes the nodes that end before the horizon.
pub(crate) fn prune(history: &History, horizon: u64, batch: &mut Batch) -> Result<(), StoreError> {
    for level in 0..IndexNode::LEVELS {
        let range = layout::index_nodes(level, 0, horizon >> bits(level));
        let found = history.disk.scan(&range, Order::Ascending, 1)?;
        if let (false, Some(to)) = (found.is_empty(), range.to) {
            batch.delete_range(range.from, to);
        }
    }
    Ok(())
}
