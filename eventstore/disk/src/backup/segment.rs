//! A segment: consecutive events, with the bodies of the versions that they wrote.

use super::file::{self, Builder, Format, Head, Kind};
use super::{FileError, Omissions};
use eventstore::{Archived, Digest, Envelope, Text, Time, decode};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use uuid::Uuid;

const KIND: &Kind = &Kind("reckon events 1\n", "reckon events 2\n");

/// The header of a segment. Frozen: format 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentHead {
    /// The cluster that wrote the segment.
    pub cluster: Uuid,
    /// The format level that a reader must support.
    pub level: u32,
    /// The segment covers the revisions `first..=last`. Among them, renewals may have no event.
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
    /// From when on those are whole again. Format 2 stores it after the other fields.
    #[serde(skip)]
    pub omissions: Omissions,
}

impl SegmentHead {
    fn decode(head: &Head) -> Result<Self, FileError> {
        let (head, omissions): (Self, _) = match head.format {
            Format::One => (decode(head.encoded)?, None),
            Format::Two => decode(head.encoded).map(|(head, omissions)| (head, Some(omissions)))?,
        };
        let omissions = omissions.unwrap_or_else(|| Omissions::total(head.without.clone()));
        Ok(Self { omissions, ..head })
    }

    /// The file with this header and these events.
    pub(super) fn finish(&self, events: Builder) -> Result<Vec<u8>, FileError> {
        events.finish(KIND, &(self, &self.omissions))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment {
    pub head: SegmentHead,
    pub events: Vec<Archived>,
}

impl Segment {
    pub fn read(bytes: &[u8]) -> Result<Self, FileError> {
        let (head, events) = file::read::<Archived>(KIND, bytes)?;
        let head = SegmentHead::decode(&head)?;
        if head.events != events.len() as u64 {
            return Err(FileError::HeaderMismatch(format!("{} events", head.events)));
        }
        let segment = Self { head, events };
        let head = &segment.head;
        if segment
            .links()
            .last()
            .map_or(head.before, |(_, digest)| digest)
            != head.digest
        {
            return Err(FileError::HeaderMismatch(format!("digest {}", head.digest)));
        }
        Ok(segment)
    }

    /// Reads the header from the first few kilobytes of a file, without verifying the checksum.
    pub fn read_head(beginning: &[u8]) -> Result<SegmentHead, FileError> {
        SegmentHead::decode(&file::head(KIND, beginning)?.0)
    }

    /// Each event's envelope, if this release can decode it, and the chain's digest after the event.
    pub fn links(&self) -> impl Iterator<Item = (Option<Envelope>, Digest)> {
        self.events.iter().scan(self.head.before, |digest, event| {
            let envelope = decode::<Envelope>(&event.envelope).ok();
            *digest = match &envelope {
                Some(envelope) => envelope.chain(*digest, &event.envelope),
                None => digest.chain(&event.envelope),
            };
            Some((envelope, *digest))
        })
    }

    /// The number of events up to a revision; `None` unless the segment has this digest there, or begins right after it.
    pub fn events_to(&self, revision: u64, digest: Digest) -> Option<usize> {
        let is_before = |(event, _): &(Option<Envelope>, _)| {
            event.as_ref().is_some_and(|it| it.last <= revision)
        };
        let reached = self.links().take_while(is_before).map(|(_, digest)| digest);
        let (reached, count) = reached.zip(1..).last().unwrap_or((self.head.before, 0));
        let is_within = self.head.first <= revision + 1 && revision <= self.head.last;
        (is_within && reached == digest).then_some(count)
    }

    /// The chain's digests before the first event and after each event. If they include both digests of the header of another segment
    /// within its revisions, this segment contains all of that segment's events, except renewals that have expired.
    pub fn digests(&self) -> BTreeSet<Digest> {
        let after = self.links().map(|(_, digest)| digest);
        after.chain([self.head.before]).collect()
    }
}
