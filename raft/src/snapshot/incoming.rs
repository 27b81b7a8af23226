//! Assembles the files of one incoming snapshot from verified chunks.

use std::collections::BTreeMap;
use std::io;

use seams::Directory;

use super::chunk::{Chunk, digest};
use super::handle::Snapshot;
use super::meta::WireSnapshotMeta;

/// A snapshot that is being received.
pub(super) struct IncomingSnapshot {
    pub(super) transfer: u64,
    pub(super) meta: WireSnapshotMeta,
    /// Name and length of each file.
    pub(super) expected: BTreeMap<String, u64>,
    pub(super) received: BTreeMap<String, u64>,
    pub(super) snapshot: Snapshot,
}

impl IncomingSnapshot {
    pub(super) fn write_chunk(
        &mut self,
        chunk: &Chunk,
        directory: &dyn Directory,
    ) -> io::Result<()> {
        let refuse = |why: &str| {
            Err(io::Error::other(format!(
                "{} at {}: {why}",
                chunk.file, chunk.offset
            )))
        };
        let Some(len) = self.expected.get(&chunk.file) else {
            return refuse("not a file of this snapshot");
        };
        if digest(&chunk.content) != chunk.sha256 {
            return refuse("its SHA-256 does not match");
        }
        let end = chunk.offset.saturating_add(chunk.content.len() as u64);
        if end > *len {
            return refuse("longer than announced");
        }
        let received = self.received.get(&chunk.file);
        if received.is_some_and(|upto| chunk.offset < *upto) {
            // A duplicate, from a lost response or from the network. Rewriting it could discard the chunks after it.
            let (name, len) = (self.snapshot.name(), chunk.content.len());
            let stored = directory.read_at(name, &chunk.file, chunk.offset, len);
            if stored.map_err(io::Error::other)? != chunk.content {
                return refuse("differs from the chunk already received");
            }
            return Ok(());
        }
        directory
            .append_at(
                self.snapshot.name(),
                &chunk.file,
                chunk.offset,
                &chunk.content,
            )
            .map_err(io::Error::other)?;
        self.received.insert(chunk.file.clone(), end);
        Ok(())
    }

    pub(super) fn check_complete(&self) -> io::Result<()> {
        match self
            .expected
            .iter()
            .find(|(file, len)| self.received.get(*file) != Some(len))
        {
            None => Ok(()),
            Some((file, len)) => Err(io::Error::other(format!(
                "{file} is not complete: {len} bytes were announced"
            ))),
        }
    }
}
