//! A database made from an archive.

use super::chains::{Heads, LOOKS};
use super::{Archive, ArchiveError, Chains, READS, Stored, of_file};
use bytes::Bytes;
use eventstore::{Digest, Text, Time, View};
use eventstore_disk::StoreConfig;
use eventstore_disk::backup::{Base, BaseHead, FileError, Loader, Segment, SegmentHead};
use futures::StreamExt;
use seams::Directory;
use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;
use tokio::time::sleep;
use uuid::Uuid;

/// Before a store that failed is asked again.
const PAUSE: Duration = Duration::from_secs(15);
/// How often that is done for one file: a load takes hours, and one that broke off is made anew.
const PAUSES_MAX: usize = 20;

/// A base that is whole.
#[derive(Clone, Debug)]
pub struct BaseFiles {
    pub pages: Vec<Stored>,
    /// Of the last page.
    pub head: BaseHead,
    /// Where the event begins at whose end it stands.
    pub first: u64,
    /// Resources whose past does not reach back so far, by any page.
    pub without: BTreeSet<Text>,
}

/// An unbroken stretch of one cluster's history: its files in the order in which they are loaded.
#[derive(Clone, Debug)]
pub struct Chain {
    pub cluster: Uuid,
    /// None where the segments begin with the founding.
    pub base: Option<BaseFiles>,
    pub segments: Vec<(Stored, SegmentHead)>,
    /// Events that are in two of its files.
    pub(super) twice: u64,
}

/// What was loaded.
#[derive(Clone, Debug)]
pub struct Loaded {
    pub events: u64,
    pub view: View,
    /// As of the base, of which the database can tell no more once there is anything behind it.
    pub begins: Option<View>,
}

impl Chain {
    /// What follows a base, or the founding, without a gap.
    pub fn from(
        cluster: Uuid,
        base: Option<BaseFiles>,
        segments: &[(Stored, SegmentHead)],
    ) -> Self {
        let mut chain = Self {
            cluster,
            base,
            segments: Vec::new(),
            twice: 0,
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
            before.last() + 1 == base.first
                && before.digest().chain(&base.head.event) == base.head.beginning.digest
        })
    }

    pub fn files(&self) -> impl Iterator<Item = &Stored> {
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
                    Ok(segment) => self.twice += segment.events_to(digest).unwrap_or(0) as u64,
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
        of_base.chain(of_segments).collect()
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

pub(super) async fn read_page(archive: &Archive, page: &Stored) -> Result<Base, ArchiveError> {
    Base::read(&archive.read(page).await?).map_err(of_file(page))
}

pub async fn read_segment(archive: &Archive, file: &Stored) -> Result<Segment, ArchiveError> {
    Segment::read(&archive.read(file).await?).map_err(of_file(file))
}

/// Loads all of a chain into a database that is not there yet; every checksum, hash and digest is checked on the way. `told` is called
/// after each file with the revision reached.
pub async fn load(
    archive: &Archive,
    chain: &Chain,
    directory: &dyn Directory,
    database: &str,
    told: impl Fn(u64),
) -> Result<Loaded, ArchiveError> {
    let of = |file: &str| {
        let file = file.to_owned();
        move |error| ArchiveError::Load { file, error }
    };
    let config = StoreConfig::default();
    let loader = Loader::new(directory, database, &config, chain.without());
    let mut loader = loader.map_err(of(database))?.up_to(chain.last());
    let mut begins = None;
    if let Some(base) = &chain.base {
        let reads = base.pages.iter().map(|page| read_on(archive, page));
        let mut reads = futures::stream::iter(reads).buffered(READS);
        for (page, number) in base.pages.iter().zip(0..) {
            let Some(read) = reads.next().await else {
                break;
            };
            let read = Base::read(&read?).map_err(of_file(page))?;
            let (at, wanted) = (&read.head.beginning, &base.head.beginning);
            if (at.revision, read.head.page) != (wanted.revision, number) {
                return Err(of_file(page)(other(format_args!(
                    "page {} of revision {}",
                    read.head.page, at.revision
                ))));
            }
            loader.base(read).map_err(of(page.name.as_ref()))?;
            // As in `replay`.
            tokio::task::yield_now().await;
        }
        begins = Some(loader.view().clone());
    }
    let (mut events, mut looks) = (0, 0);
    let mut segments = chain.segments.clone();
    loop {
        let before = loader.view().revision;
        let end = replay(archive, &segments, &mut loader, |added, revision| {
            events += added;
            told(revision);
        });
        let Err(error) = end.await else { break };
        let after = loader.view().revision;
        looks = if after > before { 1 } else { looks + 1 };
        if !error.is_gone() || looks > LOOKS {
            return Err(error);
        }
        // It was made part of a longer one meanwhile.
        segments = rest(archive, chain, after).await?.ok_or(error)?;
    }
    let view = loader.finish().map_err(of(database))?;
    Ok(Loaded {
        events,
        view,
        begins,
    })
}

/// Loads segments one after the other, and fetches ahead. `told` is called with how many events each added, and the revision reached.
async fn replay(
    archive: &Archive,
    segments: &[(Stored, SegmentHead)],
    loader: &mut Loader,
    mut told: impl FnMut(u64, u64),
) -> Result<(), ArchiveError> {
    let reads = segments.iter().map(|(file, _)| read_on(archive, file));
    let mut reads = futures::stream::iter(reads).buffered(READS);
    for (file, head) in segments {
        let Some(read) = reads.next().await else {
            break;
        };
        let segment = Segment::read(&read?).map_err(of_file(file))?;
        if segment.head != *head {
            return Err(of_file(file)(other(format_args!(
                "revisions {} to {}",
                segment.head.first, segment.head.last
            ))));
        }
        let added = loader
            .segment(segment)
            .map_err(|error| ArchiveError::Load {
                file: file.name.to_string(),
                error,
            })?;
        told(added, loader.view().revision);
        // Files that were fetched ahead would let nobody else have this thread: not even who is to stop it.
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// Reads a file, though the store may fail for a while.
async fn read_on(archive: &Archive, file: &Stored) -> Result<Bytes, ArchiveError> {
    let mut pauses = 0;
    loop {
        match archive.read(file).await {
            Err(error) => pause(error, &mut pauses).await?,
            read => return read,
        }
    }
}

/// Returns when the store is to be asked again. Gives back an error that will not pass, or has not in so many pauses.
async fn pause(error: ArchiveError, pauses: &mut usize) -> Result<(), ArchiveError> {
    if !error.may_pass() || *pauses == PAUSES_MAX {
        return Err(error);
    }
    *pauses += 1;
    tracing::warn!(%error, "the archive cannot be read; trying again");
    sleep(PAUSE).await;
    Ok(())
}

/// The files that have the rest of a chain by now. None: there is no such chain any more.
async fn rest(
    archive: &Archive,
    chain: &Chain,
    after: u64,
) -> Result<Option<Vec<(Stored, SegmentHead)>>, ArchiveError> {
    let (mut heads, mut pauses) = (Heads::new(), 0);
    let found = loop {
        match Chains::found(archive, chain.cluster, &mut heads).await {
            Err(error) => pause(error, &mut pauses).await?,
            Ok(found) => break found,
        }
    };
    let mut all = found.into_iter().flat_map(|chains| chains.all);
    let same = all.find(|now| now.first() == chain.first() && now.last() >= chain.last());
    Ok(same.map(|same| {
        let segments = same.segments.into_iter();
        let wanted = |head: &SegmentHead| head.last > after && head.first <= chain.last();
        segments.filter(|(_, head)| wanted(head)).collect()
    }))
}

/// It is not what it was when its head was read.
fn other(what: fmt::Arguments<'_>) -> FileError {
    FileError::Head(what.to_string())
}
