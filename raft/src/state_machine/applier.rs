//! openraft's `RaftStateMachine`, implemented over a [`Machine`].
//!
//! Batches of entries, checkpoints and installations run one at a time on the apply thread. A small batch that cannot block is applied
//! inline, which saves two thread switches.

use std::collections::BTreeSet;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use futures::{Stream, StreamExt};
use openraft::entry::RaftEntry;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::SnapshotOf;
use openraft::{OptionalSend, RaftSnapshotBuilder};
use seams::{Directory, Runtime, Worker};
use tokio::sync::{Mutex as AsyncMutex, MutexGuard as AsyncMutexGuard, watch};
use tokio::time::Instant;

use super::machine::{Applied, Committed, Machine, MachineError};
use crate::codec::{decode_membership, encode_membership, entry_bytes};
use crate::durations::DurationHistogram;
use crate::log_store::LogStore;
use crate::snapshot::{Snapshot, Snapshots};
use crate::types::{
    Entry, EntryPayload, LogId, NodeId, Position, SnapshotMeta, StoredMembership, Types,
};

/// The limits of one batch passed to the state machine.
const BATCH_ENTRIES_MAX: usize = 1_000;
const BATCH_BYTES_MAX: usize = 16 << 20;
/// The limits of a batch that is applied inline, on the runtime's thread. It is too small to delay a heartbeat noticeably.
const INLINE_ENTRIES_MAX: usize = 4;
const INLINE_BYTES_MAX: usize = 16 << 10;
/// The number of flushes before a snapshot. Each leaves the writes that arrived while it ran, and under full load the first leaves many.
const FLUSHES_AHEAD: usize = 2;

/// openraft with this state machine.
pub(crate) type Raft = openraft::Raft<Types, Applier>;

/// Adapts a [`Machine`] to openraft.
pub(crate) struct Applier {
    shared: Arc<MachineHandle>,
    /// Dropped when Raft stops. A [`Builder`] can outlive Raft, and checks this.
    running: Arc<()>,
}

/// Access to the machine, shared by the applier, the snapshot builder and the node.
pub(crate) struct MachineHandle {
    machine: Arc<Mutex<Box<dyn Machine>>>,
    worker: Box<dyn Worker>,
    /// The thread that flushes before a snapshot.
    flush_worker: Box<dyn Worker>,
    snapshots: Snapshots,
    log: LogStore,
    applied: watch::Sender<Option<Position>>,
    clock_ms: Arc<AtomicU64>,
    pub(crate) calendar_offset: crate::CalendarOffset,
    failed: watch::Sender<Option<String>>,
    /// The latency of applying a batch.
    applies: Arc<DurationHistogram>,
    snapshots_taken: AtomicU64,
    /// Held while the applied position changes.
    advancing: AsyncMutex<()>,
}

impl Applier {
    pub(crate) fn new(
        machine: Box<dyn Machine>,
        directory: Arc<dyn Directory>,
        runtime: &dyn Runtime,
        log: LogStore,
    ) -> io::Result<Self> {
        let at = machine.applied().map_err(io::Error::other)?.position;
        let clock_ms = Arc::new(AtomicU64::new(machine.clock_ms()));
        let remover = runtime.worker("snapshot-remove");
        let remover = remover.map_err(io::Error::other)?;
        let snapshots = Snapshots::open(directory, &machine.database(), remover.into())?;
        let shared = MachineHandle {
            calendar_offset: machine.calendar_offset(),
            machine: Arc::new(Mutex::new(machine)),
            worker: runtime.worker("apply").map_err(io::Error::other)?,
            flush_worker: runtime.worker("snapshot-flush").map_err(io::Error::other)?,
            snapshots,
            log,
            applied: watch::Sender::new(at),
            clock_ms,
            failed: watch::Sender::new(None),
            applies: Arc::default(),
            snapshots_taken: AtomicU64::default(),
            advancing: AsyncMutex::default(),
        };
        Ok(Self {
            shared: Arc::new(shared),
            running: Arc::default(),
        })
    }

    pub(crate) fn shared(&self) -> Arc<MachineHandle> {
        self.shared.clone()
    }
}

impl MachineHandle {
    /// Watches the position of the last applied entry.
    pub(crate) fn applied(&self) -> watch::Receiver<Option<Position>> {
        self.applied.subscribe()
    }

    /// The index of the last applied entry, or 0.
    pub(crate) fn applied_index(&self) -> u64 {
        self.applied.borrow().map_or(0, |at| at.index)
    }

    /// Waits until the entry at `index` is applied.
    pub(crate) async fn wait_applied(&self, index: u64) {
        let reached = |at: &Option<Position>| at.is_some_and(|at| at.index >= index);
        // This cannot fail, because `self` holds the sender.
        let _ = self.applied().wait_for(reached).await;
    }

    /// Keeps the applied position from changing until the guard is dropped.
    pub(crate) async fn pause(&self) -> AsyncMutexGuard<'_, ()> {
        self.advancing.lock().await
    }

    /// The clock stamped on the last entry applied here.
    pub(crate) fn clock_ms(&self) -> u64 {
        self.clock_ms.load(Ordering::Acquire)
    }

    /// Watches for the error that stopped the state machine.
    pub(crate) fn failed(&self) -> watch::Receiver<Option<String>> {
        self.failed.subscribe()
    }

    /// The latency of applying a batch.
    pub(crate) fn applies(&self) -> &DurationHistogram {
        &self.applies
    }

    /// How many snapshots were taken here since the start.
    pub(crate) fn snapshots_taken(&self) -> u64 {
        self.snapshots_taken.load(Ordering::Relaxed)
    }

    pub(crate) fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }

    /// Runs `work` on the apply thread, between two batches.
    pub(crate) async fn with<T, F>(&self, work: F) -> io::Result<T>
    where
        T: Send + 'static,
        F: FnOnce(&mut dyn Machine) -> Result<T, MachineError> + Send + 'static,
    {
        let machine = self.machine.clone();
        let job = move || {
            let mut machine = machine.lock().unwrap_or_else(PoisonError::into_inner);
            work(&mut **machine)
        };
        let result = match seams::run(&*self.worker, job).await {
            Ok(result) => result,
            Err(error) => Err(MachineError(format!("failed to apply entries: {error}"))),
        };
        result.map_err(|error| self.record_failure(error))
    }

    fn record_failure(&self, error: MachineError) -> io::Error {
        self.failed.send_if_modified(|failed| {
            let first = failed.is_none();
            failed.get_or_insert_with(|| error.to_string());
            first
        });
        io::Error::other(error)
    }

    /// Applies a batch whose entries total `bytes`.
    async fn apply(&self, batch: Vec<Committed>, bytes: usize) -> io::Result<()> {
        let Some(last) = batch.last().map(|committed| committed.position) else {
            return Ok(());
        };
        // The state may outlive unsynced entries in a crash. The log must then still have their term, for its lineage.
        let is_new_term = self.applied.borrow().is_none_or(|at| at.term != last.term);
        if is_new_term
            && self
                .log
                .unsynced_from()
                .is_some_and(|from| from <= last.index)
        {
            self.log.flush().await?;
        }
        let _advancing = self.advancing.lock().await;
        let small = batch.len() <= INLINE_ENTRIES_MAX && bytes <= INLINE_BYTES_MAX;
        let (clock, applies) = (self.clock_ms.clone(), self.applies.clone());
        let log = self.log.clone();
        let work = move |machine: &mut dyn Machine| {
            let started = Instant::now();
            record_removed_members(machine, &batch, &log)?;
            machine.apply(batch)?;
            applies.record_since(started);
            clock.store(machine.clock_ms(), Ordering::Release);
            Ok(())
        };
        let applied = if small {
            self.try_inline(work)
        } else {
            Err(work)
        };
        match applied {
            Ok(result) => result.map_err(|error| self.record_failure(error))?,
            Err(work) => self.with(work).await?,
        }
        self.applied.send_replace(Some(last));
        Ok(())
    }

    /// Runs `work` on the calling thread, or returns it unrun if it might block.
    fn try_inline<F>(&self, work: F) -> Result<Result<(), MachineError>, F>
    where
        F: FnOnce(&mut dyn Machine) -> Result<(), MachineError>,
    {
        if !self.worker.is_idle() {
            return Err(work);
        }
        match self.machine.try_lock() {
            Ok(mut machine) if machine.can_apply_without_blocking() => {
                // A panic becomes an error, as it does on the apply thread.
                let result = catch_unwind(AssertUnwindSafe(|| work(&mut **machine)));
                Ok(result.unwrap_or_else(|_| {
                    Err(MachineError(
                        "failed to apply entries: the state machine panicked".to_owned(),
                    ))
                }))
            }
            Ok(_) | Err(_) => Err(work),
        }
    }

    /// Flushes in the background, so that the snapshot has little left to flush. Taking it pauses apply, and all servers do so at the same
    /// log size.
    async fn flush_ahead(&self) -> io::Result<()> {
        let flush = self.with(|machine| Ok(machine.flusher())).await?;
        let job = move || (0..FLUSHES_AHEAD).try_for_each(|_| flush());
        let flushed = seams::run(&*self.flush_worker, job).await;
        flushed
            .unwrap_or_else(|error| {
                Err(MachineError(format!("failed to flush the state: {error}")))
            })
            .map_err(|error| self.record_failure(error))
    }

    /// Takes a temporary checkpoint for another member's rebuild. A failure to create it does not stop the node.
    pub(crate) async fn checkpoint_for_copy(
        &self,
        transfer: u64,
    ) -> io::Result<(Snapshot, Position)> {
        self.flush_ahead().await?;
        let snapshot = self.snapshots.send_copy(transfer);
        let taken = self.with(move |machine| {
            machine.flush()?;
            let position = machine.applied()?.position.unwrap_or_default();
            let created = machine.checkpoint(snapshot.name());
            Ok(created.map(|()| (snapshot, position)))
        });
        taken.await?.map_err(io::Error::other)
    }

    /// Replaces the state with a copy at the same position. Apply must be paused.
    pub(crate) async fn switch_to_copy(&self, copy: Snapshot) -> io::Result<()> {
        let snapshots = self.snapshots.clone();
        self.with(move |machine| {
            let expected = machine.applied()?.position;
            switch(machine, &copy, expected, &snapshots)
        })
        .await
    }

    /// Takes a checkpoint and publishes it as the newest snapshot.
    pub(crate) async fn take_snapshot(&self) -> io::Result<SnapshotOf<Types, Snapshot>> {
        let snapshots = self.snapshots.clone();
        // All disk I/O, including publishing, runs on the apply thread, because blocking here would stall the runtime's other tasks.
        let (meta, published) = self
            .with(move |machine| {
                machine.flush()?;
                let applied = machine.applied()?;
                let name = snapshots.name_for(applied.position);
                snapshots.discard(&name)?;
                machine.checkpoint(&name)?;
                let meta = SnapshotMeta {
                    last_log_id: applied.position.map(LogId::from),
                    last_membership: stored_membership(&applied)?,
                };
                let published = snapshots.publish(&meta, name);
                Ok((meta, published))
            })
            .await?;
        let snapshot = published?;
        self.snapshots_taken.fetch_add(1, Ordering::Relaxed);
        Ok(SnapshotOf::<Types, Snapshot> { meta, snapshot })
    }
}

/// Installs a received database, which must be at the position `expected`.
fn switch(
    machine: &mut dyn Machine,
    to: &Snapshot,
    expected: Option<Position>,
    snapshots: &Snapshots,
) -> Result<(), MachineError> {
    // The state machine owns the database from here on, even if the installation fails, because it may already have switched to it. If it
    // has not, the next start removes the database.
    to.disown();
    // Before the switch, so that the old state's damage is never attributed to the new one.
    snapshots.damages().reset();
    machine.install(to.name(), expected)
}

/// Records the members that the batch's membership entries remove.
fn record_removed_members(
    machine: &dyn Machine,
    batch: &[Committed],
    log: &LogStore,
) -> Result<(), MachineError> {
    let changes = batch.iter().filter_map(|entry| entry.membership.as_ref());
    let mut changes = changes.peekable();
    if changes.peek().is_none() {
        return Ok(());
    }
    let mut before = ids(&stored_membership(&machine.applied()?)?);
    for membership in changes {
        let membership = decode_membership(membership).map_err(|error| {
            MachineError(format!("failed to decode a committed membership: {error}"))
        })?;
        let now = ids(&membership);
        before
            .difference(&now)
            .for_each(|id| log.record_removed(*id));
        before = now;
    }
    Ok(())
}

fn ids(membership: &StoredMembership) -> BTreeSet<NodeId> {
    membership.nodes().map(|(id, _)| *id).collect()
}

fn stored_membership(applied: &Applied) -> Result<StoredMembership, MachineError> {
    decode_membership(&applied.membership)
        .map_err(|error| MachineError(format!("failed to decode the stored membership: {error}")))
}

/// Converts an entry for the state machine.
pub(crate) fn committed(entry: &Entry) -> Committed {
    let membership = entry.get_membership().map(|membership| {
        encode_membership(&StoredMembership::new(Some(entry.log_id), membership))
    });
    let payload = match &entry.payload {
        EntryPayload::Normal(payload) => Some(payload.0.clone()),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    };
    Committed {
        position: entry.log_id.into(),
        payload,
        membership,
    }
}

impl RaftStateMachine<Types> for Applier {
    type SnapshotData = Snapshot;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let applied = self.shared.with(|machine| machine.applied()).await?;
        let membership = decode_membership(&applied.membership)?;
        Ok((applied.position.map(LogId::from), membership))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        let mut batch = Vec::new();
        let mut waiting = Vec::new();
        let mut bytes = 0;
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            bytes += entry_bytes(&entry);
            batch.push(committed(&entry));
            waiting.extend(responder);
            if batch.len() >= BATCH_ENTRIES_MAX || bytes >= BATCH_BYTES_MAX {
                self.shared.apply(std::mem::take(&mut batch), bytes).await?;
                waiting.drain(..).for_each(|responder| responder.send(()));
                bytes = 0;
            }
        }
        self.shared.apply(batch, bytes).await?;
        waiting.into_iter().for_each(|responder| responder.send(()));
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder {
            shared: self.shared.clone(),
            running: Arc::downgrade(&self.running),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: Snapshot,
    ) -> Result<(), io::Error> {
        let snapshots = self.shared.snapshots.clone();
        let clock = self.shared.clock_ms.clone();
        let log = self.shared.log.clone();
        let now = ids(&meta.last_membership);
        let expected = meta.last_log_id.map(Position::from);
        let _advancing = self.shared.advancing.lock().await;
        self.shared
            .with(move |machine| {
                // A local checkpoint is copied, because it may still be sent to followers.
                let snapshot = if snapshot.is_received() {
                    snapshot
                } else {
                    snapshots.copy(&snapshot)?
                };
                let before = ids(&stored_membership(&machine.applied()?)?);
                switch(machine, &snapshot, expected, &snapshots)?;
                before
                    .difference(&now)
                    .for_each(|id| log.record_removed(*id));
                clock.store(machine.clock_ms(), Ordering::Release);
                Ok(())
            })
            .await?;
        self.shared.applied.send_replace(expected);
        // The installed database will change, so followers need a separate checkpoint.
        self.shared.take_snapshot().await?;
        Ok(())
    }

    /// Takes a new snapshot if the current one is corrupt, or is older than the log's purge point, as after a crash during an installation.
    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<Types, Snapshot>>, io::Error> {
        let Some((meta, snapshot)) = self.shared.snapshots.current()? else {
            return Ok(None);
        };
        let snapshots = &self.shared.snapshots;
        let lags = meta.last_log_id < self.shared.log.purged();
        if lags || snapshots.should_replace(&snapshot) {
            return self.shared.take_snapshot().await.map(Some);
        }
        Ok(Some(SnapshotOf::<Types, Snapshot> { meta, snapshot }))
    }
}

/// Takes a snapshot between two batches.
pub(crate) struct Builder {
    shared: Arc<MachineHandle>,
    running: Weak<()>,
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = Snapshot;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<Types, Snapshot>, io::Error> {
        self.shared.flush_ahead().await?;
        // A stopping server takes its own snapshot, and must not touch its files afterwards.
        if self.running.strong_count() == 0 {
            return Err(io::Error::other("this server has stopped"));
        }
        self.shared.take_snapshot().await
    }
}
