//! The servers' recovery bundles in a backup: `<cluster id>/recovery/<revision>-<digest>`.
//!
//! A bundle is written before the event that names it. One that the record no longer names is deleted once the backup has that event.

use super::{Archive, ArchiveError, StoredFile};
use crate::recovery_key::{Bundle, BundleEntry, BundleSet, Record};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use uuid::Uuid;

/// The files that are listed at once.
const MAX_FILES: usize = 256;

/// What a writer of the archive has done about the bundles.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SavedBundles {
    /// The archive has all bundles of the record of this revision. 0: unknown.
    pub revision: u64,
    /// Neither the source nor the archive has one of them.
    pub is_incomplete: bool,
    /// Their names, until the older files are deleted.
    names: Vec<String>,
}

impl SavedBundles {
    /// Writes those that are missing or damaged, and reads them back.
    pub async fn add(
        archive: &Archive,
        cluster: Uuid,
        set: BundleSet,
    ) -> Result<Self, ArchiveError> {
        let mut is_incomplete = false;
        for (name, file) in &set.files {
            if read(archive, cluster, name).await?.is_ok() {
                continue;
            }
            let Some(file) = file else {
                is_incomplete = true;
                continue;
            };
            let path = folder(archive, cluster).join(name.as_str());
            let is_new = archive.put_new(&path, file.clone().into()).await?;
            if !is_new && read(archive, cluster, name).await?.is_err() {
                archive
                    .remove([archive.stored(path.clone()).await?])
                    .await?;
                archive.put_new(&path, file.clone().into()).await?;
            }
            read(archive, cluster, name)
                .await?
                .map_err(ArchiveError::Refused)?;
        }
        Ok(Self {
            revision: if is_incomplete { 0 } else { set.revision },
            is_incomplete,
            names: set.files.into_keys().collect(),
        })
    }

    /// Deletes the replaced bundles, if the archive's events reach the record. Those of a later record are another writer's, and stay.
    pub async fn retire_older(
        &mut self,
        archive: &Archive,
        cluster: Uuid,
        archived: u64,
    ) -> Result<(), ArchiveError> {
        if self.is_incomplete || self.names.is_empty() || archived < self.revision {
            return Ok(());
        }
        let mut older = list(archive, cluster).await?;
        older.retain(|file| {
            let name = file.name.filename().unwrap_or_default();
            sealed_after(file).is_some_and(|after| after < self.revision)
                && self.names.iter().all(|it| it != name)
        });
        archive.remove(older).await?;
        self.names.clear();
        Ok(())
    }
}

/// The inner error says that the file is missing, or does not have the digest in its name.
pub(super) async fn read(
    archive: &Archive,
    cluster: Uuid,
    name: &str,
) -> Result<Result<Bytes, String>, ArchiveError> {
    let path = folder(archive, cluster).join(name);
    let file = match archive.stored(path.clone()).await {
        Ok(file) if file.bytes > Bundle::MAX_BYTES => Ok(Bytes::new()),
        Ok(file) => archive.read(&file).await,
        Err(error) => Err(error),
    };
    let state = match file {
        Ok(file) if name.ends_with(&BundleEntry::digest_of(&file)) => return Ok(Ok(file)),
        Ok(_) => "damaged",
        Err(error) if error.is_not_found() => "missing",
        Err(error) => return Err(error),
    };
    Ok(Err(format!("{path}: the recovery bundle is {state}")))
}

/// What is wrong with the bundles that a record names. It needs no key.
pub(super) async fn defects(
    archive: &Archive,
    record: &Record,
) -> Result<Vec<String>, ArchiveError> {
    let mut defects = Vec::new();
    for entry in record.bundles.values() {
        defects.extend(
            read(archive, record.cluster, &entry.file_name())
                .await?
                .err(),
        );
    }
    Ok(defects)
}

pub async fn has_bundles(archive: &Archive, cluster: Uuid) -> Result<bool, ArchiveError> {
    Ok(!list(archive, cluster).await?.is_empty())
}

/// Whether there is a bundle that is newer than the record of this revision.
pub(super) async fn has_later(
    archive: &Archive,
    cluster: Uuid,
    revision: u64,
) -> Result<bool, ArchiveError> {
    let files = list(archive, cluster).await?;
    Ok(files.iter().any(|it| sealed_after(it) >= Some(revision)))
}

fn sealed_after(file: &StoredFile) -> Option<u64> {
    let (after, _) = file.name.filename()?.split_once('-')?;
    after.parse().ok()
}

pub(super) async fn list(
    archive: &Archive,
    cluster: Uuid,
) -> Result<Vec<StoredFile>, ArchiveError> {
    let files = archive.store.list(Some(&folder(archive, cluster)));
    let files = files.take(MAX_FILES).map_ok(|file| StoredFile {
        name: file.location,
        bytes: file.size,
    });
    files.try_collect().await.map_err(archive.failed())
}

fn folder(archive: &Archive, cluster: Uuid) -> Path {
    archive.folder(cluster).join("recovery")
}
