//! Archives again the events that are missing before a base.
//!
//! `write` continues after the newest chain. A lost file before that chain's base does not affect it, but leaves the moments between
//! the file and the base unrestorable.

use super::write::{Next, Source, Writer, Written};
use super::{Archive, ArchiveError, Chains};
use eventstore::Digest;

/// Fills each hole whose events the cluster still has. `horizon` is the first revision that the cluster can read, or 0.
pub async fn fill(
    archive: &Archive,
    source: &dyn Source,
    horizon: u64,
) -> Result<Written, ArchiveError> {
    let cluster = source.cluster().await?;
    let mut writer = Writer::new(archive, source, cluster);
    if archive.contents(cluster).await?.bases.is_empty() {
        return Ok(writer.written);
    }
    // It grows with every pass, which bounds the loop.
    let mut from = horizon;
    while let Some(chains) = Chains::find(archive, cluster, &mut writer.heads).await? {
        let Some((revision, digest)) = first(&chains, from) else {
            break;
        };
        if revision == chains.expired && chains.lacks_first_base() {
            writer.base().await?;
        } else if let Next::Segment(file) = source.segment_after(revision).await? {
            (writer.written.revision, writer.written.digest) = (revision, digest);
            writer.segment(file).await?;
        }
        from = revision + 1;
    }
    Ok(writer.written)
}

/// The last revision before the first hole that starts at `from` or later, and the digest there. Expired history is no hole.
pub(super) fn first(chains: &Chains, from: u64) -> Option<(u64, Digest)> {
    let newest = chains.newest()?.last();
    let lacks_start = match chains.expired {
        0 => chains.all.iter().all(|chain| chain.base.is_some()),
        _ => chains.lacks_first_base(),
    };
    let start = lacks_start.then(|| (chains.expired, Digest::default()));
    let ends = chains.all.iter();
    let ends = ends.map(|chain| (chain.last(), chain.digest()));
    let mut holes = start.into_iter().chain(ends);
    holes.find(|(revision, _)| (from..newest).contains(revision))
}
