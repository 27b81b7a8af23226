//! Small JSON records in an archive that are renewed, such as `<cluster id>/owner/`.
//!
//! A renewal creates the next file, so of two writers only one succeeds, and nothing is overwritten. Names count down, so the newest is
//! listed first even where the old ones cannot be deleted.

use futures::TryStreamExt;
use object_store::list::PaginatedListOptions;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStoreExt};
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
        match self.newest().await? {
            0 => Ok((0, None)),
            version => Ok((version, self.read_version(version).await?)),
        }
    }

    /// One version's record, without a listing.
    pub async fn read_version<T: DeserializeOwned>(
        &self,
        version: u64,
    ) -> Result<Option<T>, ArchiveError> {
        let json = match self.archive.store.get(&self.file(version).name).await {
            Ok(found) if found.meta.size > MAX_BYTES => return Ok(None),
            Ok(found) => found.bytes().await,
            Err(object_store::Error::NotFound { .. }) => return Ok(None),
            Err(error) => Err(error),
        };
        let json = json.map_err(self.archive.failed())?;
        Ok(serde_json::from_slice(&json).ok())
    }

    async fn newest(&self) -> Result<u64, ArchiveError> {
        let is_sorted = self.archive.lists_by_name();
        // In a versioned bucket, a longer listing would pass the delete marker of every earlier version.
        if let Some(store) = self.archive.pages.as_ref().filter(|_| is_sorted) {
            let options = PaginatedListOptions {
                max_keys: Some(1),
                ..PaginatedListOptions::default()
            };
            let prefix = format!("{}/", self.folder);
            let page = store.list_paginated(Some(&prefix), options).await;
            let page = page.map_err(self.archive.failed())?;
            let first = page.result.objects.iter().find_map(version_of);
            if first.is_some() || page.page_token.is_none() {
                return Ok(first.unwrap_or(0));
            }
        }
        let mut files = self.archive.store.list(Some(&self.folder));
        let mut newest = 0;
        while let Some(file) = files.try_next().await.map_err(self.archive.failed())? {
            newest = newest.max(version_of(&file).unwrap_or(0));
            if is_sorted && newest > 0 {
                break;
            }
        }
        Ok(newest)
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

    /// Tests the store's conditional writes with a version that the caller has just written with this record.
    pub(crate) async fn probe(
        &self,
        version: u64,
        record: &impl Serialize,
    ) -> Result<(), ArchiveError> {
        let json = serde_json::to_vec(record).unwrap_or_default();
        let name = self.file(version).name;
        self.archive
            .probe_conditional_writes(&name, json.into())
            .await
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

fn version_of(file: &ObjectMeta) -> Option<u64> {
    let number: u64 = file.location.filename()?.parse().ok()?;
    (number > 0).then(|| u64::MAX - number)
}
