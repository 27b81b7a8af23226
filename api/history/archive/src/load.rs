//! Loads a chain into a new database, checking every checksum and digest.

use super::ancestors;
use super::chains::{Heads, MAX_SCANS};
use super::{Archive, ArchiveError, Chain, Chains, Progress, READS, Step, StoredFile, file_error};
use bytes::Bytes;
use eventstore::View;
use eventstore_disk::StoreConfig;
use eventstore_disk::backup::{
    Base, FileError, LoadError, Loader, Omissions, Segment, SegmentHead,
};
use futures::StreamExt;
use seams::Directory;
use seams::blocking;
use std::fmt;
use std::time::Duration;
use tokio::time::sleep;

/// Before a store that failed is asked again.
const RETRY_DELAY: Duration = Duration::from_secs(15);
/// How often that is done for one file: a load takes hours, and one that broke off is made anew.
const MAX_RETRIES: usize = 20;

/// What was loaded.
#[derive(Clone, Debug)]
pub struct Loaded {
    pub events: u64,
    pub view: View,
    /// As of the base, of which the database can tell no more once there is anything behind it.
    pub begins: Option<View>,
}

/// Loads all of a chain into a database that is not there yet; every checksum, hash and digest is checked on the way. `on_progress` is called
/// after each file.
pub async fn load(
    archive: &Archive,
    chain: &Chain,
    directory: &dyn Directory,
    database: &str,
    on_progress: impl Fn(Progress),
) -> Result<Loaded, ArchiveError> {
    load_until(
        archive,
        chain,
        chain.last(),
        directory,
        database,
        on_progress,
    )
    .await
}

/// The same, up to the event that ends at revision `last`.
pub(super) async fn load_until(
    archive: &Archive,
    chain: &Chain,
    last: u64,
    directory: &dyn Directory,
    database: &str,
    on_progress: impl Fn(Progress),
) -> Result<Loaded, ArchiveError> {
    load_into(archive, chain, last, Some(directory), database, on_progress).await
}

/// The same checks, with no database. Returns the state at revision `last`.
pub(super) async fn fold(
    archive: &Archive,
    chain: &Chain,
    last: u64,
) -> Result<View, ArchiveError> {
    Ok(load_into(archive, chain, last, None, "the fold", |_| {})
        .await?
        .view)
}

async fn load_into(
    archive: &Archive,
    chain: &Chain,
    last: u64,
    directory: Option<&dyn Directory>,
    database: &str,
    mut on_progress: impl Fn(Progress),
) -> Result<Loaded, ArchiveError> {
    let mut omissions = chain.omissions(last);
    loop {
        let extent = (last, &omissions);
        let loaded = load_once(
            archive,
            chain,
            extent,
            directory,
            database,
            &mut on_progress,
        )
        .await;
        match &loaded {
            // Each resource is left out once at most, which bounds the loop.
            Err(ArchiveError::Load {
                error: LoadError::NoBase { key, .. },
                ..
            }) if chain.without().contains(&key.resource) => {
                omissions.add(&Omissions::total([key.resource.clone()]));
                let removed = directory.map_or(Ok(()), |it| it.remove(database));
                removed.map_err(|error| ArchiveError::Source(error.to_string()))?;
            }
            _ => return loaded,
        }
    }
}

async fn load_once(
    archive: &Archive,
    chain: &Chain,
    (last, omissions): (u64, &Omissions),
    directory: Option<&dyn Directory>,
    database: &str,
    on_progress: &mut impl Fn(Progress),
) -> Result<Loaded, ArchiveError> {
    let parts = chain.parts(last);
    let first_base = parts.first().and_then(|(oldest, _)| oldest.base.as_ref());
    let pages = first_base.into_iter().flat_map(|base| &base.pages);
    let segments = parts
        .iter()
        .flat_map(|(part, last)| segments_to(part, *last));
    let bytes = pages
        .chain(segments.map(|(file, _)| file))
        .map(|file| file.bytes)
        .sum();
    let mut progress = Progress {
        step: Step::Loading,
        done: 0,
        total: bytes,
    };
    let mut file_loaded = |file: &StoredFile| {
        progress.done = progress.total.min(progress.done + file.bytes);
        on_progress(progress);
    };
    let of = |file: &str| {
        let file = file.to_owned();
        move |error| ArchiveError::Load { file, error }
    };
    let config = StoreConfig::default();
    let loader = match directory {
        Some(directory) => Loader::new(directory, database, &config, []).map_err(of(database))?,
        None => Loader::without_database(),
    };
    let mut loader = loader.with_omissions(omissions, last);
    let mut begins = None;
    if let Some(base) = first_base {
        let reads = Vec::from_iter(base.pages.iter().map(|page| read_with_retry(archive, page)));
        let mut reads = futures::stream::iter(reads).buffered(READS);
        for (page, number) in base.pages.iter().zip(0..) {
            let Some(read) = reads.next().await else {
                break;
            };
            let read = read?;
            let read = blocking(|| Base::read(&read)).map_err(file_error(page))?;
            let (at, wanted) = (&read.head.beginning, &base.head.beginning);
            if (at.revision, read.head.page) != (wanted.revision, number) {
                return Err(file_error(page)(other(format_args!(
                    "page {} of revision {}",
                    read.head.page, at.revision
                ))));
            }
            blocking(|| loader.base(read)).map_err(of(page.name.as_ref()))?;
            file_loaded(page);
            // As in `replay`.
            tokio::task::yield_now().await;
        }
        begins = directory.map(|_| loader.view().clone());
    }

    let mut events = 0;
    for (part, last) in parts {
        loader = loader.up_to(last);
        if let Some(base) = part.base.as_ref().filter(|_| part.inherited.is_some()) {
            let joint = ancestors::joint(part.cluster, base, loader.view());
            events += blocking(|| loader.segment(joint)).map_err(of(database))?;
        }
        replay_until(archive, part, last, &mut loader, |added, file| {
            events += added;
            file_loaded(file);
        })
        .await?;
    }

    let view = loader.finish().map_err(of(database))?;
    Ok(Loaded {
        events,
        view,
        begins,
    })
}

fn segments_to(chain: &Chain, last: u64) -> impl Iterator<Item = &(StoredFile, SegmentHead)> {
    chain
        .segments
        .iter()
        .filter(move |(_, head)| head.first <= last)
}

/// Loads a chain's own segments up to revision `last`, even if they are merged meanwhile.
async fn replay_until(
    archive: &Archive,
    chain: &Chain,
    last: u64,
    loader: &mut Loader,
    mut on_progress: impl FnMut(u64, &StoredFile),
) -> Result<(), ArchiveError> {
    let mut segments = Vec::from_iter(segments_to(chain, last).cloned());
    let mut scans = 0;
    loop {
        let before = loader.view().revision;
        let Err(error) = replay(archive, &segments, loader, &mut on_progress).await else {
            return Ok(());
        };
        let after = loader.view().revision;
        scans = if after > before { 1 } else { scans + 1 };
        if !error.is_not_found() || scans > MAX_SCANS {
            return Err(error);
        }
        // It was made part of a longer one meanwhile.
        segments = rest(archive, chain, after, last).await?.ok_or(error)?;
    }
}

/// Loads segments one after the other, and fetches ahead. `on_progress` is called with each file, and how many events it added.
async fn replay(
    archive: &Archive,
    segments: &[(StoredFile, SegmentHead)],
    loader: &mut Loader,
    mut on_progress: impl FnMut(u64, &StoredFile),
) -> Result<(), ArchiveError> {
    let reads = Vec::from_iter(
        segments
            .iter()
            .map(|(file, _)| read_with_retry(archive, file)),
    );
    let mut reads = futures::stream::iter(reads).buffered(READS);
    for (file, head) in segments {
        let Some(read) = reads.next().await else {
            break;
        };
        let read = read?;
        let segment = blocking(|| Segment::read(&read)).map_err(file_error(file))?;
        if segment.head != *head {
            return Err(file_error(file)(other(format_args!(
                "revisions {} to {}",
                segment.head.first, segment.head.last
            ))));
        }
        let added = blocking(|| loader.segment(segment)).map_err(|error| ArchiveError::Load {
            file: file.name.to_string(),
            error,
        })?;
        on_progress(added, file);
        // Files that were fetched ahead would let nobody else have this thread: not even who is to stop it.
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// Reads a file, though the store may fail for a while.
async fn read_with_retry(archive: &Archive, file: &StoredFile) -> Result<Bytes, ArchiveError> {
    let mut retries = 0;
    loop {
        match archive.read(file).await {
            Err(error) => wait_to_retry(error, &mut retries).await?,
            read => return read,
        }
    }
}

/// Returns when the store is to be asked again. Gives back an error that will not pass, or has not in so many pauses.
async fn wait_to_retry(error: ArchiveError, retries: &mut usize) -> Result<(), ArchiveError> {
    if !error.is_transient() || *retries == MAX_RETRIES {
        return Err(error);
    }
    *retries += 1;
    tracing::warn!(%error, "failed to read the archive; retrying");
    sleep(RETRY_DELAY).await;
    Ok(())
}

/// The files that have the rest of a chain by now. None: there is no such chain any more.
async fn rest(
    archive: &Archive,
    chain: &Chain,
    after: u64,
    last: u64,
) -> Result<Option<Vec<(StoredFile, SegmentHead)>>, ArchiveError> {
    let base = chain.base.as_ref();
    let since = base.map_or(0, |base| base.head.beginning.revision);
    let (mut heads, mut retries) = (Heads::new(), 0);
    let found = loop {
        match Chains::find_since(archive, chain.cluster, since, &mut heads).await {
            Err(error) => wait_to_retry(error, &mut retries).await?,
            Ok(found) => break found,
        }
    };
    let mut all = found.into_iter().flat_map(|chains| chains.all);
    let same = all.find(|now| now.first() == chain.first() && now.last() >= last);
    Ok(same.map(|same| {
        let segments = same.segments.into_iter();
        let wanted = |head: &SegmentHead| head.last > after && head.first <= last;
        segments.filter(|(_, head)| wanted(head)).collect()
    }))
}

/// It is not what it was when its head was read.
fn other(what: fmt::Arguments<'_>) -> FileError {
    FileError::HeaderMismatch(what.to_string())
}
