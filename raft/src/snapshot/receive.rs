//! Receives one snapshot at a time into a database of its own, and hands it over when every file is complete and synced.

use std::collections::BTreeMap;
use std::io;

use super::chunk::Chunk;
use super::handle::{Snapshot, warn_not_removed};
use super::incoming::IncomingSnapshot;
use super::meta::WireSnapshotMeta;
use super::{RECEIVED_PREFIX, Snapshots, State};
use crate::types::SnapshotMeta;

/// The most files in a snapshot; a billion events take 200,000. At the limit the receiver needs about 100 MiB, and the list just fits into
/// one message.
pub(super) const FILES_MAX: usize = 500_000;
/// The number of past transfers remembered. A delayed message is never nearly that many transfers late.
const RECENT_TRANSFERS_MAX: usize = 64;

impl Snapshots {
    /// Starts to receive a snapshot, if `fits` accepts its size. Blocks while it removes any unfinished one. A transfer starts only once,
    /// because a late duplicate must not touch what has since become the state machine's database.
    pub(crate) fn begin_receive(
        &self,
        transfer: u64,
        meta: WireSnapshotMeta,
        files: Vec<(String, u64)>,
        fits: impl FnOnce(u64) -> Result<(), String>,
    ) -> io::Result<()> {
        if files.len() > FILES_MAX {
            return Err(io::Error::other(format!(
                "a snapshot of {} files exceeds the limit of {FILES_MAX}",
                files.len()
            )));
        }
        let name = format!("{RECEIVED_PREFIX}{transfer:016x}");
        let mut state = self.lock();
        if state.incoming(transfer).is_ok() {
            return Ok(());
        }
        if state.recent_transfers.contains(&name) {
            return Err(io::Error::other(format!(
                "snapshot transfer {transfer:016x} has already ended"
            )));
        }
        let before = state.incoming.take();
        drop(state);
        if let Some(before) = before {
            // Removed now, outside the lock, because the new snapshot may need its space.
            before.snapshot.disown();
            let removed = self.directory.remove(before.snapshot.name());
            removed.unwrap_or_else(warn_not_removed);
        }
        let bytes = files
            .iter()
            .fold(0, |sum: u64, (_, len)| sum.saturating_add(*len));
        fits(bytes).map_err(|why| io::Error::new(io::ErrorKind::StorageFull, why))?;
        let snapshot = Snapshot::new(&self.directory, &self.remover, name.clone(), true);
        let expected = files.into_iter().collect::<BTreeMap<_, _>>();
        let incoming = IncomingSnapshot {
            transfer,
            meta,
            expected,
            received: BTreeMap::new(),
            snapshot,
        };
        let mut state = self.lock();
        state.recent_transfers.truncate(RECENT_TRANSFERS_MAX - 1);
        state.recent_transfers.push_front(name);
        state.incoming = Some(incoming);
        Ok(())
    }

    /// Verifies and stores the next chunk of a file.
    pub(crate) fn receive_chunk(&self, chunk: &Chunk) -> io::Result<()> {
        let mut state = self.lock();
        let incoming = state.incoming(chunk.transfer)?;
        incoming.write_chunk(chunk, &*self.directory)
    }

    /// Finishes a transfer: checks that all files are complete, and syncs them.
    pub(crate) fn finish_receive(&self, transfer: u64) -> io::Result<(SnapshotMeta, Snapshot)> {
        let incoming = {
            let mut state = self.lock();
            state.incoming(transfer)?.check_complete()?;
            state.incoming.take().ok_or_else(|| unknown(transfer))?
        };
        self.directory
            .sync(incoming.snapshot.name())
            .map_err(io::Error::other)?;
        Ok((incoming.meta.try_into()?, incoming.snapshot))
    }
}

impl State {
    fn incoming(&mut self, transfer: u64) -> io::Result<&mut IncomingSnapshot> {
        self.incoming
            .as_mut()
            .filter(|incoming| incoming.transfer == transfer)
            .ok_or_else(|| unknown(transfer))
    }
}

fn unknown(transfer: u64) -> io::Error {
    io::Error::other(format!(
        "snapshot transfer {transfer:016x} is not in progress"
    ))
}
