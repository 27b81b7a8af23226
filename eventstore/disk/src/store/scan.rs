//! Reads for queries over history: events in batches of bounded size, in either order, and the objects of a single change.
//!
//! These methods block on the disk.

use crate::history::database::Recorded;
use crate::history::index::{self, IndexNode};
use crate::history::layout;
use crate::history::published::Published;
use crate::{ReadError, Store, StoreError};
use eventstore::{ChangeRecord, Folded, Key};
use seams::{Order, Range, blocking};
use std::ops::RangeInclusive;

/// Consecutive events of a scan, without their objects.
#[derive(Debug, Default)]
pub struct EventBatch {
    /// Empty only if the range has no such event.
    pub events: Vec<Recorded>,
    /// The size of the records that were read.
    pub bytes: usize,
}

impl Store {
    /// The first events, in `order`, that own a revision in `range`. The batch ends once `max_bytes` have been read.
    ///
    /// With a key, only the events that changed that object are read, through the index of its versions.
    pub fn scan_events(
        &self,
        key: Option<&Key>,
        range: RangeInclusive<u64>,
        order: Order,
        max_bytes: usize,
    ) -> Result<EventBatch, ReadError> {
        let Some((from, to)) = self.bounded(range) else {
            return Ok(EventBatch::default());
        };
        self.read_at(key.map(|key| &*key.resource), from, |published| {
            blocking(|| match key {
                Some(key) => events_of(published, key, from, to, order, max_bytes),
                None => all_events(published, from, to, order, max_bytes),
            })
        })
    }

    /// The versions before and after one change.
    pub fn change_objects(&self, record: &ChangeRecord) -> Result<Folded, ReadError> {
        let change = self.read_at(Some(&record.key.resource), record.revision, |published| {
            let before = Some(record.before).filter(|revision| *revision > 0);
            let after = record.hash.map(|_| record.revision);
            let wanted = before.into_iter().chain(after);
            let wanted: Vec<_> = wanted.map(|at| (record.key.clone(), at)).collect();
            let mut found = blocking(|| published.history.objects(&wanted))?.into_iter();
            Ok(Folded {
                key: record.key.clone(),
                revision: record.revision,
                before: before.and_then(|_| found.next()),
                after: found.next(),
            })
        })?;
        match &change.after {
            // The renewal has expired since its event was read.
            Some(after) if after.revision() != record.revision => Err(ReadError::Compacted {
                asked: record.revision,
                horizon: self.view().retention.renewals_horizon(),
            }),
            _ => Ok(change),
        }
    }

    /// The node of the search index that covers a revision, at a level below [`IndexNode::LEVELS`]. `None` if there is none yet.
    pub fn index_node(&self, level: u8, revision: u64) -> Result<Option<IndexNode>, ReadError> {
        let published = self.published();
        Ok(blocking(|| {
            index::node(&published.history, level, revision)
        })?)
    }
}

fn all_events(
    published: &Published,
    from: u64,
    to: u64,
    order: Order,
    max_bytes: usize,
) -> Result<EventBatch, StoreError> {
    // An event is stored under its last revision, which may lie after `to`.
    let last = published.event_containing(to)?;
    let last = last.filter(|event| event.envelope.first <= to);
    let range = layout::events(from, last.map_or(to, |event| event.revision()));
    let history = &published.history;
    let mut batch = EventBatch::default();
    for pair in history.disk.iterate(&range, order)? {
        let (disk_key, value) = pair?;
        batch.events.push(history.read_event(&disk_key, &value)?);
        batch.bytes += value.len();
        if batch.bytes >= max_bytes {
            break;
        }
    }
    Ok(batch)
}

fn events_of(
    published: &Published,
    key: &Key,
    from: u64,
    to: u64,
    order: Order,
    max_bytes: usize,
) -> Result<EventBatch, StoreError> {
    let range = Range::new(layout::version(key, from), layout::version(key, to + 1));
    let history = &published.history;
    let mut batch = EventBatch::default();
    for pair in history.disk.iterate(&range, order)? {
        let (disk_key, value) = pair?;
        let revision = layout::last_number(&disk_key).unwrap_or_default();
        // One event may change an object twice.
        let previous = batch.events.last().map(|event| &event.envelope);
        if previous.is_some_and(|event| (event.first..=event.last).contains(&revision)) {
            continue;
        }
        let missing = || history.missing(format_args!("event {revision}"));
        let event = published.event_containing(revision)?.ok_or_else(missing)?;
        batch.bytes += value.len() + event.encoded.len();
        batch.events.push(event);
        if batch.bytes >= max_bytes {
            break;
        }
    }
    Ok(batch)
}
