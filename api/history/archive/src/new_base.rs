//! Adds a base to an archive that has grown, so that a restore's time follows the live objects and not all history.
//!
//! The events before the base stay until they expire, so earlier moments can still be restored. Every release reads such an archive.

use super::chain::read_segment;
use super::write::{Source, Writer, Written, invalid_source_file};
use super::{Archive, ArchiveError, Contents, inventory};
use archive_planner::bases;
use eventstore::Digest;
use eventstore_disk::backup::{Base, Continue};

pub use archive_planner::bases::When;

/// Writes a base if one is due. `end` is the archive's end, and `hold` the earliest revision that a hold keeps.
pub async fn write(
    archive: &Archive,
    source: &dyn Source,
    end: &Written,
    hold: Option<u64>,
    when: When,
) -> Result<Option<Written>, ArchiveError> {
    let inventory = inventory::of(archive, end.cluster).await?;
    match bases::next(&inventory, end.revision, hold, when) {
        Some(revision) => write_at(archive, source, end, revision).await,
        None => Ok(None),
    }
}

/// Writes a base at the event that has revision `limit`. None: the archive or the source lacks that event.
pub(crate) async fn write_at(
    archive: &Archive,
    source: &dyn Source,
    end: &Written,
    limit: u64,
) -> Result<Option<Written>, ArchiveError> {
    let place = if limit == end.revision {
        Some((end.revision, end.digest))
    } else {
        end_of_event(archive, &archive.contents(end.cluster).await?, limit).await?
    };
    let Some((revision, digest)) = place else {
        return Ok(None);
    };
    let mut writer = Writer::new(archive, source, end.cluster);
    let mut next = Some(Continue::at(revision));
    while let Some(from) = next {
        let Some(page) = source.base_page(Some(from)).await? else {
            return Ok(None);
        };
        let head = Base::read_head(&page).map_err(invalid_source_file)?;
        if (head.beginning.revision, head.beginning.digest) != (revision, digest) {
            return Err(ArchiveError::different_history(&format!(
                "the archive and this cluster have different digests at revision {revision}"
            )));
        }
        next = writer.base_page(page).await?;
    }
    Ok(Some(writer.written))
}

/// The last revision and the digest of the archived event that contains `revision`.
async fn end_of_event(
    archive: &Archive,
    contents: &Contents,
    revision: u64,
) -> Result<Option<(u64, Digest)>, ArchiveError> {
    let mut segments = contents.segments.iter();
    let Some((_, file)) = segments.rfind(|(name, _)| name.first <= revision) else {
        return Ok(None);
    };
    let segment = read_segment(archive, file).await?;
    let mut previous = segment.head.before;
    for (event, digest) in segment.links() {
        match event {
            // An expired renewal.
            Some(event) if event.first > revision => return Ok(Some((revision, previous))),
            Some(event) if event.last >= revision => return Ok(Some((event.last, digest))),
            Some(_) | None => previous = digest,
        }
    }
    Ok(None)
}
