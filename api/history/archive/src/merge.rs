//! Carries out the planner's merges. Of a Lease's consecutive renewals, a merged file keeps only the last, unless a hold covers them.
//!
//! Merging reads files, not the server's history, which may have been pruned. It is safe to interrupt, and to run in several processes.

use archive_planner::{Action, Inventory, Merged, SegmentState, merges};
use bytes::Bytes;
use eventstore_disk::backup::{Merge, Segment};
use futures::{StreamExt, TryStreamExt};
use seams::blocking;
use uuid::Uuid;

use super::chain::read_segment;
use super::{Archive, ArchiveError, READS, SEGMENT_BYTES, SegmentName, StoredFile, inventory};

/// Merges all files that are due. `hold` is the earliest revision that a hold keeps.
pub async fn merge(
    archive: &Archive,
    cluster: Uuid,
    hold: Option<u64>,
) -> Result<(), ArchiveError> {
    let mut inventory = inventory::of(archive, cluster).await?;
    let merger = Merger {
        archive,
        cluster,
        hold,
    };
    while let Some(action) = merges::next(&inventory, u64::MAX) {
        merger.perform(&action).await?.update(&mut inventory);
    }
    Ok(())
}

pub(crate) struct Merger<'a> {
    pub archive: &'a Archive,
    pub cluster: Uuid,
    pub hold: Option<u64>,
}

/// What one step has found out or changed.
#[derive(Default)]
pub(crate) struct Step {
    /// With its size.
    written: Option<(SegmentName, u64)>,
    states: Vec<(SegmentName, SegmentState)>,
    deleted: Vec<SegmentName>,
}

impl Step {
    fn mark(&mut self, names: &[SegmentName], state: SegmentState) {
        self.states.extend(names.iter().map(|name| (*name, state)));
    }

    pub fn update(self, inventory: &mut Inventory) {
        if let Some((name, bytes)) = self.written {
            inventory.record_merge(name, bytes);
        }
        for (name, state) in self.states {
            inventory.set_state(name, state);
        }
        inventory.record_deletion(&self.deleted);
    }
}

impl Merger<'_> {
    /// Does nothing for an action that [`merges::next`] does not give.
    pub async fn perform(&self, action: &Action) -> Result<Step, ArchiveError> {
        let mut step = Step::default();
        match action {
            Action::Merge { parts } => self.merge(parts, &mut step).await?,
            Action::VerifyMerge { merged, parts } => self.verify(*merged, parts, &mut step).await?,
            Action::Delete { files } => {
                let stored = files.iter().map(|name| self.file(*name));
                self.archive.remove(stored).await?;
                step.deleted.clone_from(files);
            }
            _ => {}
        }
        Ok(step)
    }

    /// Its size is unknown, which matters only for reading a header.
    fn file(&self, name: SegmentName) -> StoredFile {
        StoredFile {
            name: self.archive.segment_name(self.cluster, name),
            bytes: 0,
        }
    }

    async fn bytes(&self, name: SegmentName) -> Result<Bytes, ArchiveError> {
        self.archive.read(&self.file(name)).await
    }

    /// None: the file is damaged. It is read whole, because only its checksum shows that.
    async fn read(&self, name: SegmentName) -> Result<Option<Segment>, ArchiveError> {
        let bytes = self.bytes(name).await?;
        Ok(blocking(|| Segment::read(&bytes)).ok())
    }

    /// Merges as many of the parts as continue each other and fit into one file, after any damaged ones at the start.
    async fn merge(&self, parts: &[SegmentName], step: &mut Step) -> Result<(), ArchiveError> {
        let reads = Vec::from_iter(parts.iter().map(|name| self.bytes(*name)));
        let mut reads = futures::stream::iter(reads).buffered(READS);
        let mut merge: Option<Merge> = None;
        let mut taken = 0..0;
        while let Some(bytes) = reads.try_next().await? {
            match (blocking(|| Segment::read(&bytes)), &mut merge) {
                (Err(_), None) => taken.start += 1,
                (Err(_), Some(_)) => break,
                (Ok(segment), None) => merge = Some(blocking(|| Merge::begin(segment, self.hold))),
                (Ok(segment), Some(merge)) => {
                    let is_full = taken.len() > 1 && merge.bytes() >= SEGMENT_BYTES;
                    if is_full || !blocking(|| merge.add(segment)) {
                        break;
                    }
                }
            }
            taken.end += 1;
        }
        drop(reads);
        step.mark(&parts[..taken.start], SegmentState::Unmergeable);
        let taken = &parts[taken];
        if let Some(merge) = merge.filter(|_| taken.len() > 1) {
            step.written = self.write(merge).await?;
        }
        match step.written {
            Some(_) => step.mark(taken, SegmentState::Replaced),
            None => step.mark(&taken[..taken.len().min(1)], SegmentState::Unmergeable),
        }
        Ok(())
    }

    /// Reads the file back, because it is about to be the only copy of its events. None: a damaged file has its name.
    async fn write(&self, merge: Merge) -> Result<Option<(SegmentName, u64)>, ArchiveError> {
        let bytes = merge.bytes() as u64;
        let (head, content) = blocking(|| merge.finish())
            .map_err(|error| ArchiveError::Source(format!("failed to merge segments: {error}")))?;
        let last = head.last;
        let name = SegmentName {
            first: head.first,
            merged: Some(Merged { last, bytes }),
        };
        let path = self.file(name).name;
        self.archive.put_new(&path, content.into()).await?;
        let stored = self.archive.stored(path).await?;
        match read_segment(self.archive, &stored).await {
            Ok(found) if found.head == head => Ok(Some((name, stored.bytes))),
            Ok(_) => Err(ArchiveError::Refused(format!(
                "{} already exists and belongs to a different history",
                stored.name
            ))),
            Err(ArchiveError::File { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn verify(
        &self,
        merged: SegmentName,
        parts: &[SegmentName],
        step: &mut Step,
    ) -> Result<(), ArchiveError> {
        let Some(segment) = self.read(merged).await? else {
            step.mark(&[merged], SegmentState::Unmergeable);
            return Ok(());
        };
        let digests = segment.digests();
        for name in parts {
            let head = self.read(*name).await?.map(|part| part.head);
            let is_contained =
                head.is_some_and(|it| digests.contains(&it.before) && digests.contains(&it.digest));
            if is_contained {
                step.mark(&[*name], SegmentState::Replaced)
            } else {
                step.mark(&[*name], SegmentState::Stray)
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use object_store::PutPayload;

    #[tokio::test]
    async fn more_damaged_files_than_one_merge_takes_all_stay() {
        let archive = Archive::in_memory();
        let cluster = Uuid::nil();
        let files = 16_400;
        for first in 1..=files {
            let name = archive.segment_name(cluster, SegmentName::of_first(first));
            let damaged = PutPayload::from_static(b"no segment");
            assert!(archive.put_new(&name, damaged).await.unwrap());
        }
        merge(&archive, cluster, None).await.unwrap();
        let left = archive.contents(cluster).await.unwrap().segments;
        assert_eq!(left.len() as u64, files);
    }
}
