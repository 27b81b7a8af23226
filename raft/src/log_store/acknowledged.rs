//! The last committed entry that each member is known to have synced. It is stored with the commit index, so it costs no sync of its own.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::LogStore;
use crate::types::{NodeId, Position};

/// A stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Acknowledged {
    /// This server's own position is beyond its log while it catches up after a rollback.
    pub(crate) members: BTreeMap<NodeId, Position>,
    /// This server was rolled back, and the layers above have not yet dealt with their old files.
    pub(crate) has_stale_files: bool,
}

impl Acknowledged {
    pub(crate) fn raise(&mut self, member: NodeId, position: Position) {
        let known = self.members.entry(member).or_default();
        *known = position.max(*known);
    }
}

impl LogStore {
    /// The last entry, or the purge point if the log is empty.
    pub(crate) fn last(&self) -> Option<Position> {
        self.shared.inner.lock().last.map(Position::from)
    }

    pub(crate) fn acknowledged(&self) -> Acknowledged {
        self.shared.inner.lock().acknowledged.clone()
    }

    pub(crate) fn update_acknowledged(&self, change: impl FnOnce(&mut Acknowledged)) {
        let mut log = self.shared.inner.lock();
        let before = log.acknowledged.clone();
        change(&mut log.acknowledged);
        if log.stores_acknowledged && log.acknowledged != before {
            log.commit_changed_at.get_or_insert_with(Instant::now);
        }
    }

    pub(crate) fn store_acknowledged(&self) {
        let mut log = self.shared.inner.lock();
        if !std::mem::replace(&mut log.stores_acknowledged, true) {
            log.commit_changed_at.get_or_insert_with(Instant::now);
        }
    }
}
