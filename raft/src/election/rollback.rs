//! The rules for a server whose disk went back in time, and so lacks committed entries that it had acknowledged.
//!
//! It does not campaign, and supports only a candidate or a leader that has those entries. That is the answer that it would give after
//! copying them, so it can catch up even if there is no leader and the majority needs it.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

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
    state: Mutex<State>,
    /// True once each peer has answered or timed out since the start, and false if the node stopped before that.
    has_asked_peers: watch::Sender<Option<bool>>,
    has_evidence: watch::Sender<bool>,
}

#[derive(Default)]
struct State {
    rollback: Option<Rollback>,
    /// The peers that have committed other entries than this server.
    diverged: BTreeSet<NodeId>,
    evidence_deadline: Option<Instant>,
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
            applied,
            state: Mutex::default(),
            has_asked_peers: watch::Sender::new(is_new.then_some(true)),
            has_evidence: watch::Sender::new(is_new),
            log,
        };
        guard.check(0);
        guard
    }

    /// Compares the log with what this server is known to have acknowledged. Returns true if that reveals a rollback.
    pub(crate) fn check(&self, peer_term: u64) -> bool {
        let acknowledged = self
            .log
            .acknowledged()
            .members
            .remove(&self.id)
            .unwrap_or_default();
        let (found, mut state) = (self.end(), self.lock());
        let is_known = |it: Rollback| it.acknowledged >= acknowledged && it.term > 0;
        if found >= acknowledged || state.rollback.is_some_and(is_known) {
            return false;
        }
        tracing::error!(%found, %acknowledged, "this server's disk was rolled back; it serves no requests until it has caught up");
        state.rollback = Some(Rollback {
            found,
            acknowledged,
            noticed: Instant::now(),
            term: peer_term,
        });
        self.log.update_acknowledged(|it| it.has_stale_files = true);
        true
    }

    fn end(&self) -> Position {
        self.log
            .last()
            .max(*self.applied.borrow())
            .unwrap_or_default()
    }

    /// The last one since the start, even if it has been made good.
    pub(crate) fn rollback(&self) -> Option<Rollback> {
        self.lock().rollback
    }

    fn pending(&self) -> Option<Rollback> {
        self.rollback().filter(|it| self.end() < it.acknowledged)
    }

    /// Whether this server may ask `peer` for a vote, or send it entries.
    pub(crate) fn may_lead(&self, peer: NodeId) -> Result<(), &'static str> {
        self.check_peer(peer, |_| false)
    }

    pub(crate) fn may_vote(
        &self,
        candidate: NodeId,
        term: u64,
        last: Option<Position>,
    ) -> Result<(), &'static str> {
        self.check_peer(candidate, |it| {
            last >= Some(it.acknowledged) && term > it.term
        })
    }

    pub(crate) fn may_follow(&self, leader: NodeId, term: u64) -> Result<(), &'static str> {
        self.check_peer(leader, |it| term >= it.acknowledged.term)
    }

    fn check_peer(
        &self,
        peer: NodeId,
        is_safe: impl Fn(Rollback) -> bool,
    ) -> Result<(), &'static str> {
        if self.lock().diverged.contains(&peer) {
            return Err("the two servers have committed different entries");
        }
        match self.pending().is_none_or(is_safe) {
            true => Ok(()),
            false => Err("this server's disk was rolled back, and it has not caught up"),
        }
    }

    pub(crate) fn record_divergence(&self, peer: NodeId) {
        if self.lock().diverged.insert(peer) {
            tracing::error!(
                peer,
                "a peer has committed other entries than this server; ignoring it"
            );
        }
    }

    pub(crate) fn diverged(&self) -> BTreeSet<NodeId> {
        self.lock().diverged.clone()
    }

    pub(crate) fn record_evidence(&self) {
        self.has_evidence.send_replace(true);
    }

    /// Returns once some peer has given evidence since the start, or `patience` after the first call.
    pub(crate) async fn wait_for_evidence(&self, patience: Duration) {
        let deadline = *self
            .lock()
            .evidence_deadline
            .get_or_insert_with(|| Instant::now() + patience);
        let _ = timeout_at(deadline, self.has_evidence.subscribe().wait_for(|has| *has)).await;
    }

    pub(crate) fn record_peers_asked(&self) {
        self.has_asked_peers.send_replace(Some(true));
    }

    pub(crate) fn record_stop(&self) {
        self.has_asked_peers
            .send_modify(|asked| *asked = asked.or(Some(false)));
    }

    /// Fails if the node stops first.
    pub(crate) async fn peers_asked(&self) -> Result<(), &'static str> {
        let mut asked = self.has_asked_peers.subscribe();
        match asked.wait_for(Option::is_some).await.as_deref() {
            Ok(Some(true)) => Ok(()),
            _ => Err("this server has stopped"),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
