//! Appends records, rolls over to a new segment, and recycles the segments in which no key is live.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use seams::{Batch, DiskError, Operation, Synced};

use super::segment::{SEGMENT_BYTES, Segment, Spare};
use super::{Wal, Writer, lock, record};
use crate::filesystem::capacity;
use crate::sizes::spare_segment_bytes;

/// If the oldest segments together have at most this much live data, it is rewritten so that they can be retired.
const CARRIED_BYTES: u64 = SEGMENT_BYTES / 16;
/// The most spare files kept. It covers what one purge frees and the log refills before the next: 64 MiB of entries, plus those that arrive
/// during the snapshot. A new file would have to be zeroed first, or cost a metadata update at every sync.
pub(super) const SPARES: usize = 16;
/// With less free space no spare is prepared, because a flush may need the space first.
const FILL_FREE_BYTES_MIN: u64 = 4 * SEGMENT_BYTES;

/// The most spare files on a disk of `total` bytes.
pub(super) fn spares_max(total: u64) -> usize {
    (spare_segment_bytes(total) / SEGMENT_BYTES).clamp(1, SPARES as u64) as usize
}

impl Wal {
    pub(super) fn write_locked(
        &self,
        writer: &mut Writer,
        batch: &Batch,
        synced: Synced,
    ) -> Result<(), DiskError> {
        let before = writer.current().number;
        if !batch.is_empty() {
            self.append(writer, batch)?;
        }
        let rolled = writer.current().number != before;
        // After a purge, a few live keys would otherwise pin segments that the next start must read.
        let is_range = |operation: &Operation| matches!(operation, Operation::DeleteRange { .. });
        if rolled || batch.operations().iter().any(is_range) {
            self.carry_forward(writer)?;
        }
        if synced == Synced::Yes {
            self.sync(writer)?;
        }
        self.retire(writer)?;
        if rolled {
            self.fill_spare();
        }
        Ok(())
    }

    /// Appends a record and updates the index.
    fn append(&self, writer: &mut Writer, batch: &Batch) -> Result<(), DiskError> {
        let len = record::len(batch) as u64;
        if writer.at > 0 && writer.at + len > writer.current().len {
            self.roll(writer, len)?;
        }
        let segment = writer.current().clone();
        let (at, sequence, durable) = (writer.at, writer.sequence, writer.durable);
        let buffer = &mut writer.buffer;
        let (record, locations) = buffer.encode(&segment.stamps, sequence, durable, batch);
        segment.write(record, at)?;
        writer.at += len;
        writer.sequence += 1;
        self.record_bytes.fetch_add(len, Ordering::Relaxed);
        let mut index = self.write_index();
        for (operation, extent) in batch.operations().iter().zip(locations) {
            index.apply(&segment, at, operation, extent);
        }
        Ok(())
    }

    /// Starts a new segment that can hold a record of `len` bytes.
    fn roll(&self, writer: &mut Writer, len: u64) -> Result<(), DiskError> {
        // Recovery accepts a torn write only in the last segment.
        self.sync(writer)?;
        let number = writer.current().number + 1;
        let spare = if len <= SEGMENT_BYTES {
            lock(&self.spares.ready).pop()
        } else {
            None
        };
        let next = match spare {
            Some(spare) => Segment::reuse(&self.folder, number, &spare)?,
            None => Segment::create(&self.folder, number, len.max(SEGMENT_BYTES))?,
        };
        writer.segments.push_back(Arc::new(next));
        writer.at = 0;
        Ok(())
    }

    fn sync(&self, writer: &mut Writer) -> Result<(), DiskError> {
        if writer.durable < writer.sequence {
            writer.current().sync()?;
            writer.durable = writer.sequence;
            self.syncs.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Retires the oldest segments that have no live keys.
    fn retire(&self, writer: &mut Writer) -> Result<(), DiskError> {
        loop {
            let Some(oldest) = writer.segments.front() else {
                return Ok(());
            };
            if writer.segments.len() == 1 || self.read_index().live.contains_key(&oldest.number) {
                return Ok(());
            }
            // The deletions that emptied the segment must be durable first.
            self.sync(writer)?;
            if let Some(oldest) = writer.segments.pop_front() {
                let mut ready = lock(&self.spares.ready);
                // A file that a reader still holds must not be recycled.
                let keep = Arc::strong_count(&oldest) == 1 && ready.len() < self.spares_max;
                ready.extend(oldest.retire(keep)?);
            }
        }
    }

    /// Rewrites the live keys of the oldest segments into the current one, if they are small.
    fn carry_forward(&self, writer: &mut Writer) -> Result<(), DiskError> {
        let mut carried = Batch::new();
        {
            let index = self.read_index();
            let mut bytes = 0;
            let old = writer.segments.iter().take(writer.segments.len() - 1);
            let sparse = old.map(|segment| segment.number).take_while(|number| {
                bytes += index.live.get(number).map_or(0, |live| live.bytes);
                bytes <= CARRIED_BYTES
            });
            let Some(last) = sparse.last() else {
                return Ok(());
            };
            for (key, stored) in &index.values {
                if stored.segment.number <= last {
                    carried.put(key.clone(), stored.read(&self.folder, key)?);
                }
            }
        }
        let available = writer.current().len - writer.at;
        if !carried.is_empty() && record::len(&carried) as u64 <= available {
            self.append(writer, &carried)?;
        }
        Ok(())
    }

    /// Prepares a spare file in the background, unless one is ready or the disk is nearly full.
    pub(super) fn fill_spare(&self) {
        let mut filler = lock(&self.filler);
        let filling = filler.as_ref().is_some_and(|filler| !filler.is_finished());
        if filling || !lock(&self.spares.ready).is_empty() {
            return;
        }
        let (spares, folder) = (self.spares.clone(), self.folder.clone());
        let fill = move || {
            if capacity(&folder).is_ok_and(|disk| disk.free < FILL_FREE_BYTES_MIN) {
                return;
            }
            let stop = || spares.stop.load(Ordering::Relaxed) || !lock(&spares.ready).is_empty();
            match Spare::fill(&folder, false, stop) {
                Ok(spare) => lock(&spares.ready).extend(spare),
                // Not fatal: the next segment is created without a spare.
                Err(error) => {
                    tracing::warn!(%error, "failed to preallocate the next Raft log segment")
                }
            }
        };
        let thread = std::thread::Builder::new().name("log-fill".to_owned());
        *filler = thread.spawn(fill).ok();
    }
}
