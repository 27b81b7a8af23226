//! `reckon backup verify`: loads every chain as a restore would, and reads the files that belong to no chain.

mod bases;
mod keys;

use super::chain::{read_page, read_segment};
use super::load;
use super::{
    Archive, ArchiveError, BaseFiles, Chain, Chains, Gap, Progress, READS, Step, StoredFile,
};
use eventstore::Digest;
use eventstore_disk::{Store, StoreConfig};
use futures::StreamExt;
use raft_storage::FileDirectory;
use seams::{Directory, Runtime, ThreadRuntime};
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::timeout;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// Of one that is sound.
#[derive(Clone, Debug)]
pub struct Verified {
    pub chain: Chain,
    pub events: u64,
    pub versions: u64,
    pub digest: Digest,
}

#[derive(Clone, Debug, Default)]
pub struct Report {
    pub sound: Vec<Verified>,
    pub gaps: Vec<Gap>,
    /// Pages of bases that were never ended: how many.
    pub incomplete: usize,
    /// What is damaged or missing; empty: all is sound.
    pub wrong: Vec<String>,
    /// Damaged files whose events others have.
    pub needless: Vec<String>,
    /// What a recovery would lack, although no file is missing.
    pub warnings: Vec<String>,
}

/// Reads every file. Takes room for the longest stretch under a directory, and leaves nothing there.
/// An error says that the store, or that directory, can't be used.
pub async fn verify(
    archive: &Archive,
    chains: &Chains,
    place: &Path,
    on_progress: impl Fn(Progress),
) -> Result<Report, ArchiveError> {
    let mut report = Report {
        gaps: chains.gaps(),
        incomplete: chains.incomplete.len(),
        wrong: chains.wrong.iter().map(ToString::to_string).collect(),
        needless: chains.needless.iter().map(ToString::to_string).collect(),
        ..Report::default()
    };
    let mut end: Option<keys::End> = None;
    for (chain, number) in chains.all.iter().zip(1..) {
        let folder = place.join(format!("stretch-{number}"));
        let verified = verify_chain(archive, chain, &chains.spare, &folder, &on_progress).await;
        std::fs::remove_dir_all(&folder).map_err(|error| source(&error))?;
        match verified {
            Ok((verified, reached)) => {
                report.sound.push(verified);
                end = end
                    .filter(|end| end.view.revision > reached.view.revision)
                    .or(Some(reached));
            }
            Err(error @ (ArchiveError::File { .. } | ArchiveError::Load { .. })) => {
                // One is named already; others may be damaged too.
                let error = error.to_string();
                let found = find_damaged(archive, chain.files()).await?;
                if !found.contains(&error) {
                    report.wrong.push(error);
                }
                report.wrong.extend(found);
            }
            Err(ArchiveError::Refused(wrong)) => report.wrong.push(wrong),
            Err(other) => return Err(other),
        }
    }
    let spare = chains.spare.iter().flat_map(|base| &base.pages);
    let severed = chains.wrong.iter().filter(|wrong| !wrong.damaged);
    let severed = severed.flat_map(|wrong| &wrong.files);
    let rest = spare.chain(&chains.incomplete).chain(severed);
    report.wrong.extend(find_damaged(archive, rest).await?);
    keys::check(archive, chains.cluster, end.as_ref(), &mut report).await?;
    Ok(report)
}

async fn verify_chain(
    archive: &Archive,
    chain: &Chain,
    spare: &[BaseFiles],
    folder: &Path,
    on_progress: impl Fn(Progress),
) -> Result<(Verified, keys::End), ArchiveError> {
    let directory = FileDirectory::open(folder).map_err(|error| source(&error))?;
    let directory: Arc<dyn Directory> = Arc::new(directory);
    let loaded = load(archive, chain, &*directory, "state", &on_progress).await?;
    let store = Store::open(directory, "state", StoreConfig::default());
    let store = store.map_err(|error| source(&error))?;
    let versions = verify_store(&store, chain, &on_progress).await?;
    for (base, done) in spare.iter().zip(0..) {
        on_progress(Progress {
            step: Step::CheckingBases,
            done,
            total: spare.len() as u64,
        });
        bases::compare(archive, base, &store).await?;
        tokio::task::yield_now().await;
    }
    let verified = Verified {
        chain: chain.clone(),
        events: loaded.events,
        versions,
        digest: loaded.view.digest,
    };
    Ok((verified, keys::End::of(loaded.view, &store)))
}

/// Checks all that was loaded of a chain, and says how many versions of objects that is. On a thread of its own, and only for as long as it is
/// waited for: who stops waiting removes all of it, and nothing may have it open then.
async fn verify_store(
    store: &Store,
    chain: &Chain,
    on_progress: impl Fn(Progress),
) -> Result<u64, ArchiveError> {
    let worker = ThreadRuntime.worker("verify");
    let worker = worker.map_err(|error| source(&error))?;
    // It goes before the worker does, which waits for its thread.
    let reached = Arc::new(AtomicU64::new(0));
    let (store, waited_for) = (store.clone(), Arc::downgrade(&reached));
    let check = move || {
        let all = store.horizon().max(1)..=u64::MAX;
        store.verify_while(all, |revision| {
            let Some(reached) = waited_for.upgrade() else {
                return false;
            };
            reached.store(revision, Ordering::Relaxed);
            true
        })
    };
    let mut checking = std::pin::pin!(seams::run(&*worker, check));
    let found = loop {
        on_progress(Progress {
            step: Step::CheckingHistory,
            done: reached
                .load(Ordering::Relaxed)
                .saturating_sub(chain.first()),
            total: chain.last().saturating_sub(chain.first()),
        });
        if let Ok(found) = timeout(PROGRESS_INTERVAL, &mut checking).await {
            break found;
        }
    };
    match found.map_err(|error| source(&error))? {
        Ok(verified) => Ok(verified.versions),
        Err(error) => Err(ArchiveError::Refused(format!("{chain}: {error}"))),
    }
}

fn source(error: &dyn fmt::Display) -> ArchiveError {
    ArchiveError::Source(error.to_string())
}

/// Which of them are damaged.
async fn find_damaged(
    archive: &Archive,
    files: impl Iterator<Item = &StoredFile>,
) -> Result<Vec<String>, ArchiveError> {
    let mut wrong = Vec::new();
    let reads = files.map(|file| async move {
        if file.is_page() {
            return read_page(archive, file).await.map(drop);
        }
        match read_segment(archive, file).await {
            // It was made part of a longer one meanwhile.
            Err(error) if error.is_not_found() => Ok(()),
            read => read.map(drop),
        }
    });
    let mut reads = futures::stream::iter(reads).buffered(READS);
    while let Some(read) = reads.next().await {
        match read {
            Ok(()) => {}
            Err(error @ ArchiveError::File { .. }) => wrong.push(error.to_string()),
            Err(other) => return Err(other),
        }
        // As in `load`: files that were fetched ahead would let nobody else have this thread.
        tokio::task::yield_now().await;
    }
    Ok(wrong)
}
