//! Reads whole the files that a recovery of the archive's end would load.

use futures::{StreamExt, TryStreamExt};
use uuid::Uuid;

use super::chain::{read_page, read_segment};
use super::chains::MAX_SCANS;
use super::{Archive, ArchiveError, Chains, Moment, READS, StoredFile};

/// Returns a scan whose newest chain has only sound files. `archive` must be [remembering](Archive::remembering), and so reads each once.
pub async fn newest_chain(archive: &Archive, cluster: Uuid) -> Result<Chains, ArchiveError> {
    let mut scans = 1;
    loop {
        let chains = Chains::from_latest_base(archive, cluster, Moment::End).await?;
        let mut unread = chains
            .newest()
            .map_or_else(Vec::new, |chain| chain.files().cloned().collect());
        unread.retain(|file| archive.checked.read_at(file).is_none());
        if are_sound(archive, unread).await? {
            return Ok(chains);
        }
        scans += 1;
        if scans > MAX_SCANS {
            return Err(ArchiveError::Source(
                "the archive's files keep changing while they are read".to_owned(),
            ));
        }
    }
}

/// False if one is damaged or gone.
pub(super) async fn are_sound(
    archive: &Archive,
    files: Vec<StoredFile>,
) -> Result<bool, ArchiveError> {
    let reads = files.into_iter().map(|file| async move {
        let read = if file.is_page() {
            read_page(archive, &file).await.map(drop)
        } else {
            read_segment(archive, &file).await.map(drop)
        };
        match read {
            Err(error) if error.is_not_found() || matches!(error, ArchiveError::File { .. }) => {
                Ok(false)
            }
            read => read.map(|()| true),
        }
    });
    let results: Vec<bool> = futures::stream::iter(reads)
        .buffered(READS)
        .try_collect()
        .await?;
    Ok(!results.contains(&false))
}
