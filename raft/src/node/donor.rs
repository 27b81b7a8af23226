//! The healthy side of a rebuild: takes a checkpoint for one damaged member at a time, verifies it, and serves its files.
//!
//! Any member can be the donor. The receiver pulls, so a checkpoint that it stops asking for is removed.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use seams::{Refusal, RefusalCode};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::snapshot::{Chunk, Snapshot, digest};
use crate::state_machine::MachineHandle;
use crate::transport::TransportShared;
use crate::transport::messages::{CopyBegin, CopyOffer, CopyRead};
use crate::types::NodeId;

/// A transfer ends when its receiver has been silent for this long. That is more than a chunk takes on the slowest link.
const IDLE_TIMEOUT: Duration = Duration::from_secs(40);
/// How long this server may take to apply the entry that the receiver asks for.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

type Slot = Mutex<Option<Transfer>>;

pub(crate) struct Donor {
    machine: Arc<MachineHandle>,
    transport: Arc<TransportShared>,
    current: Arc<Slot>,
}

struct Transfer {
    id: u64,
    receiver: NodeId,
    last_call: Instant,
    /// `None` while the checkpoint is being taken and verified.
    prepared: Option<Result<(Snapshot, CopyOffer), String>>,
    task: AbortHandle,
}

impl Drop for Transfer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Donor {
    pub(crate) fn new(machine: Arc<MachineHandle>, transport: Arc<TransportShared>) -> Self {
        Self {
            machine,
            transport,
            current: Arc::default(),
        }
    }

    /// Starts a transfer, or reports on it: `None` until the checkpoint has been verified. A receiver's new transfer replaces its old one.
    pub(crate) fn begin(
        &self,
        receiver: NodeId,
        begin: CopyBegin,
    ) -> Result<Option<CopyOffer>, Refusal> {
        let mut current = lock(&self.current);
        match &mut *current {
            Some(transfer) if transfer.id == begin.transfer => {
                transfer.last_call = Instant::now();
                return match &transfer.prepared {
                    None => Ok(None),
                    Some(Ok((_, offer))) => Ok(Some(offer.clone())),
                    Some(Err(why)) => Err(failed(why)),
                };
            }
            Some(transfer) if transfer.receiver != receiver => {
                let why = format!("a copy is being sent to server {}", transfer.receiver);
                return Err(Refusal::new(RefusalCode::Busy, why));
            }
            Some(_) | None => {}
        }
        let preparing = prepare(self.machine.clone(), self.transport.clone(), begin);
        let task = supervise(Arc::downgrade(&self.current), begin.transfer, preparing);
        *current = Some(Transfer {
            id: begin.transfer,
            receiver,
            last_call: Instant::now(),
            prepared: None,
            task: tokio::spawn(tasks::finite("raft-donor", task)).abort_handle(),
        });
        Ok(None)
    }

    /// Reads one chunk of a verified checkpoint.
    pub(crate) async fn read(&self, read: CopyRead) -> Result<Chunk, Refusal> {
        let snapshot = self.checkpoint(read.transfer);
        let snapshot = snapshot.ok_or_else(|| failed("the transfer is not in progress"))?;
        let snapshots = self.transport.snapshots.clone();
        let job = move || {
            let content = snapshots.read(&snapshot, &read.file, read.offset);
            content.map(|content| Chunk {
                transfer: read.transfer,
                file: read.file,
                offset: read.offset,
                sha256: digest(&content),
                content,
            })
        };
        let chunk = seams::run(&*self.transport.files, job).await;
        chunk.map_err(failed)?.map_err(failed)
    }

    /// Ends a transfer, and removes its checkpoint.
    pub(crate) fn end(&self, id: u64) {
        lock(&self.current).take_if(|transfer| transfer.id == id);
    }

    fn checkpoint(&self, id: u64) -> Option<Snapshot> {
        let mut current = lock(&self.current);
        let transfer = current.as_mut().filter(|transfer| transfer.id == id)?;
        transfer.last_call = Instant::now();
        let (snapshot, _) = transfer.prepared.as_ref()?.as_ref().ok()?;
        Some(snapshot.clone())
    }
}

/// Takes and verifies the checkpoint. Corruption is recorded as this server's own damage.
async fn prepare(
    machine: Arc<MachineHandle>,
    transport: Arc<TransportShared>,
    begin: CopyBegin,
) -> Result<(Snapshot, CopyOffer), String> {
    let caught_up = timeout(CATCH_UP_TIMEOUT, machine.wait_applied(begin.min_index));
    if caught_up.await.is_err() {
        return Err(format!("it has not applied log entry {}", begin.min_index));
    }
    if !transport.min_free_space.can_take_snapshot() {
        return Err("it has no disk space for a checkpoint".to_owned());
    }
    let taken = machine.checkpoint_for_copy(begin.transfer).await;
    let (snapshot, position) = taken.map_err(|error| error.to_string())?;
    let snapshots = transport.snapshots.clone();
    let job = move || {
        snapshots.verify(&snapshot)?;
        let files = snapshots.files(&snapshot)?.into_iter();
        let files = files.map(|file| (file.name, file.len)).collect();
        Ok::<_, seams::DiskError>((snapshot, CopyOffer { position, files }))
    };
    let verified = seams::run(&*transport.files, job).await;
    let verified = verified.map_err(|error| error.to_string())?;
    verified.map_err(|error| error.to_string())
}

/// Stores the result of the preparation, and later ends the transfer if its receiver is gone.
async fn supervise(
    slot: Weak<Slot>,
    id: u64,
    preparing: impl Future<Output = Result<(Snapshot, CopyOffer), String>>,
) {
    let prepared = preparing.await;
    if let Some(slot) = slot.upgrade()
        && let Some(transfer) = lock(&slot).as_mut().filter(|transfer| transfer.id == id)
    {
        transfer.prepared = Some(prepared);
    }
    // Dropping the transfer aborts this task.
    loop {
        sleep(IDLE_TIMEOUT / 4).await;
        let Some(slot) = slot.upgrade() else { return };
        lock(&slot).take_if(|transfer| transfer.last_call.elapsed() >= IDLE_TIMEOUT);
    }
}

fn lock(slot: &Slot) -> MutexGuard<'_, Option<Transfer>> {
    slot.lock().unwrap_or_else(PoisonError::into_inner)
}

fn failed(why: impl ToString) -> Refusal {
    Refusal::new(RefusalCode::Failed, why.to_string())
}
