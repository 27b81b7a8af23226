//! The evidence of what each member has synced. It is stored with the commit index, so it costs no sync of its own.

use std::collections::BTreeMap;
use std::io;

use seams::{Batch, Disk};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::stored::{ACKNOWLEDGED_KEY, AHEAD_KEY, io_error};
use super::{Log, LogStore, decode_metadata};
use crate::ancestry::{Evidence, Lineage};
use crate::codec;
use crate::types::{NodeId, Position};

/// The value of [`ACKNOWLEDGED_KEY`].
#[derive(Default, Serialize, Deserialize)]
struct Stored {
    members: BTreeMap<NodeId, Position>,
    has_stale_files: bool,
}

#[derive(Default)]
pub(super) struct Acknowledged {
    pub(super) evidence: Evidence,
    /// This server was rolled back, and the layers above have not yet dealt with their old files.
    has_stale_files: bool,
    /// False until the log's level allows it.
    is_stored: bool,
    /// The value of [`AHEAD_KEY`], which is written only when it changes.
    stored_ahead: Option<Lineage>,
}

impl Acknowledged {
    pub(super) fn load(disk: &dyn Disk) -> io::Result<Self> {
        let stored = disk.get(ACKNOWLEDGED_KEY).map_err(io_error)?;
        let is_stored = stored.is_some();
        let stored = stored.map(|bytes| decode_metadata::<Stored>(ACKNOWLEDGED_KEY, &bytes));
        let stored = stored.transpose()?.unwrap_or_default();
        let ahead = disk.get(AHEAD_KEY).map_err(io_error)?;
        let ahead = ahead.map(|bytes| decode_metadata::<Lineage>(AHEAD_KEY, &bytes));
        let stored_ahead = ahead.transpose()?;
        let mut evidence = Evidence::of_positions(stored.members);
        evidence.ahead = stored_ahead.clone().or(evidence.ahead);
        Ok(Self {
            evidence,
            has_stale_files: stored.has_stale_files,
            is_stored,
            stored_ahead,
        })
    }

    pub(super) fn write(&mut self, batch: &mut Batch) {
        // A term with an id exists only at a level that has both keys.
        let ahead = self.evidence.ahead.as_ref().filter(|it| it.has_ids());
        self.is_stored |= ahead.is_some();
        if ahead != self.stored_ahead.as_ref() {
            match ahead {
                Some(ahead) => batch.put(AHEAD_KEY, codec::encode(ahead)),
                None => batch.delete(AHEAD_KEY),
            };
            self.stored_ahead = ahead.cloned();
        }
        if self.is_stored {
            let stored = Stored {
                members: self.evidence.members.clone(),
                has_stale_files: self.has_stale_files,
            };
            batch.put(ACKNOWLEDGED_KEY, codec::encode(&stored));
        }
    }
}

impl Log {
    /// Brings the evidence up to date with the committed entries.
    pub(super) fn follow_commit(&mut self) {
        // While a snapshot is installed, only the evidence has its lineage.
        let is_in_log = |it| self.lineage.contains(it) == Some(true);
        if self.acknowledged.evidence.ahead.is_some()
            && self.last_committed().is_some_and(is_in_log)
        {
            let own = self.committed_lineage();
            self.acknowledged.evidence.follow(&own);
        }
    }

    fn schedule_write(&mut self) {
        let has_ids = self
            .acknowledged
            .evidence
            .ahead
            .iter()
            .any(Lineage::has_ids);
        if self.acknowledged.is_stored || has_ids {
            self.commit_changed_at.get_or_insert_with(Instant::now);
        }
    }
}

impl LogStore {
    pub(crate) fn evidence(&self) -> Evidence {
        let mut log = self.shared.inner.lock();
        log.follow_commit();
        log.acknowledged.evidence.clone()
    }

    /// The last committed entry that `member` is known to have synced.
    pub(crate) fn acknowledged_by(&self, member: NodeId) -> Option<Position> {
        let log = self.shared.inner.lock();
        log.acknowledged.evidence.members.get(&member).copied()
    }

    /// Records entries that this server has committed as acknowledged by these members.
    pub(crate) fn record_acknowledged(&self, members: impl Iterator<Item = (NodeId, Position)>) {
        let mut log = self.shared.inner.lock();
        log.follow_commit();
        let before = log.acknowledged.evidence.members.clone();
        for (member, position) in members {
            log.acknowledged.evidence.raise(member, position);
        }
        if log.acknowledged.evidence.members != before {
            log.schedule_write();
        }
    }

    /// `change` also gets the lineage of the committed entries.
    pub(crate) fn update_evidence(&self, change: impl FnOnce(&mut Evidence, &Lineage)) {
        let mut guard = self.shared.inner.lock();
        let log = &mut *guard;
        log.follow_commit();
        let own = log.committed_lineage();
        let evidence = &mut log.acknowledged.evidence;
        let before = evidence.clone();
        change(evidence, &own);
        evidence.members.retain(|id, _| !log.removed.contains(id));
        if *evidence != before {
            log.schedule_write();
        }
    }

    pub(crate) fn has_stale_files(&self) -> bool {
        self.shared.inner.lock().acknowledged.has_stale_files
    }

    pub(crate) fn set_stale_files(&self, has_stale_files: bool) {
        let mut log = self.shared.inner.lock();
        log.acknowledged.has_stale_files = has_stale_files;
        log.schedule_write();
    }

    pub(crate) fn store_acknowledged(&self) {
        let mut log = self.shared.inner.lock();
        if !std::mem::replace(&mut log.acknowledged.is_stored, true) {
            log.schedule_write();
        }
    }
}
