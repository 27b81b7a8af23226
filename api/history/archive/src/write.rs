//! Brings an archive up to date, for `reckon backup create` and for the archiver.
//!
//! Writing continues after the last restorable revision, which fills a gap if the cluster still has that history. A file is written only if its
//! predecessor exists. Old files never block new ones: a damaged segment stays, and its events are written under another name; if old files
//! cannot be read at all, writing continues after the last file.

use super::bundles::SavedBundles;
use super::chain::{read_page, read_segment};
use super::chains::{Heads, MAX_SCANS};
use super::keyring::Saved;
use super::{Archive, ArchiveError, Chain, Chains, Contents, SegmentName, expired, file_error};
use crate::recovery_key::BundleSet;
use archive_planner::Merged;
use async_trait::async_trait;
use bytes::Bytes;
use eventstore::{Digest, View, encode};
use eventstore_disk::backup::{Base, Continue, FileError, Segment, SegmentHead};
use object_store::path::Path;
use uuid::Uuid;

/// An archive mostly ends so near to where history does.
const NEAR_REVISIONS: u64 = 1_024;
/// And otherwise so many times as far back, and again.
const SEARCH_GROWTH: u64 = 16;
/// So many files that lie beside each other, all of the same segment, may be damaged.
const MAX_ALTERNATE_NAMES: usize = 8;

/// Where the files come from: a store, or a server's API.
#[async_trait]
pub trait Source: Send + Sync {
    async fn cluster(&self) -> Result<Uuid, ArchiveError>;

    /// Where its history ends now.
    async fn end(&self) -> Result<End, ArchiveError>;
    /// A page of the base; None: none is needed.
    async fn base_page(&self, from: Option<Continue>) -> Result<Option<Bytes>, ArchiveError>;

    /// The next segment; None: there is nothing after that revision yet.
    async fn segment_after(&self, after: u64) -> Result<Next, ArchiveError>;

    /// The keyring of the Secrets, if one is needed and it has changed after this revision.
    async fn keyring_after(&self, _after: u64) -> Result<Option<Bytes>, ArchiveError> {
        Ok(None)
    }

    /// The recovery bundles, if there is a recovery key and they have changed after this revision.
    async fn bundles_after(&self, _after: u64) -> Result<Option<BundleSet>, ArchiveError> {
        Ok(None)
    }
}

#[derive(Clone, Debug)]
pub struct End {
    pub revision: u64,
    /// In hexadecimal.
    pub digest: String,
}

impl From<View> for End {
    fn from(view: View) -> Self {
        Self {
            revision: view.revision,
            digest: view.digest.to_string(),
        }
    }
}

pub enum Next {
    Segment(Bytes),
    Nothing,
    /// History begins only later: a new base is needed.
    Pruned,
}

/// What was written, and how far the archive reaches now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Written {
    pub cluster: Uuid,
    pub files: u64,
    pub bytes: u64,
    pub revision: u64,
    pub digest: Digest,
    /// Why nobody could look whether all before it is there: it was gone on behind the last file.
    pub unchecked: Option<String>,
    /// A warning, if replaced keys could not be deleted.
    pub undeleted_keys: Option<String>,
    /// The file that ends there; None: there is none.
    last: Option<Path>,
    /// Where files begin that lie behind a hole: once it is filled up to there, they are of use again.
    disconnected: Option<u64>,
    pub(super) keyring: Saved,
    bundles: SavedBundles,
}

/// Writes what the source has when the call begins, so it ends under steady writes too.
///
/// `on_progress` is called with how far it reaches, first as it was found and then after each file. `known`: what
/// an earlier call returned or told, so that the archive need not be looked through again.
pub async fn write(
    archive: &Archive,
    source: &dyn Source,
    known: Option<&Written>,
    mut on_progress: impl FnMut(&Written) + Send,
) -> Result<Written, ArchiveError> {
    let cluster = source.cluster().await?;
    let known = known.filter(|known| known.cluster == cluster && known.last.is_some());
    let mut writer = Writer::new(archive, source, cluster);
    if let Some(known) = known {
        writer.written = Written {
            files: 0,
            bytes: 0,
            unchecked: None,
            ..known.clone()
        };
    }
    // Also where nothing is to be written: an archive that was emptied is no archive of all that.
    if known.is_none() || !writer.last_file_exists().await? {
        writer.scan().await?;
    }
    on_progress(&writer.written);
    let (mut target, mut is_first) = (source.end().await?.revision, true);
    loop {
        let next = source.segment_after(writer.written.revision).await?;
        // Fetched after the events and written before them, so that it has all their keys.
        let keyring = source
            .keyring_after(writer.written.keyring.revision)
            .await?;
        // Likewise, the bundles have the key of that keyring.
        let bundles = source
            .bundles_after(writer.written.bundles.revision)
            .await?;

        if let Some(set) = bundles {
            writer.written.bundles = SavedBundles::add(archive, cluster, set).await?;
        }
        if let Some(file) = keyring {
            writer.written.keyring = Saved::add(archive, cluster, file).await?;
        }
        // Fetching the bundles may have recorded one, and old keys go only once the archive has the record of the new ones.
        let was_first = std::mem::take(&mut is_first);
        if was_first {
            target = target
                .max(writer.written.bundles.revision)
                .max(writer.written.keyring.revision);
        }
        match next {
            Next::Nothing if was_first => {}
            Next::Nothing => break,
            Next::Pruned => writer.base().await?,
            Next::Segment(file) => {
                if writer.last_file_exists().await? {
                    writer.segment(file).await?
                } else {
                    // Somebody has emptied it, or mounted another disk there.
                    writer.scan().await?
                }
            }
        }
        writer.join().await?;
        on_progress(&writer.written);
        if writer.written.revision >= target {
            break;
        }
    }
    let mut written = writer.written;
    // A store that has refused the deletion is asked again only after `forget_keys`, and not at every upload.
    if written.undeleted_keys.is_some() {
        return Ok(written);
    }
    let retired = [
        written
            .keyring
            .retire_older(archive, cluster, written.revision)
            .await,
        written
            .bundles
            .retire_older(archive, cluster, written.revision)
            .await,
    ];
    written.undeleted_keys = retired.into_iter().find_map(Result::err).map(|error| format!("failed to delete replaced keys from the archive, so any shredded Secrets stay readable there ({error}). Run 'reckon backup create' with credentials that may delete"));
    Ok(written)
}

/// What a call of `write` knows.
pub(super) struct Writer<'a> {
    archive: &'a Archive,
    source: &'a dyn Source,
    pub written: Written,
    pub heads: Heads,
    scans: usize,
}

impl<'a> Writer<'a> {
    pub fn new(archive: &'a Archive, source: &'a dyn Source, cluster: Uuid) -> Self {
        let written = Written {
            cluster,
            ..Written::default()
        };
        Self {
            archive,
            source,
            written,
            heads: Heads::new(),
            scans: 0,
        }
    }

    /// Whether the file is there behind which it goes on.
    async fn last_file_exists(&self) -> Result<bool, ArchiveError> {
        let Some(last) = &self.written.last else {
            return Ok(true);
        };
        match self.archive.stored(last.clone()).await {
            Ok(_) => Ok(true),
            // Or it was made part of a longer one, for others came behind it.
            Err(error) if error.is_not_found() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Finds the end of what can be restored, and begins anew where nothing can.
    ///
    /// That takes the names of all files and the head of each, as `reckon backup list` does: 16 at once, and but for the newest few dozen a file
    /// has about a mebibyte (`merge`), so ten gibibytes take half a minute where a request takes 50 ms. That is little for a command, and for
    /// a leader that has found something missing; whoever comes to lead goes by `find_end`.
    async fn scan(&mut self) -> Result<(), ArchiveError> {
        self.scans += 1;
        if self.scans > MAX_SCANS {
            return Err(ArchiveError::Refused(format!(
                "{}: files disappear right after they are written; check what deletes them",
                self.archive.url()
            )));
        }
        // Files of these names may be others by now.
        self.heads.clear();
        self.written.forget_keys();
        let cluster = self.written.cluster;
        let found = Chains::find(self.archive, cluster, &mut self.heads).await;
        let chains = match found {
            Err(error) if matches!(error, ArchiveError::Store { .. }) && !error.is_not_found() => {
                return self.append_unchecked(error).await;
            }
            found => found?,
        };
        let newest = chains.as_ref().and_then(Chains::newest);
        let ends = newest.map_or(0, Chain::last);
        self.written.disconnected = chains
            .as_ref()
            .and_then(|chains| chains.first_disconnected(ends));
        match newest {
            Some(chain) => self.append_after(chain).await,
            None => self.base().await,
        }
    }

    /// A bucket's rule may have moved old files to where nobody can read them at once, or a disk has lost one. That is told once: whoever goes on
    /// from here does not look again.
    async fn append_unchecked(&mut self, error: ArchiveError) -> Result<(), ArchiveError> {
        let (files, bytes) = (self.written.files, self.written.bytes);
        // Of all names, for nobody says here where history ends.
        let Some(end) = find_end(self.archive, self.written.cluster, 0).await? else {
            return Err(error);
        };
        tracing::warn!(%error, "failed to read part of the archive; appending new events after its last file");
        self.written = Written {
            files,
            bytes,
            unchecked: Some(error.to_string()),
            ..end
        };
        Ok(())
    }

    /// Once a hole is filled, what lay behind it need not be written again.
    async fn join(&mut self) -> Result<(), ArchiveError> {
        let (cluster, reaches) = (self.written.cluster, self.written.revision);
        let disconnected = self.written.disconnected;
        if disconnected.is_none_or(|disconnected| disconnected > reaches + 1) {
            return Ok(());
        }
        let chains = Chains::find(self.archive, cluster, &mut self.heads).await?;
        let newest = chains.as_ref().and_then(Chains::newest);
        if let Some(chain) = newest.filter(|chain| chain.last() > reaches) {
            self.append_after(chain).await?;
        }
        let reaches = self.written.revision;
        self.written.disconnected = chains
            .as_ref()
            .and_then(|chains| chains.first_disconnected(reaches));
        Ok(())
    }

    async fn append_after(&mut self, chain: &Chain) -> Result<(), ArchiveError> {
        let last = chain.files().last();
        // Of a base only heads were read, and no checksum.
        if let Some(page) = last.filter(|_| chain.segments.is_empty()) {
            read_page(self.archive, page)
                .await
                .map_err(blocked_by_damage)?;
        }
        let written = &mut self.written;
        (written.revision, written.digest) = (chain.last(), chain.digest());
        written.last = last.map(|file| file.name.clone());
        Ok(())
    }

    /// Writes a base, if one is needed: segments follow it, or else the founding. It never precedes the expired history's end.
    pub async fn base(&mut self) -> Result<(), ArchiveError> {
        let written = &mut self.written;
        (written.revision, written.digest, written.last) = (0, Digest::default(), None);
        let expired = expired::revision(self.archive, written.cluster).await?;
        let mut next = self.source.base_page(None).await?;
        let oldest = next
            .as_deref()
            .map(Base::read_head)
            .transpose()
            .map_err(invalid_source_file)?;
        if oldest.map_or(0, |head| head.beginning.revision) < expired {
            next = self.source.base_page(Some(Continue::at(expired))).await?;
        }
        self.pages(next).await
    }

    /// Writes the base that begins with this page.
    pub async fn pages(&mut self, mut next: Option<Bytes>) -> Result<(), ArchiveError> {
        while let Some(page) = next {
            next = match self.base_page(page).await? {
                Some(from) => self.source.base_page(Some(from)).await?,
                None => None,
            };
        }
        Ok(())
    }

    /// Writes one page, and returns where the next begins.
    pub async fn base_page(&mut self, page: Bytes) -> Result<Option<Continue>, ArchiveError> {
        let written = &mut self.written;
        let mut head = Base::read_head(&page).map_err(invalid_source_file)?;
        let (revision, digest) = (head.beginning.revision, head.beginning.digest);
        let name = self.archive.base_name(written.cluster, revision, head.page);
        let bytes = page.len() as u64;
        if self.archive.put_new(&name, page.into()).await? {
            written.files += 1;
            written.bytes += bytes;
        } else {
            // The existing page has the same revision, but may end elsewhere, because some resources may have been pruned since.
            let there = self.archive.stored(name.clone()).await?;
            let found = self.archive.base_head(&there).await;
            head = found.map_err(blocked_by_damage)?;
            if (head.beginning.revision, head.beginning.digest) != (revision, digest) {
                return Err(foreign_file(&name));
            }
        }
        (written.revision, written.digest, written.last) = (revision, digest, Some(name));
        Ok(head.next)
    }

    pub async fn segment(&mut self, file: Bytes) -> Result<(), ArchiveError> {
        let new = Segment::read_head(&file).map_err(invalid_source_file)?;
        self.written.is_followed_by(&new)?;
        let (mut name, mut names) = (SegmentName::of_first(new.first), 1);
        loop {
            let path = self.archive.segment_name(self.written.cluster, name);
            let put = self.put(&path, &file, &new).await;
            let head = match put {
                Ok(head) => head,
                Err(ArchiveError::File { .. }) if names < MAX_ALTERNATE_NAMES => {
                    names += 1;
                    name = alternate_name(name, &file)?;
                    continue;
                }
                Err(error) if error.is_not_found() => return self.scan().await,
                Err(error) => return Err(blocked_by_damage(error)),
            };
            let written = &mut self.written;
            (written.revision, written.digest, written.last) = (head.last, head.digest, Some(path));
            return Ok(());
        }
    }

    /// Says what lies there then: somebody else may archive too, and it goes on behind what that one has written.
    async fn put(
        &mut self,
        name: &Path,
        file: &Bytes,
        new: &SegmentHead,
    ) -> Result<SegmentHead, ArchiveError> {
        if !self.archive.put_new(name, file.clone().into()).await? {
            return self.there(name, new).await;
        }
        self.written.files += 1;
        self.written.bytes += file.len() as u64;
        Ok(new.clone())
    }

    /// The file that has the place of a new one. It is read whole: only its checksum tells whether its head is true.
    async fn there(&self, name: &Path, new: &SegmentHead) -> Result<SegmentHead, ArchiveError> {
        let file = self.archive.stored(name.clone()).await?;
        let there = read_segment(self.archive, &file).await?.head;
        // A file of another name was put there: nobody who reads takes it for what belongs there (`chains`).
        if (there.cluster, there.first) != (new.cluster, new.first) {
            let says = format!("revision {} of cluster {}", there.first, there.cluster);
            return Err(file_error(&file)(FileError::HeaderMismatch(says)));
        }
        if there.before == new.before {
            Ok(there)
        } else {
            Err(foreign_file(name))
        }
    }
}

impl Written {
    /// A warning, if the history names a recovery bundle that could not be written.
    pub fn missing_bundle(&self) -> Option<&'static str> {
        let warning = "the backup lacks the recovery bundle of a server that does not answer; start or remove that server";
        self.bundles.is_incomplete.then_some(warning)
    }

    /// Makes the next write check the keyring and the bundles, and replace those that are missing or damaged.
    pub(super) fn forget_keys(&mut self) {
        self.keyring = Saved::default();
        self.bundles = SavedBundles::default();
        self.undeleted_keys = None;
    }

    fn is_followed_by(&self, head: &SegmentHead) -> Result<(), ArchiveError> {
        if self.revision > 0 && head.before != self.digest {
            return Err(ArchiveError::different_history(&format!(
                "the archive holds a different history up to revision {}: its digest is {}, and this cluster's is {}",
                self.revision, self.digest, head.before
            )));
        }
        Ok(())
    }
}

/// What an earlier leader has left, as `write` would have returned it. It is looked for from about the newest revision back, so that not all is
/// listed; whether all before it is there is looked at later (by the prover). None: there is nothing, or its last file is damaged.
pub async fn find_end(
    archive: &Archive,
    cluster: Uuid,
    newest: u64,
) -> Result<Option<Written>, ArchiveError> {
    let (mut back, mut scans) = (NEAR_REVISIONS, 1);
    loop {
        let from = newest.saturating_sub(back);
        let contents = archive.contents_from(cluster, from).await?;
        match end(archive, &contents).await {
            Ok(None) if from > 0 => back = back.saturating_mul(SEARCH_GROWTH),
            Ok(end) => {
                return Ok(end.map(|(revision, digest, last)| Written {
                    cluster,
                    revision,
                    digest,
                    last: Some(last),
                    ..Written::default()
                }));
            }
            Err(ArchiveError::File { .. }) => return Ok(None),
            // Others came behind it, and it was made part of a longer one.
            Err(error) if error.is_not_found() && scans < MAX_SCANS => scans += 1,
            Err(error) => return Err(error),
        }
    }
}

/// Of what was listed: the last revision, the digest there, and the file. That is read whole, as above.
async fn end(
    archive: &Archive,
    contents: &Contents,
) -> Result<Option<(u64, Digest, Path)>, ArchiveError> {
    let segments = contents.segments.iter();
    let segment = match segments.max_by_key(|(name, _)| name.reaches()) {
        Some((_, last)) => {
            let head = read_segment(archive, last).await?.head;
            Some((head.last, head.digest, last.name.clone()))
        }
        None => None,
    };
    let behind = segment.as_ref().map_or(0, |(last, ..)| last + 1);
    for (_, pages) in contents.bases.range(behind..).rev() {
        let Some((_, last)) = pages.last_key_value() else {
            continue;
        };
        let head = read_page(archive, last).await?.head;
        // One that broke off is none.
        if head.next.is_none() && head.page as usize + 1 == pages.len() {
            let beginning = head.beginning;
            let name = last.name.clone();
            return Ok(Some((beginning.revision, beginning.digest, name)));
        }
    }
    Ok(segment)
}

/// The next name for a segment where a damaged file has this one. It is that of a merged segment, which all who read take. One byte more than it
/// has makes another name again.
fn alternate_name(name: SegmentName, file: &[u8]) -> Result<SegmentName, ArchiveError> {
    let Segment { head, events } = Segment::read(file).map_err(invalid_source_file)?;
    let bytes = match name.merged {
        Some(merged) => merged.bytes + 1,
        None => events.iter().map(|event| encode(event).len() as u64).sum(),
    };
    let merged = Merged {
        last: head.last,
        bytes,
    };
    Ok(SegmentName {
        first: head.first,
        merged: Some(merged),
    })
}

/// A damaged file has the place of one that is to be written.
fn blocked_by_damage(error: ArchiveError) -> ArchiveError {
    match error {
        ArchiveError::File { .. } => ArchiveError::Refused(format!(
            "a damaged file blocks archiving: {error}. Remove the file; its contents are archived again from the retained history"
        )),
        other => other,
    }
}

fn foreign_file(name: &Path) -> ArchiveError {
    ArchiveError::different_history(&format!(
        "{name} already exists and belongs to a different history"
    ))
}

pub(super) fn invalid_source_file(error: FileError) -> ArchiveError {
    ArchiveError::Source(format!("the server sent an invalid backup file: {error}"))
}
