//! Which small event files become one, so that an archive can be read in few requests. Each event is rewritten only a few times.

use std::ops::Range;

use crate::action::Action;
use crate::inventory::{Inventory, Segment, SegmentState};
use crate::names::SegmentName;

/// The size of a full event file, before compression.
pub const SEGMENT_BYTES: usize = 8 << 20;
/// A file of this size is merged no further, whatever it unpacks to.
const FULL_BYTES: u64 = SEGMENT_BYTES as u64 / 8;
/// A merged file is at least this many times as large as its largest part.
const GROWTH_FACTOR: u64 = 8;
const MAX_MERGED_PARTS: usize = 16_384;
/// Each takes a request, and a store that refuses to delete them is found out only afterwards.
const MAX_VERIFIED_PARTS: usize = 256;

/// The next step of merging the files that begin at or before revision `through`.
pub fn next(inventory: &Inventory, through: u64) -> Option<Action> {
    deletion(inventory)
        .or_else(|| verification(inventory))
        .or_else(|| merge(inventory, through))
}

fn deletion(inventory: &Inventory) -> Option<Action> {
    let replaced = inventory
        .mergeable()
        .filter(|(_, it)| it.state == SegmentState::Replaced);
    let files = Vec::from_iter(replaced.map(|(name, _)| *name));
    (!files.is_empty()).then_some(Action::Delete { files })
}

/// Finds files within a merged one: its writer was stopped before it deleted them, or another has written them again.
fn verification(inventory: &Inventory) -> Option<Action> {
    let (newest, _) = inventory.segments.last_key_value()?;
    let is_listed = |segment: &Segment| segment.state == SegmentState::Listed;
    let mut candidates = inventory
        .mergeable()
        .filter(|(name, it)| name.merged.is_some() && is_listed(it));
    candidates.find_map(|(merged, _)| {
        let later = inventory
            .segments
            .range(SegmentName::of_first(merged.first)..);
        let within = later
            .take_while(|(name, _)| name.first <= merged.reaches())
            .filter(|(name, it)| is_listed(it) && *name != newest && may_replace(merged, name));
        let parts = Vec::from_iter(within.map(|(name, _)| *name).take(MAX_VERIFIED_PARTS));
        let merged = *merged;
        (!parts.is_empty()).then_some(Action::VerifyMerge { merged, parts })
    })
}

/// Of any two files at most one may replace the other, so that two writers never delete both.
pub fn may_replace(merged: &SegmentName, other: &SegmentName) -> bool {
    let length = |name: &SegmentName| name.reaches().saturating_sub(name.first);
    merged.first <= other.first
        && other.reaches() <= merged.reaches()
        && (length(merged), merged) > (length(other), other)
}

fn merge(inventory: &Inventory, through: u64) -> Option<Action> {
    let files = inventory
        .mergeable()
        .take_while(|(name, _)| name.first <= through)
        .filter(|(_, it)| it.state != SegmentState::Stray);
    let row = Vec::from_iter(files);
    let parts = row[due(&row)?].iter().take(MAX_MERGED_PARTS);
    let parts = parts.map(|(name, _)| **name).collect();
    Some(Action::Merge { parts })
}

/// All files between two closed ones, or enough of those at the end.
fn due(row: &[(&SegmentName, &Segment)]) -> Option<Range<usize>> {
    let mut start = 0;
    for (at, (name, segment)) in row.iter().enumerate() {
        if is_closed(name, segment) {
            if at > start + 1 {
                return Some(start..at);
            }
            start = at + 1;
        }
    }
    let mut due = None;
    let mut total = 0;
    let mut largest = 1;
    for (at, (_, segment)) in row.iter().enumerate().skip(start).rev() {
        total += segment.bytes;
        largest = largest.max(segment.bytes);
        if total >= GROWTH_FACTOR * largest {
            due = Some(at..row.len());
        }
    }
    due
}

fn is_closed(name: &SegmentName, segment: &Segment) -> bool {
    let unpacked = name.merged.map_or(0, |merged| merged.bytes);
    segment.state == SegmentState::Unmergeable
        || unpacked >= SEGMENT_BYTES as u64
        || segment.bytes >= FULL_BYTES
}
