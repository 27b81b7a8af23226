//! A segment: consecutive events, with the bodies of the versions that they wrote.

use super::FileError;
use super::file::{self, Builder};
use crate::history::database::Recorded;
use crate::history::published::Published;
use crate::history::read_batch_size::ReadBatchSize;
use crate::{ReadError, Store, StoreError};
use eventstore::{Archived, ChangeRecord, Digest, Key, Object, Text, Time, bodies_of};
use seams::blocking;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::slice;
use std::sync::Arc;
use std::vec::IntoIter;
use uuid::Uuid;

const KIND: &str = "reckon events 1\n";

/// The header of a segment. Frozen: format 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentHead {
    /// The cluster that wrote the segment.
    pub cluster: Uuid,
    /// The log level that a reader must support.
    pub level: u32,
    /// The segment covers the revisions `first..=last`.
    pub first: u64,
    pub last: u64,
    pub events: u64,
    /// The last event's time.
    pub time: Time,
    /// The chain's digest before the first event; `digest` is that after the last.
    pub before: Digest,
    pub digest: Digest,
    /// Resources some of whose bodies were pruned before they were archived.
    pub without: Vec<Text>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment {
    pub head: SegmentHead,
    pub events: Vec<Archived>,
}

impl Segment {
    pub fn read(bytes: &[u8]) -> Result<Self, FileError> {
        let (head, events): (SegmentHead, Vec<Archived>) = file::read(KIND, bytes)?;
        if head.events != events.len() as u64 {
            return Err(FileError::HeaderMismatch(format!("{} events", head.events)));
        }
        let chained = events
            .iter()
            .fold(head.before, |digest, event| digest.chain(&event.envelope));
        if chained != head.digest {
            return Err(FileError::HeaderMismatch(format!("digest {}", head.digest)));
        }
        Ok(Self { head, events })
    }

    /// Reads the header from the first few kilobytes of a file, without verifying the checksum.
    pub fn read_head(beginning: &[u8]) -> Result<SegmentHead, FileError> {
        Ok(file::head(KIND, beginning)?.0)
    }

    /// The number of events after which the chain has this digest; `None` if the digest does not occur in this segment.
    pub fn events_to(&self, digest: Digest) -> Option<usize> {
        let mut events = self.events.iter();
        let (mut reached, mut count) = (self.head.before, 0);
        while reached != digest {
            reached = reached.chain(&events.next()?.envelope);
            count += 1;
        }
        Some(count)
    }

    /// The chain's digests before the first event and after each event. If they include both digests of another segment's header,
    /// this segment contains all of that segment's events.
    pub fn digests(&self) -> BTreeSet<Digest> {
        let mut digest = self.head.before;
        let after = self.events.iter().map(|event| {
            digest = digest.chain(&event.envelope);
            digest
        });
        after.chain([self.head.before]).collect()
    }
}

/// Merges consecutive segments into one. It reads the segments and not the store, which may have pruned their events since.
pub struct Merge {
    head: SegmentHead,
    without: BTreeSet<Text>,
    builder: Builder,
    bytes: usize,
}

impl Merge {
    pub fn begin(first: Segment) -> Result<Self, FileError> {
        let Segment { head, events } = first;
        let mut merge = Self {
            without: head.without.iter().cloned().collect(),
            head,
            builder: Builder::new(),
            bytes: 0,
        };
        merge.take(events)?;
        Ok(merge)
    }

    /// Appends a segment, which may overlap the merged events. Returns false and adds nothing if it does not extend them.
    pub fn add(&mut self, next: Segment) -> Result<bool, FileError> {
        let Some(known) = next.events_to(self.head.digest) else {
            return Ok(false);
        };
        let Segment { head, mut events } = next;
        if head.cluster != self.head.cluster || known == events.len() {
            return Ok(false);
        }
        events.drain(..known);
        self.head.events += events.len() as u64;
        self.head.level = self.head.level.max(head.level);
        (self.head.last, self.head.time, self.head.digest) = (head.last, head.time, head.digest);
        self.without.extend(head.without);
        self.take(events)?;
        Ok(true)
    }

    fn take(&mut self, events: Vec<Archived>) -> Result<(), FileError> {
        for event in events {
            self.bytes += self.builder.add(&event)?;
        }
        Ok(())
    }

    /// The uncompressed size so far.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn finish(self) -> Result<(SegmentHead, Vec<u8>), FileError> {
        let head = SegmentHead {
            without: self.without.into_iter().collect(),
            ..self.head
        };
        let file = self.builder.finish(KIND, &head)?;
        Ok((head, file))
    }
}

impl Store {
    /// Encodes the events after `after`, which must be an event's last revision, and returns the header and the file. The segment
    /// has at least one event, and ends at about `max_bytes` uncompressed. `None` if there is no later event.
    pub fn segment_after(
        &self,
        after: u64,
        max_bytes: usize,
    ) -> Result<Option<(SegmentHead, Vec<u8>)>, ReadError> {
        self.check_event_end(after)?;
        self.read_at(None, after, |published| {
            if after >= published.view.revision {
                return Ok(None);
            }
            blocking(|| published.segment_after(after, max_bytes).map(Some))
        })
    }
}

impl Published {
    fn segment_after(
        &self,
        after: u64,
        max_bytes: usize,
    ) -> Result<(SegmentHead, Vec<u8>), StoreError> {
        let newest = self.view.revision;
        let mut builder = Builder::new();
        let mut without = BTreeSet::new();
        let mut head = SegmentHead {
            cluster: self.view.cluster,
            level: self.view.level,
            first: 0,
            last: after,
            events: 0,
            time: Time::default(),
            before: self.digest_at(after)?,
            digest: Digest::default(),
            without: Vec::new(),
        };
        let (mut bytes, mut batch_size) = (0, ReadBatchSize::default());
        while head.last < newest && bytes < max_bytes {
            let missing = |next: u64| self.history.missing(format_args!("event {next}"));
            let next = head.last + 1;
            let events = self
                .history
                .next_events(next, newest, batch_size.versions)?;
            if events.is_empty() {
                return Err(missing(next));
            }
            let mut prefetched = self.prefetch_bodies(&events, &mut batch_size, max_bytes - bytes);
            for recorded in events {
                if recorded.envelope.first != head.last + 1 {
                    return Err(missing(head.last + 1));
                }
                if head.events == 0 {
                    head.first = recorded.envelope.first;
                }
                head.events += 1;
                (head.last, head.time, head.digest) =
                    (recorded.revision(), recorded.envelope.time, recorded.digest);
                let archived = self.archived(recorded, &mut prefetched, &mut without)?;
                bytes += builder
                    .add(&archived)
                    .map_err(|error| encoding_failed(&error))?;
                if bytes >= max_bytes {
                    break;
                }
            }
        }
        head.without = without.into_iter().collect();
        let file = builder
            .finish(KIND, &head)
            .map_err(|error| encoding_failed(&error))?;
        Ok((head, file))
    }

    fn digest_at(&self, event_end: u64) -> Result<Digest, StoreError> {
        if event_end == 0 {
            return Ok(Digest::default());
        }
        let missing = || {
            self.history
                .corrupt(format_args!("event {event_end}"), "record is missing")
        };
        let event = self.history.recorded(event_end, event_end, 1)?.pop();
        Ok(event.ok_or_else(missing)?.digest)
    }

    /// Reads the versions that these events wrote in one batch. `left` is the file's remaining capacity in bytes. Returns `None`
    /// on an error: the bad record may lie past the end of this file, so the caller reads event by event and fails only if it
    /// reaches it.
    fn prefetch_bodies(
        &self,
        events: &[Recorded],
        batch_size: &mut ReadBatchSize,
        left: usize,
    ) -> Option<IntoIter<Arc<Object>>> {
        let objects = self
            .history
            .objects(&self.versions_written_by(events))
            .ok()?;
        let bytes: usize = objects.iter().map(|object| object.bytes.len()).sum();
        *batch_size = batch_size.after(objects.len(), bytes, left.saturating_sub(bytes));
        Some(objects.into_iter())
    }

    /// The retained versions that these events wrote.
    fn versions_written_by(&self, events: &[Recorded]) -> Vec<(Key, u64)> {
        let records = events
            .iter()
            .flat_map(|event| event.envelope.happened.changes());
        records
            .filter(|record| record.hash.is_some() && self.is_retained(record))
            .map(|record| (record.key.clone(), record.revision))
            .collect()
    }

    fn is_retained(&self, record: &ChangeRecord) -> bool {
        record.revision >= self.view.retention.horizon_of(&record.key.resource)
    }

    fn archived(
        &self,
        recorded: Recorded,
        prefetched: &mut Option<IntoIter<Arc<Object>>>,
        without: &mut BTreeSet<Text>,
    ) -> Result<Archived, StoreError> {
        let mut single_event;
        let found = match prefetched {
            Some(prefetched) => prefetched,
            None => {
                let wanted = self.versions_written_by(slice::from_ref(&recorded));
                single_event = self.history.objects(&wanted)?.into_iter();
                &mut single_event
            }
        };
        let records = recorded.envelope.happened.changes().iter();
        let written = records.filter(|record| record.hash.is_some());
        let bodies = bodies_of(written.map(|record| {
            if self.is_retained(record) {
                return found.next();
            }
            without.insert(record.key.resource.clone());
            None
        }));
        Ok(Archived {
            envelope: recorded.encoded,
            bodies,
        })
    }
}

/// Compressing into a buffer fails only if memory runs out.
fn encoding_failed(error: &FileError) -> StoreError {
    StoreError::Broken(format!("failed to encode a backup segment: {error}"))
}
