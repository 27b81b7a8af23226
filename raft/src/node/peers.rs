//! Runs the exchange with every other member, and shows its results to the layer above.
//!
//! The first round precedes this server's part in Raft, so that it learns of a rollback of its disk before it votes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use openraft::async_runtime::watch::WatchReceiver;
use seams::{NetworkError, Peer};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, sleep_until};

use super::Node;
use crate::ancestry::{Ancestry, Lineage, compare};
use crate::election::Rollback;
use crate::log_store::LogStore;
use crate::state_machine::Raft;
use crate::transport::TransportShared;
use crate::types::{Member, NodeId, Position, Types};

const INTERVAL: Duration = Duration::from_secs(2);
/// A silent peer delays a start by this long. No Raft message passes between the two until they have had their exchange.
const START_DELAY_MAX: Duration = Duration::from_millis(500);

/// Another member, as the exchange shows it.
#[derive(Clone, Debug)]
pub struct PeerView {
    pub member: Member,
    /// Whether this server's calls reach it. None just after a start.
    pub is_reached: Option<bool>,
    /// Whether it has called or answered in the last few seconds.
    pub is_heard: bool,
    /// How this server's committed entries relate to those that it last told of. None if it has told nothing.
    pub ancestry: Option<Ancestry>,
    /// The last entry that both have, if the terms show that they have diverged.
    pub fork: Option<Position>,
    /// Whether the older of the two is held back, because the other has forgotten its term.
    pub lacks_proof: bool,
    /// Whether it lacks entries that it has acknowledged.
    pub is_rolled_back: bool,
    /// The members that its calls do not reach. None unless it is heard.
    pub unreached: Option<BTreeSet<NodeId>>,
    /// Its last [`crate::Reporter::report`], under the same condition.
    pub report: Option<Bytes>,
    /// When it last acknowledged a full chunk of this server's snapshot.
    pub last_chunk: Option<Instant>,
}

/// A server of another history, in which this server has acknowledged entries that it now lacks. It need not be a member here.
#[derive(Clone, Debug)]
pub struct RollbackWitness {
    pub name: String,
    /// The last entry that both have.
    pub fork: Option<Position>,
    /// Its last [`crate::Reporter::report`].
    pub report: Bytes,
}

pub(crate) struct Rounds {
    raft: Raft,
    transport: Arc<TransportShared>,
    completed: watch::Sender<()>,
    asked_on_conflict: Mutex<Option<Instant>>,
}

impl Rounds {
    pub(super) fn new(raft: Raft, transport: Arc<TransportShared>) -> Arc<Self> {
        Arc::new(Self {
            raft,
            transport,
            completed: watch::Sender::new(()),
            asked_on_conflict: Mutex::default(),
        })
    }

    /// Returns when Raft has stopped.
    pub(super) async fn run(self: Arc<Self>) {
        let guard = &self.transport.rollback;
        // The metrics have the members once Raft has answered.
        if self.raft.with_raft_state(|_| ()).await.is_err() {
            return guard.record_stop();
        }
        let start_delay = async {
            sleep(START_DELAY_MAX).await;
            guard.record_peers_asked();
        };
        let rounds = async {
            while self.raft.metrics().borrow_watched().running_state.is_ok() {
                let next = Instant::now() + INTERVAL;
                self.round().await;
                guard.record_peers_asked();
                self.completed.send_replace(());
                sleep_until(next).await;
            }
        };
        tokio::join!(start_delay, rounds);
    }

    async fn round(&self) {
        let members = self.others();
        let table = &self.transport.peers;
        table.retain_members(|id| members.iter().any(|it| it.peer.id == id));
        let exchange = async |peer: &Peer| {
            let has_answered = self.transport.exchange(peer).await.is_ok();
            table.update(peer.id, |record| record.record_round(has_answered));
        };
        join_all(members.iter().map(|it| exchange(&it.peer))).await;
        self.campaign_for_rolled_back_peers().await;
    }

    /// A rolled-back peer does not campaign, so a server that has stepped down would not notice that it alone has the log.
    async fn campaign_for_rolled_back_peers(&self) {
        let step_down = &self.transport.step_down;
        let is_waiting = |peer: &PeerView| {
            peer.is_heard && peer.is_rolled_back && peer.ancestry == Some(Ancestry::Descendant)
        };
        let leads = self.raft.metrics().borrow_watched().state.is_leader();
        if !leads
            && !step_down.is_held()
            && self.views().iter().any(is_waiting)
            && step_down.record_shorter_candidate()
        {
            // This fails only if Raft has stopped.
            let _ = self.raft.trigger().elect(true).await;
        }
    }

    /// A machine that is rolled back with its memory does not restart. It must find out before the leader sends the entries again.
    pub(super) async fn on_conflict(&self, leader: NodeId) {
        let mut asked = self.asked_on_conflict.lock().await;
        if asked.is_none_or(|at| at.elapsed() >= INTERVAL)
            && let Some(member) = self.others().iter().find(|it| it.peer.id == leader)
        {
            *asked = Some(Instant::now());
            let exchange = self.transport.exchange(&member.peer);
            // The next round asks again.
            let _ = tokio::time::timeout(START_DELAY_MAX, exchange).await;
        }
    }

    /// Whether the member of this name is known to have committed other entries.
    pub(super) fn has_diverged(&self, name: &str) -> bool {
        let id = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let mut nodes = metrics.membership_config.nodes();
            nodes.find_map(|(id, node)| (node.name == name).then_some(*id))
        };
        id.is_some_and(|id| self.transport.has_diverged(id))
    }

    fn others(&self) -> Vec<Member> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = &metrics.membership_config;
        let others = membership.nodes().filter(|(id, _)| **id != metrics.id);
        let members = others.map(|(id, node)| Member {
            peer: node.peer(*id),
            voter: membership.voter_ids().any(|voter| voter == *id),
        });
        members.collect()
    }

    fn views(&self) -> Vec<PeerView> {
        let own = self.transport.log.committed_lineage();
        let view = |member: Member| {
            let record = self.transport.peers.get(member.peer.id);
            let summary = record.summary.as_deref();
            let current = summary.filter(|_| record.is_heard());
            let acknowledged = summary.and_then(|it| it.evidence.members.get(&member.peer.id));
            let has_acknowledged = acknowledged
                .zip(record.log())
                .and_then(|(entry, log)| log.contains(*entry));
            let ancestry = record.ancestry(&own);
            let terms = summary.map(|it| &it.committed);
            let diverged_terms = terms.filter(|it| compare(&own, it) == Ancestry::Diverged);
            PeerView {
                is_reached: record.is_reached,
                is_heard: record.is_heard(),
                ancestry,
                fork: diverged_terms.and_then(|it| own.fork(it)),
                lacks_proof: match ancestry {
                    Some(Ancestry::TooOld) => own.has_ids(),
                    Some(Ancestry::TooNew) => terms.is_some_and(Lineage::has_ids),
                    _ => false,
                },
                is_rolled_back: has_acknowledged == Some(false),
                unreached: current.map(|it| it.unreached.clone()),
                report: current.map(|it| it.report.clone()),
                last_chunk: record.last_chunk,
                member,
            }
        };
        self.others().into_iter().map(view).collect()
    }
}

/// Records what this server has synced and, on the leader, what its followers have.
pub(super) fn observe(log: &LogStore, metrics: &openraft::RaftMetrics<Types>) {
    let Some(applied) = metrics.last_applied else {
        return;
    };
    let is_synced = log.unsynced_from().is_none_or(|from| from > applied.index);
    let own = is_synced.then_some((metrics.id, applied));
    let followers = metrics.replication.iter().flatten();
    let followers = followers.filter(|(id, _)| **id != metrics.id);
    let followers = followers.filter_map(|(id, matched)| Some((*id, (*matched)?.min(applied))));
    let members = own.into_iter().chain(followers);
    log.record_acknowledged(members.map(|(id, entry)| (id, entry.into())));
}

impl Node {
    /// The other members.
    pub fn peers(&self) -> Vec<PeerView> {
        self.inner.rounds.views()
    }

    /// Runs an exchange now, for a decision that cannot wait for the next round. Its result is in [`Self::peers`].
    pub fn exchange<'a>(&'a self, peer: &'a Peer) -> BoxFuture<'a, Result<(), NetworkError>> {
        Box::pin(self.inner.transport.exchange(peer))
    }

    /// Those that have called in the last few seconds. Only a server that is its own majority has any: it leads before a peer can warn it.
    pub fn rollback_witnesses(&self) -> Vec<RollbackWitness> {
        let transport = &self.inner.transport;
        let own = transport.log.committed_lineage();
        let records = transport.peers.records().into_iter();
        let witnesses = records.filter(|it| it.is_heard()).filter_map(|record| {
            let summary = record.summary?;
            Some(RollbackWitness {
                name: record.witness_name?,
                fork: own.fork(&summary.committed),
                report: summary.report.clone(),
            })
        });
        witnesses.collect()
    }

    /// Changes at the end of each round of the exchange, about every 2 s.
    pub fn watch_rounds(&self) -> watch::Receiver<()> {
        self.inner.rounds.completed.subscribe()
    }

    /// The last rollback of this server that was noticed since its start.
    pub fn rollback(&self) -> Option<Rollback> {
        self.inner.transport.rollback.rollback()
    }

    /// True from a rollback until [`Self::forget_stale_files`], also across restarts.
    pub fn has_stale_files(&self) -> bool {
        self.inner.log.has_stale_files()
    }

    pub fn forget_stale_files(&self) {
        self.inner.log.set_stale_files(false);
    }

    /// Keeps the evidence of rollbacks on disk from now on. It is a stored format, so the log's level must allow it.
    pub fn store_acknowledgements(&self) {
        self.inner.log.store_acknowledged();
    }
}
