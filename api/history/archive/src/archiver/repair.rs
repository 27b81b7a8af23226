//! Mends what the prover has found: archives the lost events again, or writes a base that makes them unnecessary.

use eventstore_disk::backup::Continue;
use replica::Replica;

use crate::read_back::are_sound;
use crate::reports::Damage;
use crate::write::{Writer, write};
use crate::{Archive, ArchiveError, Source, holes};

/// `archive` must be [remembering](Archive::remembering). `base`: a revision of the event at which to write a base.
pub(super) async fn repair(
    archive: &Archive,
    replica: &Replica,
    source: &dyn Source,
    damage: &Damage,
    base: Option<u64>,
) -> Result<(), ArchiveError> {
    tracing::warn!(
        why = damage.why,
        "repairing the archive from the retained history"
    );
    let cluster = replica.view().cluster;
    let is_named = |name: &str| damage.files.iter().any(|it| it == name);
    let mut files = archive.contents(cluster).await?.into_files();
    files.retain(|file| file.name.filename().is_some_and(is_named));
    // The scans below leave out the files that this finds damaged.
    are_sound(archive, files).await?;
    if let Some(revision) = base {
        let revision = replica.store().event_end(revision);
        let revision = revision.map_err(|error| ArchiveError::Source(error.to_string()))?;
        let first_page = source.base_page(Some(Continue::at(revision))).await?;
        Writer::new(archive, source, cluster)
            .pages(first_page)
            .await?;
    }
    write(archive, source, None, |_| {}).await?;
    holes::fill(archive, source, replica.store().horizon()).await?;
    Ok(())
}
