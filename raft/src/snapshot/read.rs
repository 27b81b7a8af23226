//! Reads a snapshot to send or copy it. It is verified in full first, so that corruption does not spread.

use bytes::Bytes;
use seams::{DiskError, FileInfo};

use super::chunk::CHUNK_BYTES;
use super::handle::Snapshot;
use super::{RECEIVED_PREFIX, Snapshots};

impl Snapshots {
    /// Verifies a whole snapshot just before it is sent or installed. Blocks. Nothing else would detect corruption: the receiver reads only
    /// current objects, not history, and the chunks' digests are computed from the bytes read here.
    pub(crate) fn verify(&self, snapshot: &Snapshot) -> Result<(), DiskError> {
        if snapshot.is_corrupt() {
            let what = format!("snapshot {}", snapshot.name());
            return Err(DiskError::corrupt(what, "an earlier verification failed"));
        }
        let verified = snapshot.directory().verify(snapshot.name());
        verified.inspect_err(|error| {
            if error.is_corrupt() {
                snapshot.mark_corrupt();
                self.damages.record(error);
            }
        })
    }

    /// A snapshot's files, to be sent.
    pub(crate) fn files(&self, snapshot: &Snapshot) -> Result<Vec<FileInfo>, DiskError> {
        let mut files = snapshot.directory().files(snapshot.name())?;
        // RocksDB's info logs and lock file are not part of the database.
        files.retain(|file| !file.name.starts_with("LOG") && file.name != "LOCK");
        Ok(files)
    }

    pub(crate) fn read(
        &self,
        snapshot: &Snapshot,
        file: &str,
        offset: u64,
    ) -> Result<Bytes, DiskError> {
        snapshot
            .directory()
            .read_at(snapshot.name(), file, offset, CHUNK_BYTES)
    }

    /// A copy of a checkpoint, as if it had been received.
    pub(crate) fn copy(&self, snapshot: &Snapshot) -> Result<Snapshot, DiskError> {
        self.verify(snapshot)?;
        let name = format!("{RECEIVED_PREFIX}{}", snapshot.name());
        self.directory.remove(&name)?;
        let copy = Snapshot::new(&self.directory, &self.remover, name, true);
        for file in self.files(snapshot)? {
            let mut offset = 0;
            loop {
                let content = self.read(snapshot, &file.name, offset)?;
                self.directory
                    .append_at(copy.name(), &file.name, offset, &content)?;
                offset += content.len() as u64;
                if content.is_empty() || offset >= file.len {
                    break;
                }
            }
        }
        self.directory.sync(copy.name())?;
        Ok(copy)
    }
}
