//! Decides which garbage is worth a compaction, and cuts the work into pieces that fit on the disk. It does no I/O.

use std::collections::BTreeSet;

use super::files::{Blob, Files, Records, Table};
use crate::sizes::Sizes;

/// The most bytes written for each byte freed: just after a cycle, ordinarily, and below the reserve.
const AMPLIFICATION_RESTING: u64 = 1;
const AMPLIFICATION: u64 = 8;
const AMPLIFICATION_URGENT: u64 = 256;
/// The least garbage worth a compaction is the write buffer divided by this: ordinarily, and below the reserve.
const GARBAGE_MIN_DIVISOR: u64 = 32;
const GARBAGE_MIN_DIVISOR_URGENT: u64 = 256;
/// In a smaller column family, it is the family's size divided by this.
const GARBAGE_MIN_FAMILY_DIVISOR: u64 = 4;
/// RocksDB counts deletions, but no overwrites. One in this many other records is assumed to replace a value.
const OVERWRITE_DIVISOR: u64 = 32;
/// One in this many bytes of new blobs is assumed to be overwritten, because history is packed soon after it is written.
const NEW_BLOB_DIVISOR: u64 = 8;
/// The free space that Raft needs for a snapshot. Without a new one, the last snapshot keeps all replaced files.
const SNAPSHOT_WRITE_BUFFERS: u64 = 2;
/// With room for fewer compactions than this, a piece runs alone.
const CONCURRENT_ROOM_COMPACTIONS: u64 = 4;

/// The disk space that reclaiming may use.
#[derive(Debug, Clone, Copy)]
pub(super) struct Budget {
    pub free: u64,
    pub reserve: u64,
    pub sizes: Sizes,
}

/// How much work garbage is worth.
#[derive(Debug, Clone, Copy)]
pub(super) struct Effort {
    pub amplification: u64,
    pub garbage_min: u64,
}

/// A range of keys for one manual compaction, with both ends included.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Piece {
    pub first: Vec<u8>,
    pub last: Vec<u8>,
    /// The size of the tables that overlap it.
    pub bytes: u64,
}

impl Budget {
    /// For a column family of `bytes`. One that is larger than the free space above the reserve gets no rest.
    pub fn effort(self, bytes: u64, is_resting: bool) -> Effort {
        let (amplification, divisor) = if self.free < self.reserve.max(self.sizes.compaction) {
            (AMPLIFICATION_URGENT, GARBAGE_MIN_DIVISOR_URGENT)
        } else if is_resting && self.free - self.reserve > bytes {
            (AMPLIFICATION_RESTING, GARBAGE_MIN_DIVISOR)
        } else {
            (AMPLIFICATION, GARBAGE_MIN_DIVISOR)
        };
        let garbage_min = self.sizes.write_buffer / divisor;
        Effort {
            amplification,
            garbage_min: garbage_min.min(bytes / GARBAGE_MIN_FAMILY_DIVISOR + 1),
        }
    }

    /// The bytes that may be written before any are freed. It leaves the reserve alone if it can, so that users' writes go on, and always
    /// leaves space for flushes and the Raft log.
    fn room(self) -> u64 {
        let wanted = match self.free.checked_sub(self.reserve) {
            Some(spare) => spare.max(self.sizes.compaction),
            None => (self.free / 2).max(2 * self.sizes.compaction),
        };
        let for_snapshot = SNAPSHOT_WRITE_BUFFERS * self.sizes.write_buffer;
        let left = (self.free / 4).max(for_snapshot);
        wanted.min(self.free.saturating_sub(left))
    }

    /// The most live blobs to rewrite in one cycle. Their old files go only at its end, so the tables need the rest of the room.
    pub fn blob_bytes(self) -> u64 {
        self.room() / 2
    }

    /// Whether automatic compactions must wait for a piece. A running compaction keeps every file that was live at its start, so beside a slow
    /// one, a piece frees nothing of what it replaces.
    pub fn is_exclusive(self) -> bool {
        self.room() < CONCURRENT_ROOM_COMPACTIONS * self.sizes.compaction
    }

    pub fn fits(self, piece: &Piece) -> bool {
        piece.bytes.min(self.sizes.compaction) <= self.room()
    }
}

impl Effort {
    fn pays(self, garbage: u64, written: u64) -> bool {
        garbage >= self.garbage_min && garbage.saturating_mul(self.amplification) >= written
    }
}

/// Estimates the size of the values that these records hide.
fn hidden_bytes(files: &Files, records: impl IntoIterator<Item = Records>) -> u64 {
    let (mut all, mut deletions) = (0, 0);
    for records in records {
        all += records.all;
        deletions += records.deletions;
    }
    let overwrites = all.saturating_sub(deletions) / OVERWRITE_DIVISOR;
    (deletions + overwrites).saturating_mul(files.bytes_per_value())
}

/// Whether the memtable hides enough garbage to flush it. With few writes, it would stay in memory for a long time.
pub(super) fn should_flush(files: &Files, effort: Effort, budget: Budget) -> bool {
    hidden_bytes(files, [files.memtable]) >= effort.garbage_min
        && budget.sizes.write_buffer <= budget.room()
}

/// The pieces that take the upper levels' records to the values that they replace. Empty if that is not worth it.
pub(super) fn compact_down(files: &Files, effort: Effort, budget: Budget) -> Vec<Piece> {
    let upper = Vec::from_iter(files.tables.iter().filter(|table| !table.is_bottom));
    let oldest = upper.iter().map(|table| table.number).min();
    let new_blobs = oldest.map_or(0, |oldest| files.blob_bytes_from(oldest));
    let records = upper.iter().map(|table| table.records);
    let garbage = hidden_bytes(files, records) + new_blobs / NEW_BLOB_DIVISOR;
    if garbage < effort.garbage_min {
        return Vec::new();
    }
    let pieces = pieces(files, &upper, budget);
    if effort.pays(garbage, table_bytes(files, &pieces)) {
        pieces
    } else {
        Vec::new()
    }
}

/// The number of the newest blob file to rewrite, and the pieces that refer to it or to older ones. `None` if that is not worth it.
///
/// RocksDB can rewrite only the oldest files. If those worth rewriting do not fit, this takes as many as do, even without garbage: their
/// values move to new files, and a later cycle reaches the garbage behind them.
pub(super) fn rewrite_blobs(
    files: &Files,
    effort: Effort,
    budget: Budget,
) -> Option<(u64, Vec<Piece>)> {
    let blobs = &files.blobs;
    // The garbage and the live bytes of each prefix.
    let sums = blobs.iter().scan((0, 0), |(garbage, live), blob| {
        *garbage += blob.garbage;
        *live += blob.live;
        Some((*garbage, *live))
    });
    let sums: Vec<(u64, u64)> = sums.collect();
    let profit = |at: &usize| {
        let (garbage, live) = sums[*at];
        i128::from(garbage) * i128::from(effort.amplification) - i128::from(live)
    };
    let best = (0..sums.len()).max_by_key(profit)?;
    let pieces_up_to = |last: usize| {
        let linked = BTreeSet::from_iter(blobs[..=last].iter().flat_map(|blob| &blob.tables));
        let tables = files.tables.iter();
        let tables = Vec::from_iter(tables.filter(|table| linked.contains(&table.number)));
        pieces(files, &tables, budget)
    };
    let (garbage, live) = sums[best];
    if !effort.pays(garbage, live + table_bytes(files, &pieces_up_to(best))) {
        return None;
    }
    let fitting = sums[..=best].partition_point(|(_, live)| *live <= budget.blob_bytes());
    let last = fitting.checked_sub(1)?;
    Some((blobs[last].number, pieces_up_to(last)))
}

/// RocksDB's `blob_garbage_collection_age_cutoff` for the files up to number `newest`.
pub(super) fn age_cutoff(blobs: &[Blob], newest: u64) -> f64 {
    match blobs.partition_point(|blob| blob.number <= newest) {
        0 => 0.0,
        // Adds half a file, because RocksDB rounds the file count down.
        count => ((count as f64 + 0.5) / blobs.len() as f64).min(1.0),
    }
}

/// Cuts the keys at the ends of bottom tables, and keeps of each part what `targets` overlap.
fn pieces(files: &Files, targets: &[&Table], budget: Budget) -> Vec<Piece> {
    let mut bottom = Vec::from_iter(files.tables.iter().filter(|table| table.is_bottom));
    bottom.sort_by(|one, other| one.first.cmp(&other.first));
    let piece_bytes = budget.sizes.compaction.min(budget.room()) / 2;
    let (mut ends, mut bytes) = (Vec::new(), 0);
    for table in bottom {
        bytes += table.bytes;
        if bytes >= piece_bytes {
            ends.push(&table.last);
            bytes = 0;
        }
    }
    ends.extend(files.tables.iter().map(|table| &table.last).max());
    let (mut pieces, mut from) = (Vec::new(), Vec::new());
    for to in ends {
        let inside = targets.iter().filter(|table| overlaps(table, &from, to));
        let first = inside.clone().map(|table| &table.first).min();
        let last = inside.map(|table| &table.last).max();
        if let (Some(first), Some(last)) = (first, last)
            && from <= *to
        {
            let (first, last) = (first.max(&from).clone(), last.min(to).clone());
            let tables = files.tables.iter();
            let tables = tables.filter(|table| overlaps(table, &first, &last));
            let bytes = tables.map(|table| table.bytes).sum();
            pieces.push(Piece { first, last, bytes });
        }
        from = [to.as_slice(), &[0]].concat();
    }
    pieces
}

/// The size of the tables that the pieces overlap.
fn table_bytes(files: &Files, pieces: &[Piece]) -> u64 {
    let is_touched = |table: &&Table| {
        let touches = |piece: &Piece| overlaps(table, &piece.first, &piece.last);
        pieces.iter().any(touches)
    };
    let tables = files.tables.iter().filter(is_touched);
    tables.map(|table| table.bytes).sum()
}

fn overlaps(table: &Table, first: &[u8], last: &[u8]) -> bool {
    table.first.as_slice() <= last && first <= table.last.as_slice()
}
