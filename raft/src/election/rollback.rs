//! The rules for a server whose disk went back in time, and so lacks committed entries that it had acknowledged.
//!
//! It does not campaign, and supports only a candidate or a leader that has those entries. That is the answer that it would give after
//! copying them, so it can catch up even if there is no leader and the majority needs it.

use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::watch;
use tokio::time::Instant;

use crate::ancestry::Denied;
use crate::log_store::LogStore;
use crate::types::{NodeId, Position};

/// A rollback of this server that a peer has noticed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rollback {
    /// Where its log ended.
    pub found: Position,
    /// The last committed entry that it is known to have acknowledged.
    pub acknowledged: Position,
    pub noticed: Instant,
    /// It may have voted in any term up to this one.
    term: u64,
}

pub(crate) struct RollbackGuard {
    id: NodeId,
    log: LogStore,
    applied: watch::Receiver<Option<Position>>,
    is_new: bool,
    rollback: Mutex<Option<Rollback>>,
    /// True once each peer has answered or timed out since the start, and false if the node stopped before that.
    has_asked_peers: watch::Sender<Option<bool>>,
}

impl RollbackGuard {
    /// `has_run`: the disk has been used before, even if its log is empty.
    pub(crate) fn new(
        id: NodeId,
        has_run: bool,
        log: LogStore,
        applied: watch::Receiver<Option<Position>>,
    ) -> Self {
        let is_new = !log.is_used() && !has_run;
        let guard = Self {
            id,
            log,
            applied,
            is_new,
            rollback: Mutex::default(),
            has_asked_peers: watch::Sender::new(is_new.then_some(true)),
        };
        guard.check(0);
        guard
    }

    /// Whether this server started with an unused disk, and so has forgotten nothing.
    pub(crate) fn is_new(&self) -> bool {
        self.is_new
    }

    /// The last entry that this server is known to have acknowledged, if it lacks that.
    pub(crate) fn missing(&self) -> Option<Position> {
        let acknowledged = self.log.acknowledged_by(self.id)?;
        let applied = self.applied.borrow().map_or(0, |at| at.index);
        (acknowledged.index > applied && self.log.lacks(acknowledged)).then_some(acknowledged)
    }

    /// Compares the log with what this server is known to have acknowledged. Returns true if that reveals a rollback.
    pub(crate) fn check(&self, peer_term: u64) -> bool {
        let mut rollback = self.lock();
        let Some(acknowledged) = self.missing() else {
            // The evidence may have been dropped, because the cluster has taken another path.
            if let Some(rollback) = &mut *rollback {
                let still = self.log.acknowledged_by(self.id).unwrap_or_default();
                if still.index < rollback.acknowledged.index {
                    rollback.acknowledged = still;
                }
            }
            return false;
        };
        if rollback.is_some_and(|it| it.acknowledged == acknowledged && it.term > 0) {
            return false;
        }
        let found = self.log.last().unwrap_or_default();
        tracing::error!(%found, %acknowledged, "this server's disk was rolled back; it serves no requests until it has caught up");
        *rollback = Some(Rollback {
            found,
            acknowledged,
            noticed: Instant::now(),
            term: peer_term,
        });
        self.log.set_stale_files(true);
        true
    }

    /// The last one since the start, even if it has been made good.
    pub(crate) fn rollback(&self) -> Option<Rollback> {
        *self.lock()
    }

    pub(crate) fn may_vote_in(&self, term: u64) -> Result<(), Denied> {
        let may_have_voted = self.rollback().is_some_and(|it| term <= it.term);
        if may_have_voted && self.missing().is_some() {
            Err(Denied::RolledBack)
        } else {
            Ok(())
        }
    }

    pub(crate) fn record_peers_asked(&self) {
        self.has_asked_peers.send_replace(Some(true));
    }

    pub(crate) fn record_stop(&self) {
        self.has_asked_peers
            .send_modify(|asked| *asked = asked.or(Some(false)));
    }

    /// Fails if the node stops first.
    pub(crate) async fn peers_asked(&self) -> Result<(), Denied> {
        let mut asked = self.has_asked_peers.subscribe();
        match asked.wait_for(Option::is_some).await.as_deref() {
            Ok(Some(true)) => Ok(()),
            _ => Err(Denied::Stopped),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Rollback>> {
        self.rollback.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
