//! Scans one cluster's archive, and sorts its files into chains and defects.
//!
//! There are several chains if archiving was interrupted for longer than history was retained. Each later chain starts with a new base.

use super::chain::read_segment;
use super::defects::{Defect, Gap};
use super::{Archive, ArchiveError, BaseFiles, Chain, Contents, SegmentName, StoredFile, expired};
use eventstore::{Digest, Envelope, Time, decode};
use eventstore_disk::backup::{BaseHead, FileError, Omissions, SegmentHead};
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

/// Files whose heads are read at once.
const READS: usize = 16;
/// How often an archive is looked at again whose files become others meanwhile. Each look reads only what is new.
pub(super) const MAX_SCANS: usize = 20;

/// Of segments that were read before, so that a file is read once however often an archive is looked at.
pub(super) type Heads = BTreeMap<Path, SegmentHead>;

/// All files of one cluster, as they belong together.
#[derive(Clone, Debug)]
pub struct Chains {
    pub cluster: Uuid,
    /// From the oldest on. None is part of another.
    pub all: Vec<Chain>,
    /// Bases inside a chain. A load of the whole chain does not need them, and a load from the latest base starts at one.
    pub spare: Vec<BaseFiles>,
    /// Pages of bases whose writer was stopped before the last: of no use, and no loss.
    pub incomplete: Vec<StoredFile>,
    pub wrong: Vec<Defect>,
    /// Damaged segments of which a chain has all: nothing is lost with them, and they may be removed.
    pub needless: Vec<Defect>,
    /// The highest revision that any file tells of.
    pub highest: u64,
    /// The time and revision of the newest event that a readable header names.
    pub latest: Time,
    latest_revision: u64,
    /// The scan started at a base, and left out history before it.
    pub omits_earlier_files: bool,
    /// The revision of the base before which history has expired; 0 if none has.
    pub expired: u64,
}

impl Chains {
    /// Reads the head of every file. What is damaged or missing is in what is returned; an error says that the store can't be read, or has
    /// nothing of that cluster.
    pub async fn of(archive: &Archive, cluster: Uuid) -> Result<Self, ArchiveError> {
        let found = Self::find(archive, cluster, &mut Heads::new()).await?;
        found.ok_or_else(|| {
            ArchiveError::Refused(format!(
                "{} has no backup of cluster {cluster}",
                archive.url()
            ))
        })
    }

    /// The same. None: there is nothing of that cluster.
    pub(super) async fn find(
        archive: &Archive,
        cluster: Uuid,
        heads: &mut Heads,
    ) -> Result<Option<Self>, ArchiveError> {
        Self::find_since(archive, cluster, 0, heads).await
    }

    /// The same, as if the archive began with the base at revision `since`. With 0 it is the whole archive.
    pub(super) async fn find_since(
        archive: &Archive,
        cluster: Uuid,
        since: u64,
        heads: &mut Heads,
    ) -> Result<Option<Self>, ArchiveError> {
        let (mut before, mut scans) = (None, 1);
        loop {
            match Self::scan(archive, cluster, since, heads).await {
                Ok(None) => return Ok(None),
                Ok(Some(chains)) => {
                    // A long list is several answers, between which segments may have become one whose place was passed already: what is
                    // missing is missing twice.
                    let breaks = chains.breaks();
                    if breaks.is_empty() || before.as_ref() == Some(&breaks) || scans >= MAX_SCANS {
                        return Ok(Some(chains));
                    }
                    archive.checked.forget_listing();
                    before = Some(breaks);
                }
                Err(error) if error.is_not_found() && scans < MAX_SCANS => {}
                Err(error) => return Err(error),
            }
            scans += 1;
        }
    }

    async fn scan(
        archive: &Archive,
        cluster: Uuid,
        since: u64,
        heads: &mut Heads,
    ) -> Result<Option<Self>, ArchiveError> {
        let listed = archive.listing(cluster).await?;
        // Read after the list, so that it explains every file that an expiry has deleted.
        let expired = expired::revision(archive, cluster).await?;
        let files = listed.files().count();
        let mut contents = if since > expired {
            listed.since(since)
        } else {
            Arc::unwrap_or_clone(listed)
        };
        let omits_earlier_files = contents.files().count() < files;
        if contents == Contents::default() {
            return Ok(None);
        }
        if expired > 0 {
            expired::take_files(archive, &mut contents, expired).await?;
        }
        let since = since.max(expired);
        let Contents { bases, segments } = contents;
        let mut chains = Self {
            cluster,
            all: Vec::new(),
            spare: Vec::new(),
            incomplete: Vec::new(),
            wrong: Vec::new(),
            needless: Vec::new(),
            highest: 0,
            latest: Time::default(),
            latest_revision: 0,
            omits_earlier_files,
            expired,
        };
        let mut segments = chains.segments(archive, segments, heads).await?;
        chains.omits_earlier_files |=
            since > expired && segments.iter().any(|(_, head)| head.first <= since);
        segments.retain(|(_, head)| head.last > since);
        let bases = chains.bases(archive, bases).await?;
        let first_event = (since == 0).then_some(None);
        let starts = first_event.into_iter().chain(bases.into_iter().map(Some));
        chains.join(starts.collect(), &segments);
        // The count is only shown in a listing, and is not worth a read at each of many scans.
        if !archive.checked.is_on() {
            for chain in &mut chains.all {
                chain.count_twice(archive).await?;
            }
        }
        chains.find_disconnected(archive, segments).await?;
        chains.separate_redundant();
        if since == expired && chains.lacks_first_base() {
            let mark = expired::name(archive, cluster, expired);
            chains.wrong.push(Defect { files: Vec::new(), last: expired,
why: format!("{mark}: the base at revision {expired}, with which the archive begins, is missing or damaged"),
damaged: false });
        }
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
        named: BTreeMap<SegmentName, StoredFile>,
        known: &mut Heads,
    ) -> Result<Vec<(StoredFile, SegmentHead)>, ArchiveError> {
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
                self.damaged(
                    file,
                    0,
                    format!("the file belongs to cluster {}", head.cluster),
                );
                continue;
            }
            let last = name.merged.map_or(head.last, |merged| merged.last);
            let why = if head.first != first {
                format!(
                    "the file name says it starts at revision {first}, but its header says {}",
                    head.first
                )
            } else if head.last != last {
                format!(
                    "the file name says it ends at revision {last}, but its header says {}",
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
        let segments = self.verify_boundaries(archive, segments).await?;
        for (_, head) in &segments {
            self.observe(head.last, head.time);
        }
        Ok(segments)
    }

    /// No checksum was looked at yet: where a row ends or breaks a head may be damaged that says so, and the file is read whole.
    async fn verify_boundaries(
        &mut self,
        archive: &Archive,
        segments: Vec<(StoredFile, SegmentHead)>,
    ) -> Result<Vec<(StoredFile, SegmentHead)>, ArchiveError> {
        let follows = |(before, next): (&SegmentHead, &SegmentHead)| {
            (before.last + 1, before.digest) == (next.first, next.before)
        };
        let heads: Vec<_> = segments.iter().map(|(_, head)| head.clone()).collect();
        let mut sound = Vec::with_capacity(segments.len());
        for (number, (file, head)) in segments.into_iter().enumerate() {
            let before = number.checked_sub(1).and_then(|before| heads.get(before));
            let begins = before.is_none_or(|before| follows((before, &head)));
            let ends = heads.get(number + 1);
            let is_boundary = !begins || !ends.is_some_and(|next| follows((&head, next)));
            if is_boundary && archive.checked.read_at(&file).is_none() {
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
        named: BTreeMap<u64, BTreeMap<u32, StoredFile>>,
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
        named: Vec<(u32, StoredFile, Result<BaseHead, FileError>)>,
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
                self.damaged(
                    file,
                    0,
                    format!("the file belongs to cluster {}", beginning.cluster),
                );
                damaged = true;
                continue;
            }
            self.observe(beginning.revision, beginning.clock);
            if (beginning.revision, head.page) != (revision, page) {
                let why = format!(
                    "the file name says page {page} of revision {revision}, but its header says page {} of revision {}",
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
            self.incomplete.extend(pages);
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
            Some(page) => format!("page {page} of the base is missing"),
            None if !one_moment => "the pages of the base have different digests".to_owned(),
            None if whole => match decode::<Envelope>(&last.event) {
                Ok(event) if event.last == revision => {
                    let mut omissions = Omissions::default();
                    heads.iter().for_each(|head| omissions.add(&head.omissions));
                    return Some(BaseFiles {
                        omissions,
                        without: heads.into_iter().flat_map(|head| head.without).collect(),
                        first: event.first,
                        pages,
                        head: last,
                    });
                }
                Ok(_) | Err(_) => {
                    format!("the event in the file's header does not end at revision {revision}")
                }
            },
            None => {
                self.incomplete.extend(pages);
                return None;
            }
        };
        let file = pages.pop().into_iter().collect();
        self.incomplete.extend(pages);
        self.wrong.push(Defect {
            files: file,
            last: revision,
            why,
            damaged: false,
        });
        None
    }

    /// A start is a base, or None for the cluster's first event.
    fn join(&mut self, starts: Vec<Option<BaseFiles>>, segments: &[(StoredFile, SegmentHead)]) {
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
    async fn find_disconnected(
        &mut self,
        archive: &Archive,
        segments: Vec<(StoredFile, SegmentHead)>,
    ) -> Result<(), ArchiveError> {
        let chains = self.all.iter().flat_map(|chain| &chain.segments);
        let used = chains.map(|(file, head)| (head.first, (file.clone(), head.last)));
        let used: BTreeMap<u64, (StoredFile, u64)> = used.collect();
        let mut longer = SegmentDigests::default();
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
                    let why = if after == 0 && self.expired > 0 {
                        "no usable base precedes the file".to_owned()
                    } else if after + 1 < head.first {
                        let missing = (after + 1, head.first - 1);
                        format!(
                            "events {} to {} are missing before it",
                            missing.0, missing.1
                        )
                    } else {
                        "the file does not continue the preceding events: the digests differ"
                            .to_owned()
                    };
                    self.wrong.push(Defect {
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
    fn separate_redundant(&mut self) {
        let (wrong, all) = (std::mem::take(&mut self.wrong), &self.all);
        let (needless, wrong): (Vec<_>, Vec<_>) = wrong
            .into_iter()
            .partition(|wrong| all.iter().any(|chain| wrong.is_needless(chain)));
        self.wrong = wrong;
        self.needless = needless;
        for needless in &mut self.needless {
            needless.why += "; other files contain its events, so it can be removed";
        }
    }

    fn damaged(&mut self, file: StoredFile, last: u64, why: String) {
        self.highest = self.highest.max(last);
        self.wrong.push(Defect {
            files: vec![file],
            last,
            why,
            damaged: true,
        });
    }

    fn observe(&mut self, revision: u64, time: Time) {
        self.highest = self.highest.max(revision);
        if revision >= self.latest_revision {
            (self.latest_revision, self.latest) = (revision, time);
        }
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

    /// The bases that have all their pages, oldest first.
    pub(super) fn whole_bases(&self) -> Vec<&BaseFiles> {
        let first = self.all.iter().filter_map(|chain| chain.base.as_ref());
        let mut bases = Vec::from_iter(first.chain(&self.spare));
        bases.sort_by_key(|base| base.revision());
        bases
    }

    /// The chain that has the events up to a base.
    pub(super) fn leading_to(&self, base: &BaseFiles) -> Option<&Chain> {
        self.all
            .iter()
            .find(|chain| chain.first() < base.first && base.revision() <= chain.last())
    }

    /// Whether the base that has replaced the expired history is unusable.
    pub(super) fn lacks_first_base(&self) -> bool {
        self.expired > 0
            && self
                .whole_bases()
                .iter()
                .all(|base| base.revision() != self.expired)
    }

    /// The one that reaches furthest.
    pub(super) fn newest(&self) -> Option<&Chain> {
        self.all.iter().max_by_key(|chain| reach(chain))
    }

    /// What lies behind all that can be restored, if anything does.
    pub fn lost(&self) -> Option<&Defect> {
        let ends = self.newest().map_or(0, Chain::last);
        self.wrong.iter().find(|wrong| wrong.last > ends)
    }

    /// Where the first files begin that reach behind a revision and would be of use if what is missing before them were there.
    pub(super) fn first_disconnected(&self, behind: u64) -> Option<u64> {
        let disconnected = self.wrong.iter();
        let disconnected = disconnected.filter(|wrong| !wrong.damaged && wrong.last > behind);
        let names = disconnected.filter_map(|wrong| wrong.files.first()?.name.filename());
        let names = names.filter_map(SegmentName::parse);
        names.map(|name| name.first).min()
    }
}

/// The segment that was read last, by the digests of its events.
#[derive(Default)]
struct SegmentDigests {
    file: Option<Path>,
    digests: BTreeSet<Digest>,
}

impl SegmentDigests {
    /// Whether all events of a segment are in that file.
    async fn has(
        &mut self,
        archive: &Archive,
        file: &StoredFile,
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
pub(super) fn reach(chain: &Chain) -> (u64, Reverse<u64>) {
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
