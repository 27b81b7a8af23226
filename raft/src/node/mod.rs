//! [`Node`], the public handle on one member of the Raft cluster.

mod append;
mod check_quorum;
mod config;
mod donor;
mod fetch_copy;
mod handler_slot;
mod install_copy;
mod members;
mod peers;
mod publisher;
mod removal;
mod rpc_handler;
mod slow_disk;
mod start;
mod transfer;

use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use seams::{ByteStream, DamageTracker, Handler, Network, NetworkError, Peer, Statistics};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::durations::HistogramSnapshot;
use crate::log_store::{LogSize, LogStore};
use crate::membership::CallerAuthorizer;
use crate::read_index::{ReadError, ReadIndex};
use crate::state_machine::{MachineHandle, Raft};
use crate::status::Status;
use crate::transport::TransportShared;
use crate::types::{NodeId, Position};
use append::Limits;
use handler_slot::HandlerSlot;
use rpc_handler::Handlers;

pub use append::{APPENDS_BYTES_MAX, APPENDS_MAX, AppendError, ENTRY_BYTES_MAX};
pub use config::{NodeConfig, Timings};
pub use fetch_copy::{RebuildError, StateCopy};
pub use members::ChangeError;
pub use peers::{PeerView, RollbackWitness};
pub use start::StartError;
pub use transfer::TransferError;

/// A node's metrics since its start. They are for monitoring only: no decision may depend on them.
#[derive(Debug, Clone, PartialEq)]
pub struct NodeMetrics {
    /// The latency of the log's synced writes.
    pub log_syncs: HistogramSnapshot,
    /// The latency of applying a batch of entries.
    pub applies: HistogramSnapshot,
    pub snapshots_taken: u64,
    /// Bytes of log since the last snapshot.
    pub log_bytes: u64,
    /// How far this server's wall clock is ahead of calendar time. `None` until it has heard from a leader.
    pub clock_offset_ms: Option<i64>,
}

/// A handle on a running node. Dropping the last clone without [`Node::stop`] is like a crash.
#[derive(Clone)]
pub struct Node {
    inner: Arc<Inner>,
}

pub(crate) struct Inner {
    id: NodeId,
    pub(crate) raft: Raft,
    pub(crate) log: LogStore,
    machine: Arc<MachineHandle>,
    keep_on_stop: LogSize,
    pub(crate) transport: Arc<TransportShared>,
    reads: ReadIndex,
    rounds: Arc<peers::Rounds>,
    handlers: Handlers,
    callers: Arc<CallerAuthorizer>,
    network: Arc<dyn Network>,
    elections_allowed: Arc<tokio::sync::Notify>,
    handler_slot: Arc<HandlerSlot>,
    status: watch::Receiver<Status>,
    pub(crate) appends: Limits,
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

impl Node {
    pub fn id(&self) -> NodeId {
        self.inner.id
    }

    /// The cluster's id, including any recovery suffix. A joining server must be started with it.
    pub fn cluster(&self) -> &str {
        &self.inner.transport.known_peers.me().cluster
    }

    /// The highest server id ever seen, or 0.
    pub fn last_known_id(&self) -> NodeId {
        self.inner.transport.known_peers.last_known()
    }

    /// Whether this id was a committed member and has been removed, so that it cannot be reused. A server that caught up from a snapshot
    /// does not know of members that both joined and left in the entries that it skipped.
    pub fn is_removed(&self, id: NodeId) -> bool {
        self.inner.transport.known_peers.is_removed(id)
    }

    /// Whether a server has ever been seen under this id, here or by a leader that this server followed.
    pub fn knows_disk(&self, id: NodeId) -> bool {
        self.inner.transport.known_peers.knows(id)
    }

    /// The current status.
    pub fn status(&self) -> Status {
        self.inner.status.borrow().clone()
    }

    /// The current term and its leader, if one is known.
    pub fn term_and_leader(&self) -> Option<(u64, Peer)> {
        let status = self.inner.status.borrow();
        status.leader.clone().map(|leader| (status.term, leader))
    }

    /// Waits until this server sees a later term, or stops. New entries do not wake it, so it is cheap enough for every proposal.
    pub async fn term_ended(&self, term: u64) {
        let mut votes = self.inner.raft.watch_vote_progress();
        let later = votes.wait_until(|vote| vote.is_some_and(|it| it.leader_id().term.0 > term));
        // This fails only if the node has stopped.
        let _ = later.await;
    }

    /// Watches the status.
    pub fn watch(&self) -> watch::Receiver<Status> {
        self.inner.status.clone()
    }

    /// Watches the position of the last applied entry.
    pub fn applied(&self) -> watch::Receiver<Option<Position>> {
        self.inner.machine.applied()
    }

    /// Waits until everything that this server may have served before its restart is applied again ([`Status::recovered`]).
    pub async fn recovered(&self) {
        let mut status = self.watch();
        // The sender is gone only when the node stops, and then nothing is served either.
        let _ = status.wait_for(|status| status.recovered).await;
    }

    /// Waits until this server has applied every entry that was acknowledged before the call, and returns that read index. Works on any
    /// server, and times out after 5 s.
    pub fn read_index(&self) -> BoxFuture<'_, Result<u64, ReadError>> {
        Box::pin(async move { self.inner.reads.read().await })
    }

    /// The log's clock, on a leader that has applied an entry of its term; it never goes back. None on any other server.
    pub fn clock_ms(&self) -> Option<u64> {
        self.inner.transport.time.leader_ms()
    }

    /// Like [`Self::clock_ms`], for stamping a new entry: waits until the leader has applied an entry of its term. `None` on other servers.
    pub async fn stamp_ms(&self) -> Option<u64> {
        let mut metrics = self.inner.raft.metrics();
        loop {
            let leads = metrics.borrow_and_update().state == openraft::ServerState::Leader;
            match self.clock_ms() {
                None if leads => metrics.changed().await.ok()?,
                Some(_) if self.inner.transport.time.awaits_step() => {
                    tokio::time::sleep(std::time::Duration::from_millis(5)).await;
                }
                stamp => return stamp,
            }
        }
    }

    /// An estimate of the log's clock, on any server, for times inside objects.
    pub fn clock_estimate_ms(&self) -> u64 {
        self.inner
            .transport
            .time
            .leader_ms()
            .unwrap_or_else(|| self.inner.transport.time.estimate_ms())
    }

    /// Whether this server has learnt the log's clock from a leader since its start.
    pub fn has_leader_clock(&self) -> bool {
        self.inner.transport.time.has_leader_clock()
    }

    /// The offset of calendar time that the voters' wall clocks call for. `None` except on a leader that hears a majority.
    pub fn majority_offset(&self) -> Option<crate::MajorityOffset> {
        self.inner.transport.time.majority_offset()
    }

    /// The offset to which the leader should step calendar time, because a majority's wall clocks are ahead of it.
    pub fn due_offset_ms(&self) -> Option<i64> {
        self.inner.transport.time.due_offset_ms()
    }

    /// Stops cleanly: transfers leadership, shuts Raft down, flushes the state machine and the log, and purges the log for a fast restart.
    pub async fn stop(&self) -> io::Result<()> {
        // Keeps this server from being re-elected, or from receiving leadership from another stopping server.
        self.step_down();
        if self.status().leads()
            && let Err(error) = self.transfer_leadership(None).await
            && error != TransferError::NoOtherVoter
        {
            tracing::warn!(%error, "failed to transfer leadership; stopping anyway");
        }
        self.stop_tasks();
        self.inner.raft.shutdown().await.map_err(io::Error::other)?;
        self.inner.machine.with(|machine| machine.flush()).await?;
        if let Err(error) = self.purge_before_stop().await {
            tracing::warn!(%error, "failed to purge the Raft log; the next start will be slower");
        }
        self.inner.log.flush().await
    }

    /// A long log serves only lagging followers, and after its restart this server will be the one that lags.
    async fn purge_before_stop(&self) -> io::Result<()> {
        let Inner {
            log,
            machine,
            keep_on_stop,
            ..
        } = &*self.inner;
        if log.bytes_after(None) <= keep_on_stop.bytes {
            return Ok(());
        }
        match machine.take_snapshot().await?.meta.last_log_id {
            Some(last) => log.purge_to_snapshot(last.index, *keep_on_stop).await,
            None => Ok(()),
        }
    }

    /// Stops like a crash, even if other handles exist: no leadership transfer, no flush, and pending operations fail. Must be called
    /// within a tokio runtime.
    pub fn kill(&self) {
        self.stop_tasks();
        let raft = self.inner.raft.clone();
        tokio::spawn(async move {
            // This fails only if openraft panicked, and then it has stopped anyway.
            let _ = raft.shutdown().await;
        });
    }

    /// Registers the handler for peers' calls of `method`. Raft's own methods begin with `raft.`. The node owns the handler, so a handler
    /// that holds the node forms a reference cycle.
    pub fn handle(&self, method: &str, handler: Arc<dyn Handler>) {
        let mut handlers = self
            .inner
            .handlers
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        handlers.insert(method.to_owned(), handler);
    }

    /// Lets servers that are not members call this method. All other methods refuse them.
    pub fn open_to_non_members(&self, method: &str) {
        self.inner.callers.open(method);
    }

    /// Calls another server.
    pub async fn call(
        &self,
        to: &Peer,
        method: &'static str,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, NetworkError> {
        self.inner.network.call(to, method, body, deadline).await
    }

    /// Opens a stream from another server.
    pub async fn stream(
        &self,
        to: &Peer,
        method: &'static str,
        body: Bytes,
        deadline: Duration,
    ) -> Result<ByteStream, NetworkError> {
        self.inner.network.stream(to, method, body, deadline).await
    }

    /// Triggers a snapshot, without waiting for it.
    pub async fn snapshot(&self) -> Result<(), ReadError> {
        self.inner
            .raft
            .trigger()
            .snapshot()
            .await
            .map_err(|_| ReadError::Stopped)
    }

    /// The bytes on disk that only the newest snapshot references, and that a new snapshot would free. Zero if there is no space to take
    /// one.
    pub fn snapshot_exclusive_bytes(&self) -> io::Result<u64> {
        if !self.inner.transport.min_free_space.can_take_snapshot() {
            return Ok(0);
        }
        self.inner.machine.snapshots().exclusive_bytes()
    }

    /// The node's current metrics.
    pub fn metrics(&self) -> NodeMetrics {
        let Inner {
            log,
            machine,
            transport,
            ..
        } = &*self.inner;
        let snapshot = self.inner.status.borrow().snapshot;
        NodeMetrics {
            log_syncs: log.syncs().snapshot(),
            applies: machine.applies().snapshot(),
            snapshots_taken: machine.snapshots_taken(),
            log_bytes: log.bytes_after(snapshot.map(|position| position.index)),
            clock_offset_ms: transport.time.offset_ms(),
        }
    }

    /// Keeps this server from becoming the leader, because it is fenced or stopping: it neither campaigns nor accepts a transfer.
    ///
    /// Its log is still valid, so it keeps voting and storing entries, and does campaign if it has entries without which no other server
    /// can win. A current leader must also call [`Self::transfer_leadership`].
    pub fn step_down(&self) {
        self.inner.transport.step_down.activate();
        self.inner.raft.runtime_config().elect(false);
    }

    /// Like [`Self::step_down`], until it is called with `false`.
    pub fn avoid_leadership(&self, avoid: bool) {
        let step_down = &self.inner.transport.step_down;
        if step_down.set_avoiding(avoid) {
            self.update_elections();
        }
    }

    /// Ends [`NodeConfig::holds_elections`].
    pub fn allow_elections(&self) {
        if self.inner.transport.step_down.set_held(false) {
            self.update_elections();
            self.inner.elections_allowed.notify_one();
        }
    }

    /// From now on, its refusals do not stop the servers of another cluster.
    pub fn become_drill(&self) {
        self.inner.transport.is_drill.store(true, Ordering::Relaxed);
    }

    /// Whether a leader has called this server since its start, or it has replicated as the leader.
    pub fn has_seen_leader(&self) -> bool {
        self.inner.transport.id_mismatch.has_seen_leader()
    }

    /// Returns when Raft's main loop has answered, which it does not while it waits for the disk.
    pub async fn responds(&self) -> bool {
        self.inner.raft.with_raft_state(|_| ()).await.is_ok()
    }

    fn update_elections(&self) {
        let step_down = &self.inner.transport.step_down;
        let config = self.inner.raft.runtime_config();
        config.elect(!step_down.is_active());
        // A concurrent `step_down` must not be undone.
        if step_down.is_active() {
            config.elect(false);
        }
    }

    /// The reason, if this server is refusing replication for lack of disk space ([`NodeConfig::keep_free`]).
    pub fn low_disk_reason(&self) -> Option<String> {
        self.inner.transport.min_free_space.refusal()
    }

    /// Sets whether the quorum needs this server, which then accepts entries below its minimum free space. The leader must renew this every
    /// few seconds.
    pub fn set_needed_for_quorum(&self, needed: bool) {
        self.inner
            .transport
            .min_free_space
            .set_needed_for_quorum(needed);
    }

    /// The corruption detected in the log since the start, and in outgoing snapshots since the state was last replaced.
    pub fn damages(&self) -> (&DamageTracker, &DamageTracker) {
        let snapshots = self.inner.machine.snapshots();
        (self.inner.log.damages(), snapshots.damages())
    }

    /// The log's disk counters: how often it was synced, among others.
    pub fn log_statistics(&self) -> Statistics {
        self.inner.log.statistics()
    }

    pub(crate) fn inner(&self) -> &Inner {
        &self.inner
    }

    pub(crate) fn raft(&self) -> &Raft {
        &self.inner.raft
    }

    fn stop_tasks(&self) {
        self.inner.stop_tasks();
    }
}

impl From<Arc<Inner>> for Node {
    fn from(inner: Arc<Inner>) -> Self {
        Self { inner }
    }
}

impl Inner {
    fn stop_tasks(&self) {
        self.handler_slot.close();
        self.transport.rollback.record_stop();
        self.tasks().drain(..).for_each(|task| task.abort());
    }

    fn tasks(&self) -> MutexGuard<'_, Vec<JoinHandle<()>>> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.stop_tasks();
    }
}
