//! The leader mends what the prover has found: it archives the lost events again, or writes a base that makes them unnecessary.

use std::time::Duration;

use eventstore_disk::backup::Continue;
use replica::Replica;
use tokio::time::Instant;

use super::read_back::are_sound;
use super::reports::Damage;
use super::status::{SharedStatus, update};
use super::write::Writer;
use super::{Archive, ArchiveError, Source, Written, holes, write};

/// The wait before the same damage is tried again. It doubles, because pruned history cannot be repaired.
const FIRST_DELAY: Duration = Duration::from_secs(90);
const MAX_DELAY: Duration = Duration::from_secs(6 * 3_600);

#[derive(Default)]
pub(super) struct Repairs {
    last: Option<(Damage, Instant, Duration)>,
}

impl Repairs {
    /// Returns the archive's new end, if a repair was due and succeeded. A failure must not hold up new events.
    pub async fn attempt(
        &mut self,
        archive: &Archive,
        replica: &Replica,
        source: &dyn Source,
        shared: &SharedStatus,
    ) -> Option<Written> {
        let Some(damage) = update(shared, |it| it.reports.finding.clone())?.0.damage else {
            self.last = None;
            return None;
        };
        let delay = match self.last.as_ref().filter(|(last, ..)| *last == damage) {
            Some((_, at, delay)) if at.elapsed() < *delay => return None,
            Some((.., delay)) => MAX_DELAY.min(*delay * 2),
            None => FIRST_DELAY,
        };
        tracing::warn!(
            why = damage.why,
            "repairing the archive from the retained history"
        );
        let repaired = repair(&archive.remembering(), replica, source, &damage).await;
        if !repaired.as_ref().is_err_and(ArchiveError::is_transient) {
            self.last = Some((damage, Instant::now(), delay));
        }
        repaired
            .inspect_err(|error| tracing::warn!(%error, "failed to repair the archive; retrying"))
            .ok()
    }
}

async fn repair(
    archive: &Archive,
    replica: &Replica,
    source: &dyn Source,
    damage: &Damage,
) -> Result<Written, ArchiveError> {
    let view = replica.view();
    let mut files = archive.contents(view.cluster).await?.into_files();
    files.retain(|file| {
        damage
            .files
            .iter()
            .any(|name| Some(&**name) == file.name.filename())
    });
    are_sound(archive, files).await?;
    if damage.needs_base {
        // As in `new_base`, no base follows a hold. The keys come first, as for any file.
        let revision = replica
            .store()
            .event_end(view.retention.floor().unwrap_or(view.revision));
        let revision = revision.map_err(|error| ArchiveError::Source(error.to_string()))?;
        if let Some(end) = write::find_end(archive, view.cluster, view.revision).await? {
            write(archive, source, Some(&end), |_| {}).await?;
        }
        Writer::new(archive, source, view.cluster)
            .pages(source.base_page(Some(Continue::at(revision))).await?)
            .await?;
    }
    let end = write(archive, source, None, |_| {}).await?;
    holes::fill(archive, source, replica.store().horizon()).await?;
    Ok(end)
}
