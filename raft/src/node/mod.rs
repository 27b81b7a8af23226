//! [`Node`], the public handle on one member of the Raft cluster.

mod append;
mod check_quorum;
mod config;
mod handler_slot;
mod members;
mod publisher;
mod removal;
mod rpc_handler;
mod slow_disk;
mod start;
mod transfer;

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use seams::{ByteStream, Damages, Handler, Network, NetworkError, Peer, Statistics, TaskGroup};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::durations::Counted;
use crate::log_store::{Keep, LogStore};
use crate::membership::CallerAuthorizer;
use crate::read_index::{ReadError, ReadIndex};
use crate::state_machine::{MachineHandle, Raft};
use crate::status::Status;
use crate::transport::{Proposer, TransportShared};
use crate::types::{NodeId, Position};
use append::Limits;
use handler_slot::HandlerSlot;
use rpc_handler::Handlers;

pub use append::{APPENDS_BYTES_MAX, APPENDS_MAX, AppendError, ENTRY_BYTES_MAX};
pub use config::{NodeConfig, Timings};
pub use members::ChangeError;
pub use start::StartError;
pub use transfer::TransferError;

/// What a node has measured since it was started: for people to look at, never to decide by.
#[derive(Debug, Clone, PartialEq)]
pub struct Measured {
    /// How long synced writes of the log took.
    pub log_syncs: Counted,
    /// How long groups of entries took to apply.
    pub applies: Counted,
    pub snapshots_taken: u64,
    /// Bytes of log since the last snapshot.
    pub log_bytes: u64,
    /// By how much this server's wall clock is ahead of the log's clock. None: it has heard no leader since its start.
    pub clock_off_ms: Option<i64>,
}

/// A running node; clones are handles on the same. When the last is dropped without [`Node::stop`] it ends as if killed.
#[derive(Clone)]
pub struct Node {
    inner: Arc<Inner>,
}

pub(crate) struct Inner {
    id: NodeId,
    pub(crate) raft: Raft,
    pub(crate) log: LogStore,
    machine: Arc<MachineHandle>,
    keep_stopped: Keep,
    pub(crate) transport: Arc<TransportShared>,
    reads: ReadIndex,
    handlers: Handlers,
    callers: Arc<CallerAuthorizer>,
    network: Arc<dyn Network>,
    task_group: TaskGroup,
    handler_slot: Arc<HandlerSlot>,
    status: watch::Receiver<Status>,
    pub(crate) appends: Limits,
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

impl Node {
    pub fn id(&self) -> NodeId {
        self.inner.id
    }

    /// The cluster's id, with its end if it was recovered from one disk: what a server that joins has to be started with.
    pub fn cluster(&self) -> &str {
        &self.inner.transport.known_peers.me().cluster
    }

    /// The greatest id under which a server has ever been seen; 0 for none.
    pub fn last_known_id(&self) -> NodeId {
        self.inner.transport.known_peers.last_known()
    }

    /// Whether this was a member, as was committed, and is none any more: its id is used up. One that came and
    /// went between two snapshots, a server that was rebuilt from them does not know of.
    pub fn is_gone(&self, id: NodeId) -> bool {
        self.inner.transport.known_peers.is_gone(id)
    }

    /// Whether a server has ever been seen under this id, here or by a leader that this server followed.
    pub fn knows_disk(&self, id: NodeId) -> bool {
        self.inner.transport.known_peers.knows(id)
    }

    /// Where its tasks run, for those that hand it work or take it from there.
    pub fn task_group(&self) -> &TaskGroup {
        &self.inner.task_group
    }

    /// How it stands.
    pub fn status(&self) -> Status {
        self.inner.status.borrow().clone()
    }

    /// The term and who leads it, as far as is known here.
    pub fn led(&self) -> Option<(u64, Peer)> {
        let status = self.inner.status.borrow();
        status.leader.clone().map(|leader| (status.term, leader))
    }

    /// Waits until a later term than this has begun here, or the node has ended. Entries don't wake it, so each proposal may wait so.
    pub async fn term_ended(&self, term: u64) {
        let mut place = self.inner.raft.server_metrics();
        while place.borrow_and_update().vote.leader_id().term <= term {
            if place.changed().await.is_err() {
                return;
            }
        }
    }

    /// Whether the log here has entries behind this index.
    pub fn has_entries_after(&self, index: u64) -> bool {
        self.inner.log.bytes_after(Some(index)) > 0
    }

    /// Follows how it stands.
    pub fn watch(&self) -> watch::Receiver<Status> {
        self.inner.status.clone()
    }

    /// Follows the last entry applied here.
    pub fn applied(&self) -> watch::Receiver<Option<Position>> {
        self.inner.machine.applied()
    }

    /// Waits until what this server may have served before its start is applied again ([`Status::recovered`]).
    pub async fn recovered(&self) {
        let mut status = self.watch();
        // The sender is gone only when the node stops, and then nothing is served either.
        let _ = status.wait_for(|status| status.recovered).await;
    }

    /// An index that covers all that was acknowledged anywhere before this call, and up to which this server has applied.
    /// On any server, within 5 s.
    pub async fn read_index(&self) -> Result<u64, ReadError> {
        self.inner.reads.read().await
    }

    /// The log's clock, on a leader that has applied an entry of its term; it never goes back. None on any other server.
    pub fn clock_ms(&self) -> Option<u64> {
        self.inner.transport.time.leader_ms()
    }

    /// The same for an entry that is to be appended: a leader that has yet to apply an entry of its term does so first. None where this
    /// server does not lead.
    pub async fn stamp_ms(&self) -> Option<u64> {
        let mut metrics = self.inner.raft.metrics();
        loop {
            let leads = metrics.borrow_and_update().state == openraft::ServerState::Leader;
            match self.clock_ms() {
                None if leads => metrics.changed().await.ok()?,
                stamp => return stamp,
            }
        }
    }

    /// About what the log's clock is now, on any server: for times inside an object's body.
    pub fn clock_estimate_ms(&self) -> u64 {
        self.inner
            .transport
            .time
            .leader_ms()
            .unwrap_or_else(|| self.inner.transport.time.estimate_ms())
    }

    /// Stops cleanly: hands leadership over, stops taking part, flushes machine and log, and leaves of the log what is short to read.
    pub async fn stop(&self) -> io::Result<()> {
        // Another that stops hands it no leadership, and it takes none back.
        self.step_down();
        if self.status().leads()
            && let Err(error) = self.transfer_leadership(None).await
            && error != TransferError::NobodyElse
        {
            tracing::warn!(%error, "failed to transfer leadership; stopping anyway");
        }
        self.end();
        self.inner.raft.shutdown().await.map_err(io::Error::other)?;
        self.inner.machine.with(|machine| machine.flush()).await?;
        if let Err(error) = self.shorten_log().await {
            tracing::warn!(%error, "failed to purge the Raft log; the next start will be slower");
        }
        self.inner.log.flush().await
    }

    /// A long log is for those that are behind; this server will be behind the others itself when it comes back.
    async fn shorten_log(&self) -> io::Result<()> {
        let Inner {
            log,
            machine,
            keep_stopped,
            ..
        } = &*self.inner;
        if log.bytes_after(None) <= keep_stopped.bytes {
            return Ok(());
        }
        match machine.take_snapshot().await?.meta.last_log_id {
            Some(last) => log.shorten(last.index, *keep_stopped).await,
            None => Ok(()),
        }
    }

    /// Ends it as if it were killed, whoever still holds a handle: nothing is handed over, nothing flushed, and what is under way
    /// fails. Must be called within a tokio runtime.
    pub fn kill(&self) {
        self.end();
        let raft = self.inner.raft.clone();
        tokio::spawn(async move {
            // It fails only if openraft panicked, and then it has ended all the same.
            let _ = raft.shutdown().await;
        });
    }

    /// This other server forwards proposals, and is to learn of their commit at once. None: it has never followed this one.
    pub fn forwarded_by(&self, server: &str) -> Option<Proposer> {
        Some(
            self.inner
                .transport
                .commit_waiters_on(server)?
                .by_proposer(),
        )
    }

    /// Answers calls of this method by other servers. Methods of raft's own begin with `raft.`. The node keeps the handler: one that
    /// holds the node, by whatever way, would keep it alive for ever.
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

    /// Takes a snapshot now.
    pub async fn snapshot(&self) -> Result<(), ReadError> {
        self.inner
            .raft
            .trigger()
            .snapshot()
            .await
            .map_err(|_| ReadError::Stopped)
    }

    /// How many bytes are on the disk only because the newest snapshot has them: the next gives them back. Zero where there is no room for
    /// the next.
    pub fn kept_by_snapshot(&self) -> io::Result<u64> {
        if !self.inner.transport.min_free_space.takes_snapshot() {
            return Ok(0);
        }
        self.inner.machine.snapshots().kept()
    }

    /// What it has measured.
    pub fn measured(&self) -> Measured {
        let Inner {
            log,
            machine,
            transport,
            ..
        } = &*self.inner;
        let snapshot = self.inner.status.borrow().snapshot;
        Measured {
            log_syncs: log.syncs().counted(),
            applies: machine.applies().counted(),
            snapshots_taken: machine.snapshots_taken(),
            log_bytes: log.bytes_after(snapshot.map(|position| position.index)),
            clock_off_ms: transport.time.off_ms(),
        }
    }

    /// Comes to lead no more, for this server is not what the others are: it stands for no election, and is handed no leadership.
    /// It goes on voting and storing the log, which is as good as anybody's; so it does come to lead where nobody else can, for
    /// lack of what only it has. One that leads has to hand it over besides.
    pub fn step_down(&self) {
        self.inner.transport.step_down.activate();
        self.inner.raft.runtime_config().elect(false);
    }

    /// Why this server falls behind the others, if it does because its disk is full ([`NodeConfig::keep_free`]).
    pub fn lags_for_room(&self) -> Option<String> {
        self.inner.transport.min_free_space.refusal()
    }

    /// Says whether there is no majority without this server: it takes the log then as long as there is anything free. To be said again
    /// every few seconds, by who leads.
    pub fn is_needed(&self, needed: bool) {
        self.inner.transport.min_free_space.is_needed(needed);
    }

    /// What was found damaged of the log since the start, and of the snapshots that were to be sent.
    pub fn damages(&self) -> (&Damages, &Damages) {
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

    fn end(&self) {
        self.inner.end();
    }
}

impl From<Arc<Inner>> for Node {
    fn from(inner: Arc<Inner>) -> Self {
        Self { inner }
    }
}

impl Inner {
    fn end(&self) {
        self.handler_slot.close();
        self.tasks().drain(..).for_each(|task| task.abort());
    }

    fn tasks(&self) -> MutexGuard<'_, Vec<JoinHandle<()>>> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.end();
    }
}
