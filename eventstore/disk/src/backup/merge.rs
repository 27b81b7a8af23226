//! Merges consecutive segments into one, and leaves out the renewals that a later one replaces.

use super::file::Builder;
use super::{FileError, Segment, SegmentHead};
use eventstore::{Archived, Envelope, Key, LEASES, Text, decode, encode};
use std::collections::{BTreeMap, BTreeSet};

/// It reads the segments and not the store, which may have pruned their events since.
pub struct Merge {
    head: SegmentHead,
    without: BTreeSet<Text>,
    /// Each event with its encoded size; `None` once it is left out.
    events: Vec<Option<(Archived, usize)>>,
    /// The place in `events` of each Lease's last change, if that is a renewal.
    renewals: BTreeMap<Key, usize>,
    held_from: u64,
    bytes: usize,
}

impl Merge {
    /// `hold` is the earliest revision that a hold keeps. Every renewal from there on stays.
    pub fn begin(first: Segment, hold: Option<u64>) -> Self {
        let Segment { head, events } = first;
        let mut merge = Self {
            without: head.without.iter().cloned().collect(),
            head,
            events: Vec::new(),
            renewals: BTreeMap::new(),
            held_from: hold.unwrap_or(u64::MAX),
            bytes: 0,
        };
        merge.take(events);
        merge
    }

    /// Appends a segment, which may overlap the merged events. Returns false and adds nothing if it does not extend them.
    pub fn add(&mut self, next: Segment) -> bool {
        let Some(known) = next.events_to(self.head.last, self.head.digest) else {
            return false;
        };
        let Segment { head, mut events } = next;
        if head.cluster != self.head.cluster || known == events.len() {
            return false;
        }
        events.drain(..known);
        self.head.events += events.len() as u64;
        self.head.level = self.head.level.max(head.level);
        (self.head.last, self.head.time, self.head.digest) = (head.last, head.time, head.digest);
        self.without.extend(head.without);
        self.head.omissions.add(&head.omissions);
        self.take(events);
        true
    }

    fn take(&mut self, events: Vec<Archived>) {
        for event in events {
            if let Ok(envelope) = decode::<Envelope>(&event.envelope) {
                let is_state = self.may_be_state_at_horizon(&envelope, &event);
                self.drop_replaced(&envelope, is_state);
            }
            let bytes = encode(&event).len();
            self.bytes += bytes;
            self.events.push(Some((event, bytes)));
        }
    }

    /// If Leases were pruned before they were archived, a renewal can be the only version that names the holder at their horizon.
    fn may_be_state_at_horizon(&self, envelope: &Envelope, event: &Archived) -> bool {
        self.head.omissions.lacks(LEASES, envelope.last) && event.bodies.iter().any(Option::is_some)
    }

    /// An ordinary change keeps the renewal that it replaces, as a server does.
    fn drop_replaced(&mut self, event: &Envelope, is_state: bool) {
        for record in event.happened.changes() {
            let replaced = self.renewals.remove(&record.key);
            if !event.is_renewal() || event.last >= self.held_from {
                continue;
            }
            if !is_state {
                self.renewals.insert(record.key.clone(), self.events.len());
            }
            if let Some((_, bytes)) = replaced.and_then(|index| self.events[index].take()) {
                self.bytes -= bytes;
                self.head.events -= 1;
            }
        }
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
        let mut builder = Builder::default();
        for (event, _) in self.events.into_iter().flatten() {
            builder.add(&event);
        }
        let file = head.finish(builder)?;
        Ok((head, file))
    }
}
