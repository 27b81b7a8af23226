//! Keeps every history of one cluster, as after a rollback or a copy of its disks: `<cluster id>/branches/<number>/`.
//!
//! A branch is a whole archive that shares no file with the others. A URL names one with `#branch=NUMBER`, and the first with `#branch=main`.

use eventstore_disk::backup::Segment;
use uuid::Uuid;

use super::store::{BRANCH_SELECTOR, BRANCHES, MAIN_BRANCH};
use super::tail::Tail;
use super::write::{find_end, invalid_source_file};
use super::{Archive, ArchiveError, Next, Source};

const MAX_BRANCHES: usize = 64;

async fn numbers(archive: &Archive, cluster: Uuid) -> Result<Vec<u32>, ArchiveError> {
    let listed = archive
        .store
        .list_with_delimiter(Some(&archive.root(cluster).join(BRANCHES)))
        .await;
    let folders = listed.map_err(archive.failed())?.common_prefixes;
    let mut numbers = Vec::from_iter(folders.iter().filter_map(|it| it.filename()?.parse().ok()));
    numbers.sort_unstable();
    Ok(numbers)
}

/// Oldest first. It is `archive` alone if that has no branches, or names one.
pub async fn all(archive: &Archive, cluster: Uuid) -> Result<Vec<Archive>, ArchiveError> {
    let numbers = numbers(archive, cluster).await?;
    if numbers.is_empty() || archive.branch().is_some() {
        return Ok(vec![archive.clone()]);
    }
    let names = [MAIN_BRANCH.to_owned()]
        .into_iter()
        .chain(numbers.iter().map(u32::to_string));
    Ok(names.map(|name| archive.on_branch(Some(&name))).collect())
}

/// Fails if the reader has to choose a branch.
pub(super) async fn require_one(archive: &Archive, cluster: Uuid) -> Result<(), ArchiveError> {
    let all = all(archive, cluster).await?;
    if all.len() == 1 {
        return Ok(());
    }
    let mut choices = Vec::new();
    for branch in &all {
        if let Some((time, revision)) = Tail::read(branch, cluster, &[super::lineage::key()])
            .await?
            .end
        {
            choices.push(format!(
                "'{}' (up to {}, revision {revision})",
                branch.url,
                time.milli()
            ));
        }
    }
    Err(ArchiveError::Refused(format!(
        "the history of cluster {cluster} has diverged, because its disks were copied or rolled back; choose a branch by its URL: {}",
        choices.join(", ")
    )))
}

/// Whether the source's history includes the archive's end. None: that is pruned or unreadable, or the archive is empty.
pub async fn continues(
    archive: &Archive,
    source: &dyn Source,
) -> Result<Option<bool>, ArchiveError> {
    let near = source.end().await?.revision;
    let Some(end) = find_end(archive, source.cluster().await?, near).await? else {
        return Ok(None);
    };
    let own = source.end().await?;
    match source.segment_after(end.revision).await {
        Ok(Next::Segment(file)) => Ok(Some(
            Segment::read_head(&file)
                .map_err(invalid_source_file)?
                .before
                == end.digest,
        )),
        Ok(Next::Nothing) => {
            Ok((own.revision == end.revision).then_some(own.digest == end.digest.to_string()))
        }
        Ok(Next::Pruned) => Ok(None),
        Err(ArchiveError::Diverged(_)) => Ok(Some(false)),
        Err(error) => Err(error),
    }
}

/// The newest branch that the source may continue, or else a new one.
///
/// A branch whose end is pruned cannot be compared. It is not taken if a newer one has diverged, because the source may have left it for that one.
pub async fn for_writing(archive: &Archive, source: &dyn Source) -> Result<Archive, ArchiveError> {
    if archive.branch().is_some() {
        return Ok(archive.clone());
    }
    let (cluster, mut possible) = (source.cluster().await?, None);
    let mut has_diverged = false;
    for branch in all(archive, cluster).await?.into_iter().rev() {
        match continues(&branch, source).await? {
            Some(true) => return Ok(branch),
            Some(false) => has_diverged = true,
            None if has_diverged => {}
            None => possible = possible.or(Some(branch)),
        }
    }
    if let Some(branch) = possible {
        return Ok(branch);
    }
    let numbers = numbers(archive, cluster).await?;
    if numbers.len() >= MAX_BRANCHES {
        return Err(ArchiveError::different_history(&format!(
            "the archive has {MAX_BRANCHES} other histories of this cluster"
        )));
    }
    Ok(archive.on_branch(Some(
        &numbers
            .last()
            .map_or(1, |last| last.saturating_add(1))
            .to_string(),
    )))
}

pub fn warning(branch: &str) -> String {
    format!(
        "the archive also has another history of this cluster, so a recovery needs '{BRANCH_SELECTOR}{branch}' after the URL for this one. If a copy of a \
         server runs, stop it. If this cluster's disks were rolled back, recover from the other branch, or keep this state with 'reckon server \
         --recover-from-disk'"
    )
}
