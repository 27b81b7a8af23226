//! A chain: a contiguous range of one cluster's archived history, which can be restored by itself.

use super::{Archive, ArchiveError, StoredFile, file_error};
use eventstore::{Digest, Envelope, Text, Time, decode};
use eventstore_disk::backup::{Base, BaseHead, Omissions, Segment, SegmentHead};
use std::collections::BTreeSet;
use std::fmt;
use uuid::Uuid;

/// A base that is whole.
#[derive(Clone, Debug)]
pub struct BaseFiles {
    pub pages: Vec<StoredFile>,
    /// Of the last page.
    pub head: BaseHead,
    /// Where the event begins at whose end it stands.
    pub first: u64,
    /// Resources whose past does not reach back so far, by any page.
    pub without: BTreeSet<Text>,
    pub omissions: Omissions,
}

impl BaseFiles {
    pub fn revision(&self) -> u64 {
        self.head.beginning.revision
    }
}

/// An unbroken stretch of one cluster's history: its files in the order in which they are loaded.
#[derive(Clone, Debug)]
pub struct Chain {
    pub cluster: Uuid,
    /// None where the segments begin with the founding.
    pub base: Option<BaseFiles>,
    pub segments: Vec<(StoredFile, SegmentHead)>,
    /// Events that are in two of its files.
    pub(super) twice: u64,
    /// If it is present, a load reads it in place of the base.
    pub(super) inherited: Option<Box<Inherited>>,
}

/// The history before a recovered cluster's base, from an ancestor's archive.
#[derive(Clone, Debug)]
pub(super) struct Inherited {
    pub chain: Chain,
    /// It is read up to this revision: the base's, or the one before the base's event. The ancestor may have gone on differently.
    pub last: u64,
}

impl Chain {
    /// What follows a base, or the founding, without a gap.
    pub fn from(
        cluster: Uuid,
        base: Option<BaseFiles>,
        segments: &[(StoredFile, SegmentHead)],
    ) -> Self {
        let mut chain = Self {
            cluster,
            base,
            segments: Vec::new(),
            twice: 0,
            inherited: None,
        };
        for (file, head) in segments {
            let (after, digest) = (chain.last(), chain.digest());
            if head.last <= after {
                continue;
            }
            // One that begins before is looked at as it is loaded.
            let follows = head.first == after + 1 && head.before == digest;
            if !follows && head.first > after {
                break;
            }
            chain.segments.push((file.clone(), head.clone()));
        }
        chain
    }

    /// The chains that a load up to revision `last` reads, oldest first, each with the revision at which its part ends.
    pub(super) fn parts(&self, last: u64) -> Vec<(&Self, u64)> {
        let inherited = self.inherited.as_ref();
        let mut parts = inherited.map_or_else(Vec::new, |it| it.chain.parts(it.last));
        parts.push((self, last));
        parts
    }

    /// The first revision that can be restored.
    pub fn first(&self) -> u64 {
        self.base.as_ref().map_or(1, |base| base.first)
    }

    pub fn last(&self) -> u64 {
        let of_base = self.base.as_ref().map(|base| base.head.beginning.revision);
        let last = self.segments.last().map(|(_, head)| head.last);
        last.or(of_base).unwrap_or_default()
    }

    /// Of the chain up to its last event.
    pub fn digest(&self) -> Digest {
        let of_base = self.base.as_ref().map(|base| base.head.beginning.digest);
        let last = self.segments.last().map(|(_, head)| head.digest);
        last.or(of_base).unwrap_or_default()
    }

    /// The time of its base; None: it begins with the founding.
    pub fn begins(&self) -> Option<Time> {
        self.base.as_ref().map(|base| base.head.beginning.clock)
    }

    /// The time of the last event.
    pub fn time(&self) -> Time {
        let last = self.segments.last().map(|(_, head)| head.time);
        last.or(self.begins()).unwrap_or_default()
    }

    /// Whether its base stands at the event right behind another's end: nothing happened between.
    pub(super) fn adjoins(&self, before: &Self) -> bool {
        self.base.as_ref().is_some_and(|base| {
            let (encoded, digest) = (&base.head.event, base.head.beginning.digest);
            let follows = |event: Envelope| event.chain(before.digest(), encoded) == digest;
            before.last() + 1 == base.first && decode(encoded).is_ok_and(follows)
        })
    }

    pub fn files(&self) -> impl Iterator<Item = &StoredFile> {
        let pages = self.base.iter().flat_map(|base| &base.pages);
        pages.chain(self.segments.iter().map(|(file, _)| file))
    }

    pub fn bytes(&self) -> u64 {
        self.files().map(|file| file.bytes).sum()
    }

    pub fn events(&self) -> u64 {
        let events = self.segments.iter().map(|(_, head)| head.events);
        events.sum::<u64>() - self.twice
    }

    /// A file that begins before the end of the one before it has some of its events too, and no head tells how many. So it is where a base
    /// stands inside of a segment, and where a hole was filled (`write`).
    pub(super) async fn count_twice(&mut self, archive: &Archive) -> Result<(), ArchiveError> {
        let of_base = self.base.as_ref().map(|base| &base.head.beginning);
        let (mut after, mut digest) = of_base.map_or((0, Digest::default()), |beginning| {
            (beginning.revision, beginning.digest)
        });
        for (file, head) in &self.segments {
            if head.first <= after {
                match read_segment(archive, file).await {
                    Ok(segment) => {
                        self.twice += segment.events_to(after, digest).unwrap_or(0) as u64
                    }
                    // It is named where it is loaded.
                    Err(ArchiveError::File { .. }) => {}
                    Err(other) => return Err(other),
                }
            }
            (after, digest) = (head.last, head.digest);
        }
        Ok(())
    }

    /// Resources whose past is not all there.
    pub fn without(&self) -> BTreeSet<Text> {
        let of_base = self.base.iter().flat_map(|base| base.without.clone());
        let of_segments = self
            .segments
            .iter()
            .flat_map(|(_, head)| head.without.clone());
        let inherited = self.inherited.iter().flat_map(|it| it.chain.without());
        of_base.chain(of_segments).chain(inherited).collect()
    }

    /// From when on those resources are whole, in a load that ends at revision `last`.
    pub fn omissions(&self, last: u64) -> Omissions {
        let base = self.base.as_ref();
        let mut omissions = base.map_or_default(|base| base.omissions.clone());
        for (_, head) in self.segments.iter().filter(|(_, head)| head.first <= last) {
            omissions.add(&head.omissions);
        }
        if let Some(inherited) = &self.inherited {
            omissions.add(&inherited.chain.omissions(inherited.last));
        }
        omissions
    }
}

/// `revisions 1 to 120 (up to 2026-01-31T12:00:00.000Z)`
impl fmt::Display for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "revisions {} to {} (", self.first(), self.last())?;
        match self.begins() {
            Some(begins) => write!(f, "{} to {})", begins.milli(), self.time().milli()),
            None => write!(f, "up to {})", self.time().milli()),
        }
    }
}

pub(super) async fn read_page(archive: &Archive, page: &StoredFile) -> Result<Base, ArchiveError> {
    let bytes = archive.read(page).await?;
    let read = seams::blocking(|| Base::read(&bytes));
    archive
        .checked
        .record(page, read.as_ref().ok().map(|it| &it.head));
    read.map_err(file_error(page))
}

pub async fn read_segment(archive: &Archive, file: &StoredFile) -> Result<Segment, ArchiveError> {
    let bytes = archive.read(file).await?;
    let read = seams::blocking(|| Segment::read(&bytes));
    archive
        .checked
        .record(file, read.as_ref().ok().map(|it| &it.head));
    read.map_err(file_error(file))
}
