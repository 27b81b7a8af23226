//! What an archive has of one cluster: stretches of its history, each of which is loaded by itself.
//!
//! There are several where archiving was broken off for longer than history was kept: the next stretch begins with a new base, and of what
//! was between nothing is left. A moment is of the stretch that provably holds it, or it is refused: it is never answered by another one.

use super::defects::{Gap, Wrong};
use super::load::read_segment;
use super::{Archive, ArchiveError, BaseFiles, Chain, Contents, SegmentName, Stored};
use eventstore::{Digest, Envelope, Time, decode};
use eventstore_disk::backup::{BaseHead, FileError, SegmentHead};
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// Files whose heads are read at once.
const READS: usize = 16;
/// How often an archive is looked at again whose files become others meanwhile. Each look reads only what is new.
pub(super) const LOOKS: usize = 20;

/// Of segments that were read before, so that a file is read once however often an archive is looked at.
pub(super) type Heads = BTreeMap<Path, SegmentHead>;

/// What is asked for: the end, the event that holds a revision, or the last one stamped at or before a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    End,
    Revision(u64),
    Time(Time),
}

impl Moment {
    pub fn parse(at: Option<&str>) -> Result<Self, ArchiveError> {
        let Some(at) = at else { return Ok(Self::End) };
        let revision = at.parse().ok().map(Self::Revision);
        let moment = revision.or_else(|| Time::parse(at).map(Self::Time));
        moment.ok_or_else(|| {
            ArchiveError::Asked(format!(
                "'{at}' is neither a revision nor a time: say 120, or 2026-01-31T12:00:00Z"
            ))
        })
    }
}

/// All files of one cluster, as they belong together.
#[derive(Clone, Debug)]
pub struct Chains {
    pub cluster: Uuid,
    /// From the oldest on. None is part of another.
    pub all: Vec<Chain>,
    /// Bases inside of a chain, which goes without them.
    pub spare: Vec<BaseFiles>,
    /// Pages of bases whose writer was stopped before the last: of no use, and no loss.
    pub broken_off: Vec<Stored>,
    pub wrong: Vec<Wrong>,
    /// Damaged segments of which a chain has all: nothing is lost with them, and they may be removed.
    pub needless: Vec<Wrong>,
    /// The highest revision that any file tells of, and the latest time.
    pub highest: u64,
    pub latest: Time,
}

impl Chains {
    /// Reads the head of every file. What is damaged or missing is in what is returned; an error says that the store can't be read, or has
    /// nothing of that cluster.
    pub async fn of(archive: &Archive, cluster: Uuid) -> Result<Self, ArchiveError> {
        let found = Self::found(archive, cluster, &mut Heads::new()).await?;
        found.ok_or_else(|| {
            ArchiveError::Asked(format!(
                "{} has nothing of cluster {cluster}",
                archive.url()
            ))
        })
    }

    /// The same. None: there is nothing of that cluster.
    pub(super) async fn found(
        archive: &Archive,
        cluster: Uuid,
        heads: &mut Heads,
    ) -> Result<Option<Self>, ArchiveError> {
        let (mut before, mut looks) = (None, 1);
        loop {
            match Self::look(archive, cluster, heads).await {
                Ok(None) => return Ok(None),
                Ok(Some(chains)) => {
                    // A long list is several answers, between which segments may have become one whose place was passed already: what is
                    // missing is missing twice.
                    let breaks = chains.breaks();
                    if breaks.is_empty() || before.as_ref() == Some(&breaks) || looks >= LOOKS {
                        return Ok(Some(chains));
                    }
                    before = Some(breaks);
                }
                Err(error) if error.is_gone() && looks < LOOKS => {}
                Err(error) => return Err(error),
            }
            looks += 1;
        }
    }

    async fn look(
        archive: &Archive,
        cluster: Uuid,
        heads: &mut Heads,
    ) -> Result<Option<Self>, ArchiveError> {
        let Contents { bases, segments } = archive.contents(cluster).await?;
        if segments.is_empty() && bases.is_empty() {
            return Ok(None);
        }
        let mut chains = Self {
            cluster,
            all: Vec::new(),
            spare: Vec::new(),
            broken_off: Vec::new(),
            wrong: Vec::new(),
            needless: Vec::new(),
            highest: 0,
            latest: Time::default(),
        };
        let segments = chains.segments(archive, segments, heads).await?;
        let bases = chains.bases(archive, bases).await?;
        chains.join(bases, &segments);
        for chain in &mut chains.all {
            chain.count_twice(archive).await?;
        }
        chains.sever(archive, segments).await?;
        chains.pass_over_needless();
        Ok(Some(chains))
    }

    /// Where it is not one row.
    fn breaks(&self) -> Vec<(u64, String)> {
        let wrong = self.wrong.iter().map(|wrong| {
            let file = wrong.files.first().map(|file| file.name.to_string());
            (0, file.unwrap_or_default() + &wrong.why)
        });
        let later = self.all.iter().skip(1);
        let later = later.map(|chain| (chain.first(), String::new()));
        wrong.chain(later).collect()
    }

    async fn segments(
        &mut self,
        archive: &Archive,
        named: BTreeMap<SegmentName, Stored>,
        known: &mut Heads,
    ) -> Result<Vec<(Stored, SegmentHead)>, ArchiveError> {
        let heads = named.into_iter().map(|(name, file)| {
            let known = known.get(&file.name).cloned();
            async move {
                let head = match known {
                    Some(head) => Ok(Ok(head)),
                    None => readable(archive.segment_head(&file).await),
                };
                (name, file, head)
            }
        });
        let heads: Vec<_> = futures::stream::iter(heads).buffered(READS).collect().await;
        let (mut segments, mut gone) = (Vec::new(), None);
        for (name, file, head) in heads {
            let first = name.first;
            let head = match head {
                Ok(Ok(head)) => head,
                Ok(Err(error)) => {
                    self.damaged(file, name.reaches(), error.to_string());
                    continue;
                }
                Err(error) => {
                    gone = Some(error);
                    continue;
                }
            };
            known.insert(file.name.clone(), head.clone());
            if head.cluster != self.cluster {
                self.damaged(file, 0, format!("it is of cluster {}", head.cluster));
                continue;
            }
            let last = name.merged.map_or(head.last, |merged| merged.last);
            let why = if head.first != first {
                format!(
                    "by its name it begins at revision {first}, by its head at {}",
                    head.first
                )
            } else if head.last != last {
                format!(
                    "by its name it ends at revision {last}, by its head at {}",
                    head.last
                )
            } else {
                segments.push((file, head));
                continue;
            };
            self.damaged(file, head.last, why);
        }
        if let Some(error) = gone {
            return Err(error);
        }
        // Of those that begin at one revision the longest comes first: it has what the others have.
        segments.sort_by_key(|(_, head)| (head.first, Reverse(head.last)));
        let segments = self.checked(archive, segments).await?;
        for (_, head) in &segments {
            self.saw(head.last, head.time);
        }
        Ok(segments)
    }

    /// No checksum was looked at yet: where a row ends or breaks a head may be damaged that says so, and the file is read whole.
    async fn checked(
        &mut self,
        archive: &Archive,
        segments: Vec<(Stored, SegmentHead)>,
    ) -> Result<Vec<(Stored, SegmentHead)>, ArchiveError> {
        let follows = |(before, next): (&SegmentHead, &SegmentHead)| {
            (before.last + 1, before.digest) == (next.first, next.before)
        };
        let heads: Vec<_> = segments.iter().map(|(_, head)| head.clone()).collect();
        let mut sound = Vec::with_capacity(segments.len());
        for (number, (file, head)) in segments.into_iter().enumerate() {
            let before = number.checked_sub(1).and_then(|before| heads.get(before));
            let begins = before.is_none_or(|before| follows((before, &head)));
            let ends = heads.get(number + 1);
            if !begins || !ends.is_some_and(|next| follows((&head, next))) {
                match read_segment(archive, &file).await {
                    Ok(_) => {}
                    Err(ArchiveError::File { error, .. }) => {
                        self.damaged(file, head.first, error.to_string());
                        continue;
                    }
                    Err(other) => return Err(other),
                }
            }
            sound.push((file, head));
        }
        Ok(sound)
    }

    async fn bases(
        &mut self,
        archive: &Archive,
        named: BTreeMap<u64, BTreeMap<u32, Stored>>,
    ) -> Result<Vec<BaseFiles>, ArchiveError> {
        let mut bases = Vec::new();
        for (revision, pages) in named {
            let heads = pages.into_iter().map(|(page, file)| async move {
                let head = readable(archive.base_head(&file).await)?;
                Ok::<_, ArchiveError>((page, file, head))
            });
            let heads = futures::stream::iter(heads).buffered(READS);
            let heads = heads.try_collect().await?;
            bases.extend(self.base(revision, heads));
        }
        Ok(bases)
    }

    /// None: it is not whole.
    fn base(
        &mut self,
        revision: u64,
        named: Vec<(u32, Stored, Result<BaseHead, FileError>)>,
    ) -> Option<BaseFiles> {
        let (mut pages, mut heads, mut damaged) = (Vec::new(), Vec::<BaseHead>::new(), false);
        for (page, file, head) in named {
            let head = match head {
                Ok(head) => head,
                Err(error) => {
                    self.damaged(file, revision, error.to_string());
                    damaged = true;
                    continue;
                }
            };
            let beginning = &head.beginning;
            if beginning.cluster != self.cluster {
                self.damaged(file, 0, format!("it is of cluster {}", beginning.cluster));
                damaged = true;
                continue;
            }
            self.saw(beginning.revision, beginning.clock);
            if (beginning.revision, head.page) != (revision, page) {
                let why = format!(
                    "by its name it is page {page} of revision {revision}, by its head page {} of revision {}",
                    head.page, beginning.revision
                );
                self.damaged(file, beginning.revision, why);
                damaged = true;
                continue;
            }
            pages.push(file);
            heads.push(head);
        }
        let last = heads.last().filter(|_| !damaged);
        let Some(last) = last.cloned() else {
            self.broken_off.extend(pages);
            return None;
        };
        let whole = last.next.is_none();
        let expected = (0..).zip(&heads);
        let missing = expected
            .filter(|(page, head)| *page != head.page)
            .map(|(page, _)| page)
            .next();
        let one_moment = heads
            .iter()
            .all(|head| head.beginning.digest == last.beginning.digest);
        let why = match missing {
            Some(page) => format!("page {page} of the base is missing before it"),
            None if !one_moment => "the pages of the base are not of one moment".to_owned(),
            None if whole => match decode::<Envelope>(&last.event) {
                Ok(event) if event.last == revision => {
                    return Some(BaseFiles {
                        without: heads.into_iter().flat_map(|head| head.without).collect(),
                        first: event.first,
                        pages,
                        head: last,
                    });
                }
                Ok(_) | Err(_) => format!("the event in its head is not that of {revision}"),
            },
            None => {
                self.broken_off.extend(pages);
                return None;
            }
        };
        let file = pages.pop().into_iter().collect();
        self.broken_off.extend(pages);
        self.wrong.push(Wrong {
            files: file,
            last: revision,
            why,
            damaged: false,
        });
        None
    }

    fn join(&mut self, bases: Vec<BaseFiles>, segments: &[(Stored, SegmentHead)]) {
        let starts = std::iter::once(None).chain(bases.into_iter().map(Some));
        for base in starts {
            let chain = Chain::from(self.cluster, base, segments);
            if chain.base.is_none() && chain.segments.is_empty() {
                continue;
            }
            let held =
                |other: &Chain| (other.last(), other.digest()) == (chain.last(), chain.digest());
            if self.all.iter().any(held) {
                self.spare.extend(chain.base);
            } else {
                self.all.push(chain);
            }
        }
    }

    /// Segments that no chain has: each run of them. Those that are all in a longer one are no loss, and are passed over: they became that
    /// one, and whoever did it was stopped before they went.
    async fn sever(
        &mut self,
        archive: &Archive,
        segments: Vec<(Stored, SegmentHead)>,
    ) -> Result<(), ArchiveError> {
        let chains = self.all.iter().flat_map(|chain| &chain.segments);
        let used = chains.map(|(file, head)| (head.first, (file.clone(), head.last)));
        let used: BTreeMap<u64, (Stored, u64)> = used.collect();
        let mut longer = Longer::default();
        let mut before: Option<SegmentHead> = None;
        for (file, head) in segments {
            let around = used.range(..=head.first).next_back();
            let around = around.map(|(_, around)| around);
            if let Some((around, last)) = around
                && (around.name == file.name
                    || head.last <= *last && longer.has(archive, around, &head).await?)
            {
                continue;
            }
            let follows = |before: &SegmentHead| {
                (before.last + 1, before.digest) == (head.first, head.before)
            };
            match self.wrong.last_mut() {
                Some(run) if before.as_ref().is_some_and(follows) => {
                    run.files.push(file);
                    run.last = head.last;
                }
                _ => {
                    let ends = self.all.iter().map(Chain::last);
                    let ends = ends.chain(before.as_ref().map(|before| before.last));
                    let after = ends.filter(|end| *end < head.first).max().unwrap_or(0);
                    let why = if after + 1 < head.first {
                        let missing = (after + 1, head.first - 1);
                        format!(
                            "events {} to {} are missing before it",
                            missing.0, missing.1
                        )
                    } else {
                        "it does not follow from the events before: their digests differ".to_owned()
                    };
                    self.wrong.push(Wrong {
                        files: vec![file],
                        last: head.last,
                        why,
                        damaged: false,
                    });
                }
            }
            before = Some(head);
        }
        Ok(())
    }

    /// Whoever archives leaves a damaged file where it is, and writes beside it what it had (`write`).
    fn pass_over_needless(&mut self) {
        let (wrong, all) = (std::mem::take(&mut self.wrong), &self.all);
        let (needless, wrong): (Vec<_>, Vec<_>) = wrong
            .into_iter()
            .partition(|wrong| all.iter().any(|chain| wrong.is_needless(chain)));
        self.wrong = wrong;
        self.needless = needless;
        for needless in &mut self.needless {
            needless.why += "; other files have what it had, and it may be removed";
        }
    }

    fn damaged(&mut self, file: Stored, last: u64, why: String) {
        self.highest = self.highest.max(last);
        self.wrong.push(Wrong {
            files: vec![file],
            last,
            why,
            damaged: true,
        });
    }

    fn saw(&mut self, revision: u64, time: Time) {
        self.highest = self.highest.max(revision);
        self.latest = self.latest.max(time);
    }

    /// What is missing between the chains.
    pub fn gaps(&self) -> Vec<Gap> {
        let pairs = self.all.iter().zip(self.all.iter().skip(1));
        let gap = |(before, next): (&Chain, &Chain)| Gap {
            first: before.last() + 1,
            last: next.first() - 1,
        };
        pairs.map(gap).filter(|gap| gap.first <= gap.last).collect()
    }

    /// The one that reaches furthest.
    pub(super) fn newest(&self) -> Option<&Chain> {
        self.all.iter().max_by_key(|chain| reach(chain))
    }

    /// What lies behind all that can be restored, if anything does.
    pub fn lost(&self) -> Option<&Wrong> {
        let ends = self.newest().map_or(0, Chain::last);
        self.wrong.iter().find(|wrong| wrong.last > ends)
    }

    /// Where the first files begin that reach behind a revision and would be of use if what is missing before them were there.
    pub(super) fn severed(&self, behind: u64) -> Option<u64> {
        let severed = self.wrong.iter();
        let severed = severed.filter(|wrong| !wrong.damaged && wrong.last > behind);
        let names = severed.filter_map(|wrong| wrong.files.first()?.name.filename());
        let names = names.filter_map(SegmentName::parse);
        names.map(|name| name.first).min()
    }

    /// The chain of which a moment is. An error says what can be had instead.
    pub fn holding(&self, moment: Moment) -> Result<&Chain, ArchiveError> {
        let newest = self.newest().ok_or_else(|| {
            let why: Vec<String> = self.wrong.iter().map(Wrong::to_string).collect();
            let why = match &why[..] {
                [] => "its only base was never ended".to_owned(),
                why => why.join("; "),
            };
            let cluster = self.cluster;
            ArchiveError::Asked(format!(
                "nothing of cluster {cluster} can be restored: {why}"
            ))
        })?;
        let holds = |chain: &&Chain| match moment {
            Moment::End => chain.last() == newest.last(),
            Moment::Revision(revision) => (chain.first()..=chain.last()).contains(&revision),
            Moment::Time(time) => self.holds(chain, time),
        };
        match (moment, self.lost()) {
            (Moment::End, Some(lost)) => Err(self.refused(&format!(
                "the archive reaches further than what can be restored of it: {lost}. Name a moment with --at"
            ))),
            _ => {
                let holding = self.all.iter().filter(holds);
                let holding = holding.max_by_key(|chain| reach(chain));
                holding.ok_or_else(|| self.refused(&self.why_not(moment, newest)))
            }
        }
    }

    /// Whether the last event at or before a time is surely one of this chain's.
    fn holds(&self, chain: &Chain, time: Time) -> bool {
        let begun = chain.begins().is_none_or(|begins| begins <= time);
        let next = self.all.iter().find(|next| next.adjoins(chain));
        let nothing_between = || {
            next.and_then(Chain::begins)
                .is_some_and(|begins| time < begins)
        };
        begun
            && match time.cmp(&chain.time()) {
                Ordering::Less => true,
                // What is missing may have been stamped in the same millisecond.
                Ordering::Equal => nothing_between() || self.highest <= chain.last(),
                Ordering::Greater => nothing_between(),
            }
    }

    fn why_not(&self, moment: Moment, newest: &Chain) -> String {
        let whole = self.highest <= newest.last();
        match moment {
            Moment::Revision(revision) if revision > newest.last() && whole => {
                let ends = newest.last();
                format!("the archive ends at revision {ends}, {revision} is behind it")
            }
            Moment::Revision(revision) if self.all.iter().all(|chain| revision < chain.first()) => {
                let first = self.all.iter().map(Chain::first).min().unwrap_or_default();
                format!("the archive begins at revision {first}, {revision} is before it")
            }
            Moment::Revision(revision) => format!("the archive does not have revision {revision}"),
            Moment::Time(time) if time > newest.time() && whole => {
                let (ends, time) = (newest.time().milli(), time.milli());
                format!("the archive ends at {ends}, {time} is behind it")
            }
            Moment::Time(time) => {
                let before = |chain: &Chain| chain.begins().is_some_and(|begins| time < begins);
                let at = time.milli();
                if self.all.iter().all(before) {
                    return format!("the archive has nothing from before {at}");
                }
                let ends = self.all.iter().find(|chain| chain.time() == time);
                match ends.map(Chain::last) {
                    Some(last) => format!(
                        "more may have happened at {at} than the archive has, which breaks off there: name the revision, {last}"
                    ),
                    None => format!("the archive does not have what happened last before {at}"),
                }
            }
            Moment::End => "the archive has no end".to_owned(),
        }
    }

    fn refused(&self, why: &str) -> ArchiveError {
        let stretches: Vec<String> = self.all.iter().map(Chain::to_string).collect();
        let stretches = stretches.join("; ");
        ArchiveError::Asked(format!("{why}. What can be restored: {stretches}"))
    }
}

/// The segment that was read last, by the digests of its events.
#[derive(Default)]
struct Longer {
    file: Option<Path>,
    digests: BTreeSet<Digest>,
}

impl Longer {
    /// Whether all events of a segment are in that file.
    async fn has(
        &mut self,
        archive: &Archive,
        file: &Stored,
        head: &SegmentHead,
    ) -> Result<bool, ArchiveError> {
        if self.file.as_ref() != Some(&file.name) {
            self.digests = match read_segment(archive, file).await {
                Ok(segment) => segment.digests(),
                // It is named where it is loaded.
                Err(ArchiveError::File { .. }) => BTreeSet::new(),
                Err(other) => return Err(other),
            };
            self.file = Some(file.name.clone());
        }
        Ok(self.digests.contains(&head.before) && self.digests.contains(&head.digest))
    }
}

/// The one that reaches furthest, and of those the longest.
fn reach(chain: &Chain) -> (u64, Reverse<u64>) {
    (chain.last(), Reverse(chain.first()))
}

/// A file that is damaged, apart from a store that can't be read.
fn readable<H>(head: Result<H, ArchiveError>) -> Result<Result<H, FileError>, ArchiveError> {
    match head {
        Ok(head) => Ok(Ok(head)),
        Err(ArchiveError::File { error, .. }) => Ok(Err(error)),
        Err(other) => Err(other),
    }
}
