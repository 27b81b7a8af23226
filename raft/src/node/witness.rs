//! Asks the peers what they have seen each member acknowledge, and whether they have committed the same entries.
//!
//! A server asks at its start, before it takes part in Raft, and from then on periodically, so that the evidence outlives a leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use openraft::RaftState;
use openraft::async_runtime::watch::WatchReceiver;
use seams::Peer;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::Node;
use crate::election::Rollback;
use crate::log_store::LogStore;
use crate::state_machine::Raft;
use crate::transport::TransportShared;
use crate::types::{NodeId, Position, Types};

/// Exchanges [`Evidence`].
pub(super) const WITNESS: &str = "raft.witness";
const INTERVAL: Duration = Duration::from_secs(2);
/// A silent peer delays a start by this long.
const DEADLINE: Duration = Duration::from_millis(500);

#[derive(Serialize, Deserialize)]
pub(super) struct Evidence {
    term: u64,
    applied: Option<Position>,
    /// This server has applied another entry at the caller's index.
    differs: bool,
    acknowledged: BTreeMap<NodeId, Position>,
}

pub(crate) struct Witness {
    raft: Raft,
    log: LogStore,
    transport: Arc<TransportShared>,
    asked_on_conflict: Mutex<Option<Instant>>,
}

impl Witness {
    pub(super) fn new(raft: Raft, log: LogStore, transport: Arc<TransportShared>) -> Arc<Self> {
        Arc::new(Self {
            raft,
            log,
            transport,
            asked_on_conflict: Mutex::default(),
        })
    }

    /// Returns when Raft has stopped.
    pub(super) async fn run(self: Arc<Self>) {
        // The metrics have the members once Raft has answered.
        while self.raft.with_raft_state(|_| ()).await.is_ok() {
            join_all(self.peers().iter().map(|peer| self.ask(peer))).await;
            self.transport.rollback.record_peers_asked();
            sleep(INTERVAL).await;
        }
        self.transport.rollback.record_stop();
    }

    /// Delays a leader's or a candidate's call until a rollback would have been noticed. An old disk may name none of today's members,
    /// and then has nobody to ask, so an unknown caller waits until the members have asked.
    pub(super) async fn before_call(&self, caller: NodeId) -> Result<(), &'static str> {
        let guard = &self.transport.rollback;
        guard.peers_asked().await?;
        let is_known = self
            .raft
            .metrics()
            .borrow_watched()
            .membership_config
            .nodes()
            .any(|(id, _)| *id == caller);
        if !is_known {
            guard.wait_for_evidence(INTERVAL + 2 * DEADLINE).await;
        }
        Ok(())
    }

    /// A machine that is rolled back with its memory does not restart. It must find out before the leader sends the entries again.
    pub(super) async fn on_conflict(&self, leader: NodeId) {
        let mut asked = self.asked_on_conflict.lock().await;
        if asked.is_none_or(|at| at.elapsed() >= INTERVAL)
            && let Some(peer) = self.peers().iter().find(|peer| peer.id == leader)
        {
            *asked = Some(Instant::now());
            self.ask(peer).await;
        }
    }

    pub(super) async fn answer(&self, caller: NodeId, theirs: Evidence) -> Evidence {
        let differs = self.learn(caller, theirs).await;
        self.evidence(differs)
    }

    fn evidence(&self, differs: bool) -> Evidence {
        let term = self.log.vote().map_or(0, |vote| vote.leader_id().term);
        Evidence {
            term,
            applied: self.applied(),
            differs,
            acknowledged: self.log.acknowledged().members,
        }
    }

    async fn ask(&self, peer: &Peer) {
        if let Ok(evidence) = self
            .transport
            .probe(peer, WITNESS, self.evidence(false), DEADLINE)
            .await
        {
            self.learn(peer.id, evidence).await;
        }
    }

    /// True if the peer has committed other entries.
    async fn learn(&self, peer: NodeId, evidence: Evidence) -> bool {
        let guard = &self.transport.rollback;
        let differs = evidence.differs || self.differs(evidence.applied).await;
        if differs {
            guard.record_divergence(peer);
        }
        if guard.diverged().contains(&peer) {
            return differs;
        }
        let mut members = evidence.acknowledged;
        members.retain(|id, _| !self.log.is_removed(*id));
        self.log.update_acknowledged(|known| {
            members
                .into_iter()
                .for_each(|(id, position)| known.raise(id, position))
        });
        if guard.check(evidence.term) {
            // A failed write stops the node.
            let _ = self.log.flush().await;
        }
        guard.record_evidence();
        false
    }

    /// False if this server has not applied that index, or has purged it.
    async fn differs(&self, theirs: Option<Position>) -> bool {
        let Some((theirs, own)) = theirs
            .zip(self.applied())
            .filter(|(theirs, own)| theirs.index <= own.index)
        else {
            return false;
        };
        if theirs.term >= own.term {
            return theirs.term > own.term;
        }
        let entry = move |state: &RaftState<Types>| state.log_ids.get(theirs.index);
        matches!(self.raft.with_raft_state(entry).await, Ok(Some(own)) if Position::from(own) != theirs)
    }

    fn applied(&self) -> Option<Position> {
        self.raft
            .metrics()
            .borrow_watched()
            .last_applied
            .map(Position::from)
    }

    fn peers(&self) -> Vec<Peer> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let others = metrics
            .membership_config
            .nodes()
            .filter(|(id, _)| **id != metrics.id);
        others.map(|(id, node)| node.peer(*id)).collect()
    }
}

/// Records what this server has synced and, on the leader, what its followers have.
pub(super) fn observe(log: &LogStore, metrics: &openraft::RaftMetrics<Types>) {
    let Some(applied) = metrics.last_applied else {
        return;
    };
    let is_synced = log.unsynced_from().is_none_or(|from| from > applied.index);
    log.update_acknowledged(|known| {
        if is_synced {
            known.raise(metrics.id, applied.into());
        }
        for (id, matched) in metrics.replication.iter().flatten() {
            if let Some(matched) = matched.filter(|_| *id != metrics.id) {
                known.raise(*id, matched.min(applied).into());
            }
        }
    });
}

impl Node {
    /// The last rollback of this server that was noticed since its start.
    pub fn rollback(&self) -> Option<Rollback> {
        self.inner.transport.rollback.rollback()
    }

    /// True from a rollback until [`Self::forget_stale_files`], also across restarts.
    pub fn has_stale_files(&self) -> bool {
        self.inner.log.acknowledged().has_stale_files
    }

    pub fn forget_stale_files(&self) {
        self.inner
            .log
            .update_acknowledged(|it| it.has_stale_files = false);
    }

    /// Keeps the evidence of rollbacks on disk from now on. It is a stored format, so the log's level must allow it.
    pub fn store_acknowledgements(&self) {
        self.inner.log.store_acknowledged();
    }

    /// The members that have committed other entries than this server. It exchanges no votes or entries with them.
    pub fn diverged_members(&self) -> Vec<crate::Member> {
        let (diverged, mut members) = (
            self.inner.transport.rollback.diverged(),
            self.status().members,
        );
        members.retain(|member| diverged.contains(&member.peer.id));
        members
    }
}
