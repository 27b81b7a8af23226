//! Loads as much of a backup as can be read, so that damage after a moment does not prevent its recovery.

use seams::Directory;

use super::{RestoreOptions, failed, plan, refused, scan};
use archive::later::{self, Later};
use archive::{Archive, ArchiveError, Chains, Loaded, Moment, Progress, Until};

/// What an unreadable part of a backup means for a recovery.
pub const MAY_COME_BACK: &str = "certificates that were revoked there, token keys that were retired and a recovery key that was replaced are valid again, and shreds are forgotten";

/// Loads up to the first damaged file after the moment, and reads the records beyond it, if there are any files.
pub(super) async fn load(
    archive: &Archive,
    (mut chains, moment): (Chains, Moment),
    (directory, database): (&dyn Directory, &str),
    asked: &RestoreOptions,
    on_progress: impl Fn(Progress),
) -> Result<(Chains, Loaded, Option<Later>), ArchiveError> {
    let (cluster, highest) = (chains.cluster, chains.highest);
    let (mut chains, loaded) = loop {
        match chains
            .load(
                archive,
                (moment, Until::EndOfChain),
                directory,
                database,
                &on_progress,
            )
            .await
        {
            // Each file is noted only once, which bounds the loop.
            Err(error) if archive.note_damage(&error) => {
                tracing::warn!(%error, "loading the backup again without a damaged file")
            }
            loaded => break loaded?,
        }
        directory.remove(database).map_err(failed)?;
        chains = scan(archive, asked).await?.0;
    };
    chains.highest = chains.highest.max(highest);
    if chains.highest <= loaded.view.revision {
        return Ok((chains, loaded, None));
    }
    let later = later::read(
        archive,
        cluster,
        (&loaded.view, chains.highest),
        plan::never_goes_back,
    )
    .await?;
    if !later.unreadable.is_empty() && !asked.accepts_unreadable {
        let ranges = Vec::from_iter(later.unreadable.iter().map(ToString::to_string)).join(", ");
        return Err(refused(format!(
            "that moment can be recovered, but {ranges} after it cannot be read: {MAY_COME_BACK}. To go on, use 'reckon recover --accept-unreadable', and repeat those steps afterwards"
        )));
    }
    Ok((chains, loaded, Some(later)))
}
