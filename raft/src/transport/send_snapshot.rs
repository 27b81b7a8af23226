//! InstallSnapshot on the leader: sends a snapshot in one call per chunk, and retries a lost chunk on its own.

use std::time::Duration;

use openraft::errors::{StreamingError, Unreachable};
use openraft::type_config::alias::SnapshotOf;
use seams::{FileInfo, NetworkError, RefusalCode};
use tokio::time::{Instant, sleep};

use super::bandwidth::transfer_time;
use super::client::PeerClient;
use super::messages::{SNAPSHOT_BEGIN, SNAPSHOT_CHUNK, SNAPSHOT_END, SnapshotBegin, SnapshotEnd};
use crate::codec::{self, WireVote};
use crate::min_free_space::SNAPSHOT_RETRY_INTERVAL;
use crate::snapshot::{CHUNK_BYTES, Chunk, Snapshot, digest};
use crate::types::{Types, Vote};

/// Besides the time for the message's bytes.
const CHUNK_DEADLINE: Duration = Duration::from_secs(10);
/// How long, and how often, an undelivered chunk is retried. Giving up restarts the whole transfer.
const CHUNK_RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const CHUNK_RETRY_DELAY: Duration = Duration::from_millis(250);
/// The time for the follower to sync the snapshot and open the database.
const INSTALL_DEADLINE: Duration = Duration::from_secs(120);
/// Added to that deadline per file: one sync on a slow disk. A large snapshot has thousands of files.
const SYNC_TIME_PER_FILE: Duration = Duration::from_millis(10);

impl PeerClient {
    /// Sends a snapshot, and returns the follower's vote.
    pub(super) async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: SnapshotOf<Types, Snapshot>,
    ) -> Result<Vote, StreamingError<Types>> {
        let transfer = self.transport.entropy.next_u64();
        let last = snapshot.meta.last_log_id;
        let last = last.map_or(0, |last| last.index);
        self.transport.retention.start_snapshot(self.to.id, last);
        let files = {
            let (snapshots, data) = (self.transport.snapshots.clone(), snapshot.snapshot.clone());
            self.read(move || snapshots.files(&data)).await?
        };
        let bytes = files.iter().map(|file| file.len).sum();
        self.transport
            .retention
            .set_snapshot_size(self.to.id, bytes);
        let begin = SnapshotBegin {
            transfer,
            vote: (&vote).into(),
            meta: (&snapshot.meta).into(),
            files: files
                .iter()
                .map(|file| (file.name.clone(), file.len))
                .collect(),
        };
        let begin = codec::encode(&self.transport.envelope(begin));
        let deadline = CHUNK_DEADLINE + transfer_time(begin.len());
        let started = self
            .transport
            .call_as_leader(&self.to, SNAPSHOT_BEGIN, begin, deadline);
        let peer_vote: WireVote = match started.await {
            Ok(peer_vote) => peer_vote,
            Err(error) => {
                if let NetworkError::Refused {
                    code: RefusalCode::NoSpace,
                    ..
                } = &error
                {
                    tracing::warn!(%error, "failed to send a snapshot: the follower is out of disk space; retrying later");
                    sleep(SNAPSHOT_RETRY_INTERVAL).await;
                }
                return Err(Unreachable::new(&error).into());
            }
        };
        let peer_vote = self.peer_vote(peer_vote, Some(vote));
        if peer_vote > vote {
            return Ok(peer_vote);
        }
        // Verification reads everything, so it waits until the follower has accepted the transfer.
        let (snapshots, data) = (self.transport.snapshots.clone(), snapshot.snapshot.clone());
        self.read(move || snapshots.verify(&data)).await?;
        let install_deadline = INSTALL_DEADLINE + SYNC_TIME_PER_FILE * files.len() as u32;
        for file in files {
            self.send_file(transfer, &snapshot.snapshot, &file).await?;
        }
        let end = SnapshotEnd {
            transfer,
            vote: (&vote).into(),
        };
        let peer_vote: WireVote = self.call(SNAPSHOT_END, end, install_deadline).await?;
        Ok(self.peer_vote(peer_vote, Some(vote)))
    }

    async fn send_file(
        &self,
        transfer: u64,
        snapshot: &Snapshot,
        file: &FileInfo,
    ) -> Result<(), Unreachable<Types>> {
        let mut offset = 0;
        loop {
            let (snapshots, data, name) = (
                self.transport.snapshots.clone(),
                snapshot.clone(),
                file.name.clone(),
            );
            let content = self
                .read(move || snapshots.read(&data, &name, offset))
                .await?;
            let len = content.len() as u64;
            let chunk = Chunk {
                transfer,
                file: file.name.clone(),
                offset,
                sha256: digest(&content),
                content,
            };
            self.send_chunk(chunk).await?;
            offset += len;
            if offset >= file.len || len == 0 {
                return Ok(());
            }
        }
    }

    /// Sends a chunk, with retries. If only the response was lost, the receiver accepts the duplicate.
    async fn send_chunk(&self, chunk: Chunk) -> Result<(), Unreachable<Types>> {
        let Self { transport, to, .. } = self;
        // Small files cross even a link on which the transfer restarts forever, so they show no progress.
        let is_full = chunk.content.len() == CHUNK_BYTES;
        let message = codec::encode(&transport.envelope(chunk));
        let deadline = CHUNK_DEADLINE + transfer_time(message.len());
        let started = Instant::now();
        loop {
            let sent = transport.call_encoded(to, SNAPSHOT_CHUNK, message.clone(), deadline);
            match sent.await {
                Ok(()) if !is_full => return Ok(()),
                Ok(()) => {
                    transport
                        .peers
                        .update(to.id, |it| it.last_chunk = Some(Instant::now()));
                    return Ok(());
                }
                Err(NetworkError::Unreachable { .. } | NetworkError::TimedOut { .. })
                    if started.elapsed() < CHUNK_RETRY_TIMEOUT => {}
                Err(error) => {
                    tracing::warn!(%error, "failed to send a snapshot chunk; restarting the transfer");
                    return Err(Unreachable::new(&error));
                }
            }
            sleep(CHUNK_RETRY_DELAY).await;
        }
    }

    /// Runs blocking file I/O. Errors are retryable, because a missing file means that a newer snapshot has replaced this one.
    async fn read<T, F>(&self, work: F) -> Result<T, Unreachable<Types>>
    where
        T: Send + 'static,
        F: FnOnce() -> Result<T, seams::DiskError> + Send + 'static,
    {
        match seams::run(&*self.transport.files, work).await {
            Ok(Ok(value)) => Ok(value),
            Ok(Err(error)) => Err(Unreachable::from_string(error)),
            Err(error) => Err(Unreachable::from_string(error)),
        }
    }
}
