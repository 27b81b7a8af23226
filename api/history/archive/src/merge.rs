//! Merges small segments into larger ones, so that an archive can be read in few requests. Each event is rewritten only a few times.
//! Of a Lease's consecutive renewals, a merged file keeps only the last, unless a hold covers them.
//!
//! Merging reads files, not the server's history, which may have been pruned. A file is deleted only after a merged file with all its events
//! has been read back, so merging is safe to interrupt and to run concurrently. The newest segment is never merged: writers append after it,
//! and older releases, which do not know merged names, must find it.

use super::archiver::is_archiver;
use super::chain::read_segment;
use super::contents::Merged;
use super::opener::Opener;
use super::{Archive, ArchiveError, READS, SEGMENT_BYTES, SegmentName, StoredFile};
use eventstore_disk::backup::{FileError, Merge, Segment, SegmentHead};
use futures::{StreamExt, TryStreamExt};
use replica::Replica;
use seams::blocking;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use tokio::time::sleep;
use uuid::Uuid;

/// Between two looks for what has become many.
const INTERVAL: Duration = Duration::from_secs(60);
/// How many times as long as its longest part a new file is.
const GROWTH_FACTOR: u64 = 8;
/// One that takes so much room is long enough, whatever it unpacks to.
const LONG_BYTES: u64 = SEGMENT_BYTES as u64 / 8;
/// Files whose names are looked at together: an archive may have hundreds of thousands that were never merged.
const NAMES_MAX: usize = 16_384;

/// Runs as long as the server; works while it leads.
pub async fn run(replica: &Replica, opener: Opener) {
    run_every(INTERVAL, replica, opener).await;
}

pub async fn run_every(interval: Duration, replica: &Replica, mut opener: Opener) {
    let leads = || is_archiver(replica);
    let mut from = 0;
    loop {
        sleep(interval).await;
        if !leads() {
            from = 0;
            continue;
        }
        let merged = match opener.archive().await {
            Ok(archive) => {
                let view = replica.view();
                merge(
                    &archive,
                    view.cluster,
                    view.retention.floor(),
                    &mut from,
                    leads,
                )
                .await
            }
            Err(error) => Err(error),
        };
        if let Err(error) = merged {
            tracing::warn!(%error, "failed to merge archive segments; retrying");
        }
    }
}

/// Merges all that is to be, from a revision on, which moves to where the next call need begin. `may_continue` is asked before each new file.
/// `hold` is the earliest revision that a hold keeps.
pub async fn merge(
    archive: &Archive,
    cluster: Uuid,
    hold: Option<u64>,
    from: &mut u64,
    may_continue: impl Fn() -> bool + Send + Sync,
) -> Result<(), ArchiveError> {
    let mut before = None;
    loop {
        let mut named = archive.segments_from(cluster, *from, NAMES_MAX).await?;
        let more = named.len() == NAMES_MAX;
        // Perhaps the newest.
        let last = named.pop_last().map(|(name, _)| name);
        // The same files again: all are damaged, and nothing can be made of them.
        if let Some(last) = last.filter(|_| more && last == before) {
            *from = last.first;
            continue;
        }
        before = last;
        remove_superseded(archive, &mut named).await?;
        let pieces = named
            .into_iter()
            .map(|(name, stored)| Candidate::new(name, stored));
        let mut row: Vec<Candidate> = pieces.collect();
        while let Some(due) = due(&row) {
            if !may_continue() {
                return Ok(());
            }
            let begins = due.start;
            match longer(archive, cluster, hold, &row[due]).await? {
                Some((parts, piece)) => drop(row.splice(begins..begins + parts, [piece])),
                // What is behind it does not follow, or can't be read.
                None => row[begins].done = true,
            }
        }
        let open = row.iter().rposition(|piece| piece.done);
        let open = open.map_or(0, |done| (done + 1).min(row.len() - 1));
        if let Some(piece) = row.get(open) {
            *from = piece.name.first;
        }
        if !more {
            return Ok(());
        }
    }
}

/// A file of a row.
struct Candidate {
    name: SegmentName,
    stored: StoredFile,
    /// It grows no more.
    done: bool,
}

impl Candidate {
    fn new(name: SegmentName, stored: StoredFile) -> Self {
        let unpacked = name.merged.map_or(0, |merged| merged.bytes);
        Self {
            done: unpacked >= SEGMENT_BYTES as u64 || stored.bytes >= LONG_BYTES,
            name,
            stored,
        }
    }
}

/// Which of them are to become one, if any: all between two that are done, or enough at the end.
fn due(row: &[Candidate]) -> Option<Range<usize>> {
    let mut begins = 0;
    for (at, piece) in row.iter().enumerate() {
        if piece.done {
            if at > begins + 1 {
                return Some(begins..at);
            }
            begins = at + 1;
        }
    }
    let (mut due, mut all, mut longest) = (None, 0, 1);
    for (at, piece) in row.iter().enumerate().skip(begins).rev() {
        all += piece.stored.bytes;
        longest = longest.max(piece.stored.bytes);
        if all >= GROWTH_FACTOR * longest {
            due = Some(at..row.len());
        }
    }
    due
}

/// Makes one of the first of them, as many as it may have, and removes those. None: there are no two that can be one.
async fn longer(
    archive: &Archive,
    cluster: Uuid,
    hold: Option<u64>,
    row: &[Candidate],
) -> Result<Option<(usize, Candidate)>, ArchiveError> {
    let files: Vec<StoredFile> = row.iter().map(|piece| piece.stored.clone()).collect();
    let reads = files.clone().into_iter();
    let reads = reads.map(|file| async move { archive.read(&file).await });
    let mut reads = futures::stream::iter(reads).buffered(READS);
    let mut merge: Option<Merge> = None;
    let mut parts = 0;
    while let Some(read) = reads.try_next().await? {
        // A damaged one stays where it is, to be named by who reads the archive.
        let Ok(segment) = blocking(|| Segment::read(&read)) else {
            break;
        };
        let added = blocking(|| match &mut merge {
            Some(merge) => merge.add(segment),
            None => {
                merge = Some(Merge::begin(segment, hold));
                true
            }
        });
        if !added {
            break;
        }
        parts += 1;
        let bytes = merge.as_ref().map_or(0, Merge::bytes);
        if parts > 1 && bytes >= SEGMENT_BYTES {
            break;
        }
    }
    drop(reads);
    let Some(merge) = merge.filter(|_| parts > 1) else {
        return Ok(None);
    };
    let bytes = merge.bytes() as u64;
    let (head, file) = blocking(|| merge.finish()).map_err(merge_error)?;
    let merged = Merged {
        last: head.last,
        bytes,
    };
    let name = SegmentName {
        first: head.first,
        merged: Some(merged),
    };
    let stored = put(archive, cluster, name, &head, file).await?;
    archive.remove(files.into_iter().take(parts)).await?;
    Ok(Some((parts, Candidate::new(name, stored))))
}

/// Writes it, and reads it back: it is about to be all that there is of these events.
async fn put(
    archive: &Archive,
    cluster: Uuid,
    name: SegmentName,
    head: &SegmentHead,
    file: Vec<u8>,
) -> Result<StoredFile, ArchiveError> {
    let path = archive.segment_name(cluster, name);
    archive.put_new(&path, file.into()).await?;
    let stored = archive.stored(path).await?;
    let there = read_segment(archive, &stored).await?;
    if there.head != *head {
        return Err(ArchiveError::Refused(format!(
            "{} already exists and belongs to a different history",
            stored.name
        )));
    }
    Ok(stored)
}

/// Removes files whose events a merged one has: whoever made it was stopped before they went, or wrote them anew since.
async fn remove_superseded(
    archive: &Archive,
    named: &mut BTreeMap<SegmentName, StoredFile>,
) -> Result<(), ArchiveError> {
    let merged: Vec<SegmentName> = named.keys().copied().collect();
    for name in merged.into_iter().filter(|name| name.merged.is_some()) {
        let Some(longer) = named.get(&name) else {
            continue;
        };
        let beginning = SegmentName::of_first(name.first);
        let within = named.range(beginning..=SegmentName::of_first(name.reaches()));
        let within: Vec<_> = within
            .filter(|(other, _)| is_longer(&name, other))
            .map(|(other, stored)| (*other, stored.clone()))
            .collect();
        if within.is_empty() {
            continue;
        }
        let digests = match read_segment(archive, longer).await {
            Ok(segment) => segment.digests(),
            Err(ArchiveError::File { .. }) => continue,
            Err(other) => return Err(other),
        };
        let mut needless = Vec::new();
        for (other, stored) in within {
            let head = match archive.segment_head(&stored).await {
                Ok(head) => head,
                // It stays, to be named by who reads the archive, and what lies on both sides of it may become one.
                Err(ArchiveError::File { .. }) => {
                    named.remove(&other);
                    continue;
                }
                Err(other) => return Err(other),
            };
            if digests.contains(&head.before) && digests.contains(&head.digest) {
                named.remove(&other);
                needless.push(stored);
            }
            // There may be thousands, and who may not delete is told before all their heads are read.
            if needless.len() == READS {
                archive.remove(std::mem::take(&mut needless)).await?;
            }
        }
        archive.remove(needless).await?;
    }
    Ok(())
}

/// Whether a merged segment may take another's place. Of any two at most one may, so that they never take each other's.
fn is_longer(merged: &SegmentName, other: &SegmentName) -> bool {
    let length = |name: &SegmentName| name.reaches() - name.first;
    merged.first <= other.first
        && other.reaches() <= merged.reaches()
        && (length(merged), merged) > (length(other), other)
}

fn merge_error(error: FileError) -> ArchiveError {
    ArchiveError::Source(format!("failed to merge segments: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use object_store::PutPayload;
    use object_store::path::Path;

    /// Files by how long they are; done are those of `LONG_BYTES` and more.
    fn row(bytes: &[u64]) -> Vec<Candidate> {
        let piece = |(first, bytes): (u64, &u64)| {
            let stored = StoredFile {
                name: Path::default(),
                bytes: *bytes,
            };
            Candidate::new(SegmentName::of_first(first), stored)
        };
        (1..).zip(bytes).map(piece).collect()
    }

    #[test]
    fn which_become_one() {
        let check = |bytes: &[u64], expected: Option<Range<usize>>| {
            assert_eq!(due(&row(bytes)), expected, "{bytes:?}");
        };
        check(&[], None);
        check(&[5], None);
        check(&[5; 7], None);
        check(&[5; 8], Some(0..8));
        check(&[40, 5, 5, 5, 5, 5, 5, 5], None);
        check(&[40, 5, 5, 5, 5, 5, 5, 5, 5], Some(1..9));
        check(
            &[40, 40, 40, 40, 40, 40, 40, 5, 5, 5, 5, 5, 5, 5, 5],
            Some(0..15),
        );
        // Nothing comes any more between two that are long enough.
        check(&[LONG_BYTES, 5, LONG_BYTES, 5, 6], None);
        check(&[LONG_BYTES, 5, 6, LONG_BYTES, 5, 6], Some(1..3));
    }

    /// A day of a file every five seconds.
    #[test]
    fn few_files_are_left_and_little_is_written_anew() {
        let (mut files, mut anew) = (Vec::new(), 0);
        for bytes in [1_000; 17_280] {
            files.push(bytes);
            while let Some(due) = due(&row(&files)) {
                let all = files[due.clone()].iter().sum();
                anew += all;
                files.splice(due, [all]);
            }
        }
        let written = 17_280 * 1_000;
        assert!(files.len() < 60, "{files:?}");
        assert!(anew < 6 * written, "{anew} for {written}");
    }

    #[tokio::test]
    async fn as_many_damaged_files_as_are_looked_at_together() {
        let (archive, cluster, mut from) = (Archive::in_memory(), Uuid::nil(), 0);
        let files = NAMES_MAX as u64 + 10;
        for first in 1..=files {
            let name = archive.segment_name(cluster, SegmentName::of_first(first));
            let empty = PutPayload::new();
            assert!(archive.put_new(&name, empty).await.unwrap());
        }
        merge(&archive, cluster, None, &mut from, || true)
            .await
            .unwrap();
        assert_eq!(from, files - 10);
    }

    #[test]
    fn no_two_take_each_others_place() {
        let merged = |first, last, bytes| SegmentName {
            first,
            merged: Some(Merged { last, bytes }),
        };
        let names = [
            merged(1, 9, 5),
            merged(1, 9, 6),
            merged(1, 10, 5),
            merged(2, 9, 5),
            SegmentName::of_first(1),
            SegmentName::of_first(9),
        ];
        for one in &names {
            for other in &names {
                assert!(!(is_longer(one, other) && is_longer(other, one)));
            }
        }
        assert!(is_longer(&names[2], &names[0]) && is_longer(&names[1], &names[0]));
        assert!(is_longer(&names[0], &names[4]) && !is_longer(&names[3], &names[4]));
    }
}
