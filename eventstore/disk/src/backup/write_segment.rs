//! Writes a segment from the store's history.

use super::file::Builder;
use super::{FileError, Omissions, SegmentHead, deltas};
use crate::history::database::{Recorded, VersionLabel};
use crate::history::pack::unless_corrupt;
use crate::history::past::object_of;
use crate::history::published::Published;
use crate::history::read_batch_size::ReadBatchSize;
use crate::{ReadError, Store, StoreError};
use eventstore::{
    Archived, Bodies, ChangeRecord, Digest, Key, Object, Text, Time, VERSION_RETENTION,
};
use seams::blocking;
use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use std::sync::Arc;
use std::vec::IntoIter;

type Versions = Vec<Option<Arc<Object>>>;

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
            blocking(|| {
                let (mut head, events) = published.segment_after(after, max_bytes)?;
                // Those after the read, because pruning may have gone on meanwhile.
                let retention = self.view().retention;
                head.omissions = Omissions::up_to(&head.without, |it| retention.horizon_of(it));
                let file = head.finish(events);
                Ok(Some((head, file.map_err(|error| encoding_failed(&error))?)))
            })
        })
    }
}

impl Published {
    fn segment_after(
        &self,
        after: u64,
        max_bytes: usize,
    ) -> Result<(SegmentHead, Builder), StoreError> {
        let newest = self.view.revision;
        let mut builder = Builder::default();
        let mut written = BTreeMap::new();
        let mut without = BTreeSet::new();
        let mut head = SegmentHead {
            cluster: self.view.cluster,
            // A load expects deltas only from this level on, and older data has not always been raised yet.
            level: self.view.level.max(VERSION_RETENTION),
            first: after + 1,
            last: after,
            events: 0,
            time: Time::default(),
            before: self.digest_at(after)?,
            digest: Digest::default(),
            without: Vec::new(),
            omissions: Omissions::default(),
        };
        let (mut bytes, mut batch_size) = (0, ReadBatchSize::default());
        let (mut read_up_to, mut digest) = (after, head.before);
        while read_up_to < newest && bytes < max_bytes {
            let missing = |next: u64| self.history.missing(format_args!("event {next}"));
            let next = read_up_to + 1;
            let events = self
                .history
                .next_events(next, newest, batch_size.versions)?;
            if events.is_empty() {
                return Err(missing(next));
            }
            let mut prefetched = self.prefetch_bodies(&events, &mut batch_size, max_bytes - bytes);
            for recorded in events {
                let first = recorded.envelope.first;
                if first != read_up_to + 1 && !self.skips_renewals(&recorded, read_up_to, digest) {
                    return Err(missing(read_up_to + 1));
                }
                (read_up_to, digest) = (recorded.revision(), recorded.digest);
                let Some(versions) = self.versions(&recorded, &mut prefetched, &mut without)?
                else {
                    continue;
                };
                head.events += 1;
                (head.last, head.time, head.digest) =
                    (recorded.revision(), recorded.envelope.time, recorded.digest);
                let (bodies, saved) = self.bodies(&recorded, versions, &mut written)?;
                let envelope = recorded.encoded;
                // Whole bodies count, because they bound the work and the memory.
                bytes += saved + builder.add(&Archived { envelope, bodies });
                if bytes >= max_bytes {
                    break;
                }
            }
        }
        head.without = without.into_iter().collect();
        Ok((head, builder))
    }

    fn digest_at(&self, event_end: u64) -> Result<Digest, StoreError> {
        if event_end == 0 {
            return Ok(Digest::default());
        }
        let missing = || {
            self.history
                .corrupt(format_args!("event {event_end}"), "record is missing")
        };
        let event = self.event_containing(event_end)?;
        let event = event.filter(|event| event.revision() == event_end);
        Ok(event.ok_or_else(missing)?.digest)
    }

    /// Whether only expired renewals lie between an event and the one before it, which ends at `after` with this digest.
    fn skips_renewals(&self, event: &Recorded, after: u64, digest: Digest) -> bool {
        let first = event.envelope.first;
        first > after
            && self.history.may_have_expired(first - 1)
            && event.envelope.chain(digest, &event.encoded) == event.digest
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

    /// The version that each change of an event wrote, if it is retained. `None` for a renewal that has expired since its event was read.
    fn versions(
        &self,
        recorded: &Recorded,
        prefetched: &mut Option<IntoIter<Arc<Object>>>,
        without: &mut BTreeSet<Text>,
    ) -> Result<Option<Versions>, StoreError> {
        let mut single_event;
        let found = match prefetched {
            Some(prefetched) => prefetched,
            None => {
                let wanted = self.versions_written_by(slice::from_ref(recorded));
                single_event = self.history.objects(&wanted)?.into_iter();
                &mut single_event
            }
        };
        let records = recorded.envelope.happened.changes().iter();
        let written = records.filter(|record| record.hash.is_some());
        let mut versions = Vec::new();
        for record in written {
            if !self.is_retained(record) {
                without.insert(record.key.resource.clone());
                versions.push(self.current_at_horizon(record)?);
                continue;
            }
            match found
                .next()
                .filter(|object| object.revision() == record.revision)
            {
                None if recorded.envelope.is_renewal() => return Ok(None),
                None => {
                    return Err(self
                        .history
                        .missing(VersionLabel(&record.key, record.revision)));
                }
                version => versions.push(version),
            }
        }
        Ok(Some(versions))
    }

    /// The version of a change before its resource's horizon, if that is still the object's state there.
    fn current_at_horizon(&self, record: &ChangeRecord) -> Result<Option<Arc<Object>>, StoreError> {
        let horizon = self.view.retention.horizon_of(&record.key.resource);
        let version = self.history.version_at(&record.key, horizon)?;
        let version = version.filter(|(revision, _)| *revision == record.revision);
        Ok(version.and_then(|(_, version)| object_of(version)))
    }

    /// An event's bodies, and the bytes that deltas saved. `written` has each object's last version in this segment.
    fn bodies(
        &self,
        recorded: &Recorded,
        versions: Versions,
        written: &mut BTreeMap<Key, Arc<Object>>,
    ) -> Result<(Bodies, usize), StoreError> {
        let records = recorded.envelope.happened.changes().iter();
        let (mut bodies, mut saved) = (Vec::with_capacity(versions.len()), 0);
        for (record, version) in records.filter(|record| record.hash.is_some()).zip(versions) {
            let Some(object) = version else {
                bodies.push(None);
                continue;
            };
            let mut body = object.body();
            let known = written.insert(record.key.clone(), object.clone());
            if deltas::may_be_delta(&recorded.envelope, record)
                && record.revision > self.view.retention.horizon_of(&record.key.resource)
                && let Some(replaced) = self.replaced(record, known)?
            {
                let whole = body.len();
                body = deltas::encode(body, &replaced);
                saved += whole - body.len();
            }
            bodies.push(Some((object.salt, body)));
        }
        Ok((bodies, saved))
    }

    /// The version that a change replaced. If it is damaged, the change is archived whole.
    fn replaced(
        &self,
        record: &ChangeRecord,
        known: Option<Arc<Object>>,
    ) -> Result<Option<Arc<Object>>, StoreError> {
        if let Some(known) = known.filter(|known| known.revision() == record.before) {
            return Ok(Some(known));
        }
        let found = self.history.objects(&[(record.key.clone(), record.before)]);
        Ok(unless_corrupt(found)?.and_then(|mut found| found.pop()))
    }
}

/// Compressing into a buffer fails only if memory runs out.
fn encoding_failed(error: &FileError) -> StoreError {
    StoreError::Broken(format!("failed to encode a backup segment: {error}"))
}
