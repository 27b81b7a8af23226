//! The log's [`Lineage`]. The part of the purged entries is stored with the purge point, and the rest is read from the entries.

use std::io;

use seams::{Batch, Disk};

use super::stored::{LINEAGE_KEY, io_error};
use super::{Log, LogStore, decode_metadata};
use crate::ancestry::Lineage;
use crate::codec;
use crate::types::Position;

/// The most purged terms that are remembered, unless [`LogStore::set_terms_kept`] says otherwise. That is an election every
/// twenty minutes for ten years. A summary for a new server has up to three lineages, and must fit into [`seams::MESSAGE_BYTES_MAX`].
pub(crate) const TERMS_KEPT: usize = 300_000;

/// The lineage up to the purge point.
pub(super) fn load(disk: &dyn Disk, purged: Option<Position>) -> io::Result<Lineage> {
    let stored = disk.get(LINEAGE_KEY).map_err(io_error)?;
    let stored = stored.map(|bytes| decode_metadata::<Lineage>(LINEAGE_KEY, &bytes));
    let stored = stored.transpose()?.filter(|it| it.last() == purged);
    Ok(stored.unwrap_or_else(|| Lineage::ending_at(purged)))
}

impl Log {
    pub(super) fn last_committed(&self) -> Option<Position> {
        self.committed.max(self.purged).map(Position::from)
    }

    pub(super) fn committed_lineage(&self) -> Lineage {
        self.lineage_up_to(self.last_committed())
    }

    /// `last` is in the log, or ends a snapshot, whose lineage has come with the evidence.
    pub(super) fn lineage_up_to(&self, last: Option<Position>) -> Lineage {
        let of_snapshot = |last| {
            let mut lineage = self.acknowledged.evidence.ahead.as_ref()?.up_to(last)?;
            lineage.extend_back(&self.lineage);
            Some(lineage)
        };
        let known = last.and_then(|last| self.lineage.up_to(last).or_else(|| of_snapshot(last)));
        known.unwrap_or_else(|| Lineage::ending_at(last))
    }

    /// Follows a purge, and adds the lineage of the purged entries to its batch.
    pub(super) fn purge_lineage(&mut self, batch: &mut Batch) {
        let Some(purged) = self.purged.map(Position::from) else {
            return;
        };
        if self.last == self.purged {
            self.lineage = self.lineage_up_to(Some(purged));
        }
        let count = self.terms_kept.unwrap_or(TERMS_KEPT);
        self.lineage = self.lineage.since(purged.term, count);
        let stored = self.lineage_up_to(Some(purged));
        // A term with an id exists only at a level that has this key.
        if stored.has_ids() {
            batch.put(LINEAGE_KEY, codec::encode(&stored));
        }
    }
}

impl LogStore {
    pub(crate) fn set_terms_kept(&self, count: usize) {
        self.shared.inner.lock().terms_kept = Some(count);
    }

    /// The last entry, or the purge point if the log is empty.
    pub(crate) fn last(&self) -> Option<Position> {
        self.shared.inner.lock().last.map(Position::from)
    }

    /// The last entry that this server knows to be committed.
    pub(crate) fn committed(&self) -> Option<Position> {
        self.shared.inner.lock().last_committed()
    }

    /// After a crash, the state machine may be ahead of the stored commit index.
    pub(crate) fn raise_committed(&self, applied: Option<Position>) {
        let mut log = self.shared.inner.lock();
        log.committed = log.committed.max(applied.map(Into::into));
    }

    /// Reads the lineage of all entries, committed or not.
    pub(crate) fn with_lineage<T>(&self, read: impl FnOnce(&Lineage) -> T) -> T {
        read(&self.shared.inner.lock().lineage)
    }

    pub(crate) fn committed_lineage(&self) -> Lineage {
        self.shared.inner.lock().committed_lineage()
    }

    /// Whether the log certainly does not have this entry.
    pub(crate) fn lacks(&self, entry: Position) -> bool {
        self.with_lineage(|lineage| lineage.contains(entry)) == Some(false)
    }
}
