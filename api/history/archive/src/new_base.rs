//! Adds a base to an archive that has grown, so that a restore's time follows the live objects and not all history.
//!
//! The events before the base stay until they expire, so earlier moments can still be restored. Every release reads such an archive.

use super::archiver::is_archiver;
use super::chain::read_segment;
use super::opener::Opener;
use super::sources::ReplicaSource;
use super::write::{Source, Writer, Written, find_end, invalid_source_file};
use super::{Archive, ArchiveError, Contents};
use eventstore::Digest;
use eventstore_disk::backup::{Base, Continue};
use replica::Replica;
use std::time::Duration;
use tokio::time::sleep;

/// Between two checks of the leader.
const INTERVAL: Duration = Duration::from_secs(600);
/// Fewer bytes of event files than this load in seconds, so a restore may as well have all of that history.
pub const MIN_EVENT_BYTES: u64 = 16 << 20;
/// The event files since a base are this many times its size before the next is due. That bounds the share of bases in an archive.
const EVENT_BYTES_PER_BASE_BYTE: u64 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// Once the event files since the last base have at least this many bytes, and outweigh that base.
    Due(u64),
    Now,
}

/// Writes a base at `end`, the end of the archive. `hold` is the earliest revision that a hold keeps: no base is written after it,
/// because a cluster that is restored from that base would lack the held history. None: no base was due, or there is one already.
pub async fn write(
    archive: &Archive,
    source: &dyn Source,
    end: &Written,
    hold: Option<u64>,
    when: When,
) -> Result<Option<Written>, ArchiveError> {
    let contents = archive.contents(end.cluster).await?;
    let (previous, previous_bytes) = newest_base(archive, &contents).await?;
    let limit = hold.unwrap_or(u64::MAX).min(end.revision);
    let since = contents.segments.iter();
    let since = since.filter(|(name, _)| name.reaches() > previous && name.first <= limit);
    let event_bytes: u64 = since.map(|(_, file)| file.bytes).sum();
    let needed_bytes = match when {
        When::Due(least) => least.max(previous_bytes.saturating_mul(EVENT_BYTES_PER_BASE_BYTE)),
        When::Now => 0,
    };
    if limit <= previous || event_bytes < needed_bytes {
        return Ok(None);
    }
    let place = match limit == end.revision {
        true => Some((end.revision, end.digest)),
        false => end_of_event(archive, &contents, limit).await?,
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

/// The revision and the size of the newest base that has all its pages; zeros if there is none.
async fn newest_base(archive: &Archive, contents: &Contents) -> Result<(u64, u64), ArchiveError> {
    for (revision, pages) in contents.bases.iter().rev() {
        let Some((_, last)) = pages.last_key_value() else {
            continue;
        };
        match archive.base_head(last).await {
            Ok(head) if head.next.is_none() && head.page as usize + 1 == pages.len() => {
                return Ok((*revision, pages.values().map(|page| page.bytes).sum()));
            }
            Ok(_) | Err(ArchiveError::File { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok((0, 0))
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

/// Runs as long as the server; works while it leads.
pub async fn run(replica: &Replica, opener: Opener) {
    run_every(INTERVAL, When::Due(MIN_EVENT_BYTES), replica, opener).await;
}

pub async fn run_every(interval: Duration, when: When, replica: &Replica, mut opener: Opener) {
    loop {
        sleep(interval).await;
        if !is_archiver(replica) {
            continue;
        }
        match write_as_leader(replica, &mut opener, when).await {
            Ok(None) => {}
            Ok(Some(base)) => tracing::info!(
                revision = base.revision,
                bytes = base.bytes,
                "wrote a new base to the archive"
            ),
            Err(error) => {
                tracing::warn!(%error, "failed to write a new base to the archive; retrying");
            }
        }
    }
}

async fn write_as_leader(
    replica: &Replica,
    opener: &mut Opener,
    when: When,
) -> Result<Option<Written>, ArchiveError> {
    let (archive, view) = (opener.archive().await?, replica.view());
    let Some(end) = find_end(&archive, view.cluster, view.revision).await? else {
        return Ok(None);
    };
    // Read after the end was found, so that a hold which is missed here comes after the base.
    let hold = replica.view().retention.floor();
    write(&archive, &ReplicaSource::of(replica), &end, hold, when).await
}
