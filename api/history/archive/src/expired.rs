//! The mark that an expiry leaves: `<cluster id>/expired/<revision>` says that the archive begins with the base at that revision.
//!
//! It is written before anything is deleted, and the highest one counts. Readers ignore the files before it, and writers do not replace them.

use super::{Archive, ArchiveError, Contents, READS, StoredFile};
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use std::collections::BTreeMap;
use uuid::Uuid;

const TYPE_LINE: &str = "reckon expired 1\n";
const FOLDER: &str = "expired";

/// The revision of the base before which history has expired; 0 if none has.
pub(super) async fn revision(archive: &Archive, cluster: Uuid) -> Result<u64, ArchiveError> {
    if let Some(listing) = archive.checked.listing() {
        return Ok(listing.expired);
    }
    let highest = marks(archive, cluster).await?.pop_last();
    Ok(highest.map_or(0, |(revision, _)| revision))
}

pub(super) fn name(archive: &Archive, cluster: Uuid, base: u64) -> Path {
    archive
        .folder(cluster)
        .join(FOLDER)
        .join(format!("{base:020}"))
}

/// Writes a mark, reads it back, and deletes the lower ones.
pub(super) async fn mark(archive: &Archive, cluster: Uuid, base: u64) -> Result<(), ArchiveError> {
    let name = name(archive, cluster, base);
    archive.put_new(&name, TYPE_LINE.into()).await?;
    let mut lower = marks(archive, cluster).await?;
    if lower.split_off(&base).is_empty() {
        return Err(ArchiveError::Refused(format!(
            "{name} was written, but cannot be read back; nothing was deleted"
        )));
    }
    archive.remove(lower.into_values()).await
}

async fn marks(
    archive: &Archive,
    cluster: Uuid,
) -> Result<BTreeMap<u64, StoredFile>, ArchiveError> {
    let mut marks = BTreeMap::new();
    let mut files = archive
        .store
        .list(Some(&archive.folder(cluster).join(FOLDER)));
    while let Some(file) = files.try_next().await.map_err(archive.failed())? {
        if let Some(revision) = file.location.filename().and_then(|name| name.parse().ok()) {
            let (name, bytes) = (file.location, file.size);
            marks.insert(revision, StoredFile { name, bytes });
        }
    }
    Ok(marks)
}

/// Takes out of `contents` the earlier bases, and the segments that have no event after `base`.
pub(super) async fn take_files(
    archive: &Archive,
    contents: &mut Contents,
    base: u64,
) -> Result<Vec<StoredFile>, ArchiveError> {
    let needed_by_name = contents.since(base);
    let later = contents.bases.split_off(&base);
    let earlier = std::mem::replace(&mut contents.bases, later);
    let mut files = Vec::from_iter(earlier.into_values().flat_map(BTreeMap::into_values));
    let mut candidates = contents.segments.clone();
    candidates.retain(|name, _| name.reaches() <= base);
    let ends = candidates.into_iter().map(|(name, file)| async move {
        match name.merged {
            Some(merged) => (name, Ok(merged.last)),
            None => (
                name,
                archive.segment_head(&file).await.map(|head| head.last),
            ),
        }
    });
    let mut ends = futures::stream::iter(ends).buffered(READS);
    while let Some((name, last)) = ends.next().await {
        let is_expired = match last {
            Ok(last) => last <= base,
            Err(error) if error.is_not_found() || matches!(error, ArchiveError::File { .. }) => {
                !needed_by_name.segments.contains_key(&name)
            }
            Err(error) => return Err(error),
        };
        if is_expired {
            files.extend(contents.segments.remove(&name));
        }
    }
    Ok(files)
}
