//! Prepares the replay of a backup, by loading it into a temporary database.

use super::{Replay, Request};
use crate::archive::{Archive, ArchiveError, Chains, Moment, load, select_cluster};
use eventstore_disk::{Store, StoreConfig};
use kinds::catalog::Catalog;
use raft_storage::FileDirectory;
use seams::Directory;
use std::path::Path;
use std::sync::Arc;
use uuid::Uuid;

const DATABASE: &str = "state";

/// Loads the contiguous range of the backup that contains `from`, or else `to`, or else the newest one. `folder` must be empty, and holds
/// Secrets afterwards. `on_progress` is called with the revision that loading has reached, and the last.
pub async fn of_backup(
    archive: &Archive,
    cluster: Option<Uuid>,
    request: &Request,
    folder: &Path,
    on_progress: impl Fn(u64, u64),
) -> Result<Replay, ArchiveError> {
    let refused = |error: kinds::error::StatusError| ArchiveError::Refused(error.message.clone());
    let catalog = Catalog::builtin();
    // Loading can take long, so mistakes in the request are reported first.
    request.selection(&catalog).map_err(refused)?;
    let moments = [
        Moment::parse(request.from.as_deref())?,
        Moment::parse(request.to.as_deref())?,
    ];
    let chains = Chains::of(archive, select_cluster(archive, cluster).await?).await?;
    let newest = chains.all.iter().max_by_key(|chain| chain.last());
    let mut named = moments.into_iter().filter(|moment| *moment != Moment::End);
    let chain = match named
        .find_map(|moment| chains.holding(moment).ok())
        .or(newest)
    {
        Some(chain) => chain,
        None => chains.holding(Moment::End)?,
    };
    let failed = |error: &dyn std::error::Error| ArchiveError::Source(error.to_string());
    let directory: Arc<dyn Directory> =
        Arc::new(FileDirectory::open(folder).map_err(|error| failed(&error))?);
    let on_progress = |revision| on_progress(revision, chain.last());
    load(archive, chain, &*directory, DATABASE, on_progress).await?;
    let store =
        Store::open(directory, DATABASE, StoreConfig::default()).map_err(|error| failed(&error))?;
    Replay::new(store, catalog, chain.base.is_none(), request).map_err(refused)
}
