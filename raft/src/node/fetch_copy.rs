//! The first half of a rebuild: downloads a checkpoint of another member's state into a database of its own.
//!
//! The state in use, the log and the vote are not touched. A copy that is dropped, or left by a crash, is removed.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use seams::Network;
use seams::{DiskError, NetworkError, Peer, Worker, WorkerError};
use tokio::time::{Instant, sleep, timeout};

use super::Node;
use crate::codec;
use crate::snapshot::{CHUNK_BYTES, Chunk, Snapshot, digest};
use crate::state_machine::MachineError;
use crate::transport::messages::{
    COPY_BEGIN, COPY_END, COPY_READ, CopyBegin, CopyOffer, CopyRead, Message,
};
use crate::transport::{TransportShared, transfer_time};
use crate::types::Position;

const CALL_DEADLINE: Duration = Duration::from_secs(10);
const END_DEADLINE: Duration = Duration::from_secs(1);
/// How long a call to an unreachable donor is retried. Giving up restarts the whole transfer.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause before a retry, and between two questions whether the checkpoint is ready.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// Why a rebuild was abandoned. The state in use is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum RebuildError {
    #[error(transparent)]
    Network(#[from] NetworkError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Worker(#[from] WorkerError),
    #[error(transparent)]
    Machine(#[from] MachineError),
    #[error("{0}")]
    Abandoned(String),
}

/// A complete and synced copy of another member's state. While it exists, the log after its position is retained.
pub struct StateCopy {
    pub(super) snapshot: Snapshot,
    pub(super) position: Position,
    _log: RetainedLog,
}

impl StateCopy {
    /// The name of its database in the data directory.
    pub fn database(&self) -> &str {
        self.snapshot.name()
    }
}

struct RetainedLog(Arc<TransportShared>);

impl Drop for RetainedLog {
    fn drop(&mut self) {
        self.0.retention.retain_for_rebuild(None);
    }
}

impl Node {
    /// Downloads a copy of `donor`'s state, and writes it on `worker`. Before each chunk, `admit` gets the bytes received and the total,
    /// and may abandon the transfer. Only one copy may exist at a time.
    pub async fn fetch_copy(
        &self,
        donor: &Peer,
        worker: &dyn Worker,
        admit: &(dyn Fn(u64, u64) -> Result<(), String> + Sync),
    ) -> Result<StateCopy, RebuildError> {
        let transport = &self.inner.transport;
        let begin = CopyBegin {
            transfer: transport.entropy.next_u64(),
            min_index: self.inner.machine.applied_index(),
        };
        let retention = &transport.retention;
        retention.retain_for_rebuild(Some(begin.min_index));
        let log = RetainedLog(transport.clone());
        let fetched = download(transport, donor, begin, worker, admit).await;
        // If this call is lost, the donor ends the transfer after a time-out.
        let ended = transport.call::<_, ()>(donor, COPY_END, begin.transfer, END_DEADLINE);
        let _ = ended.await;
        let (snapshot, position) = fetched?;
        let (snapshots, received) = (transport.snapshots.clone(), snapshot.clone());
        seams::run(worker, move || snapshots.sync(&received)).await??;
        Ok(StateCopy {
            snapshot,
            position,
            _log: log,
        })
    }
}

async fn download(
    transport: &TransportShared,
    donor: &Peer,
    begin: CopyBegin,
    worker: &dyn Worker,
    admit: &(dyn Fn(u64, u64) -> Result<(), String> + Sync),
) -> Result<(Snapshot, Position), RebuildError> {
    let CopyOffer { position, files } = loop {
        let ask = || transport.call(donor, COPY_BEGIN, begin, CALL_DEADLINE);
        match retried::<Option<CopyOffer>, _>(ask).await? {
            Some(offer) => break offer,
            None => sleep(RETRY_DELAY).await,
        }
    };
    let sizes = files.iter().map(|(_, len)| *len);
    let (mut received, total) = (0, sizes.fold(0, u64::saturating_add));
    let snapshot = transport.snapshots.receive_copy(begin.transfer);
    for (file, len) in files {
        let mut offset = 0;
        loop {
            admit(received, total).map_err(RebuildError::Abandoned)?;
            let read = CopyRead {
                transfer: begin.transfer,
                file: file.clone(),
                offset,
            };
            let chunk = retried(|| read_chunk(transport, donor, &read)).await?;
            let bytes = chunk.content.len() as u64;
            let fits = offset + bytes <= len && (bytes > 0 || len == 0);
            if !fits || digest(&chunk.content) != chunk.sha256 {
                let why =
                    format!("the chunk of {file} at byte {offset} has a wrong size or SHA-256");
                return Err(RebuildError::Abandoned(why));
            }
            let (snapshots, into) = (transport.snapshots.clone(), snapshot.clone());
            let write = move || snapshots.append(&into, &read.file, read.offset, &chunk.content);
            seams::run(worker, write).await??;
            (offset, received) = (offset + bytes, received + bytes);
            if offset == len {
                break;
            }
        }
    }
    Ok((snapshot, position))
}

/// The chunk comes as a stream, because a call's response would share its connection with the heartbeats.
async fn read_chunk(
    transport: &TransportShared,
    donor: &Peer,
    read: &CopyRead,
) -> Result<Chunk, NetworkError> {
    let request = codec::encode(&Message {
        from: transport.known_peers.me().clone(),
        body: read,
    });
    let unreachable = |reason: String| NetworkError::Unreachable {
        peer: donor.to_string(),
        reason,
    };
    let network = &transport.network;
    let opened = network.stream(donor, COPY_READ, request, CALL_DEADLINE);
    let mut stream = opened.await?;
    let deadline = CALL_DEADLINE + transfer_time(CHUNK_BYTES);
    let item = timeout(deadline, stream.next()).await.ok().flatten();
    let bytes = item.ok_or_else(|| unreachable("it sent no chunk".to_owned()))??;
    codec::decode(&bytes).map_err(|error| unreachable(error.to_string()))
}

async fn retried<T, F>(call: impl Fn() -> F) -> Result<T, NetworkError>
where
    F: Future<Output = Result<T, NetworkError>>,
{
    // The retries count from the first failure, because one call for a chunk may take longer than all of them.
    let mut give_up_at = None;
    loop {
        let result = call().await;
        let Err(NetworkError::Unreachable { .. } | NetworkError::TimedOut { .. }) = &result else {
            return result;
        };

        let now = Instant::now();
        let deadline = *give_up_at.get_or_insert(now + RETRY_TIMEOUT);
        if now >= deadline {
            return result;
        }
        sleep(RETRY_DELAY).await;
    }
}
