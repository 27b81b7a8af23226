//! Small JSON records in an archive that are renewed, such as `<cluster id>/owner/`.
//!
//! A renewal creates the next file, so of two writers only one succeeds, and nothing is overwritten. Names count down, so the newest is
//! listed first even where the old ones cannot be deleted.

use futures::TryStreamExt;
use object_store::path::Path;
use serde::Serialize;
use serde::de::DeserializeOwned;
use uuid::Uuid;

use super::{Archive, ArchiveError, StoredFile};

const MAX_BYTES: u64 = 64 << 10;

pub struct Marker<'a> {
    archive: &'a Archive,
    folder: Path,
}

impl<'a> Marker<'a> {
    pub fn new(archive: &'a Archive, cluster: Uuid, kind: &str) -> Self {
        Self {
            archive,
            folder: archive.root(cluster).join(kind),
        }
    }

    /// The newest version, or 0, and its record unless that is unreadable.
    pub async fn read<T: DeserializeOwned>(&self) -> Result<(u64, Option<T>), ArchiveError> {
        let (mut files, mut newest) = (self.archive.store.list(Some(&self.folder)), (0, 0));
        while let Some(file) = files.try_next().await.map_err(self.archive.failed())? {
            if let Some(number) = file
                .location
                .filename()
                .and_then(|name| name.parse::<u64>().ok())
                .filter(|it| *it > 0)
            {
                newest = newest.max((u64::MAX - number, file.size));
                if self.archive.lists_by_name() {
                    break;
                }
            }
        }
        let (version, bytes) = newest;
        if version == 0 || bytes > MAX_BYTES {
            return Ok((version, None));
        }
        match self.archive.read(&self.file(version)).await {
            Err(error) if error.is_not_found() => Ok((version, None)),
            json => Ok((version, serde_json::from_slice(&json?).ok())),
        }
    }

    /// False if another writer has renewed that version first.
    pub async fn renew(&self, version: u64, record: &impl Serialize) -> Result<bool, ArchiveError> {
        let json = serde_json::to_vec(record).unwrap_or_default();
        let is_written = self
            .archive
            .put_new(&self.file(version + 1).name, json.into())
            .await?;
        // The previous version stays, for a reader that has just listed it.
        if is_written
            && version > 1
            && let Err(error) = self.archive.remove([self.file(version - 1)]).await
        {
            tracing::debug!(%error, "failed to delete an old marker");
        }
        Ok(is_written)
    }

    fn file(&self, version: u64) -> StoredFile {
        StoredFile {
            name: self
                .folder
                .clone()
                .join(format!("{:020}", u64::MAX - version)),
            bytes: 0,
        }
    }
}
