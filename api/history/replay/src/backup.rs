//! Prepares the replay of a backup, by loading it into a temporary database.

use super::{Replay, Request};
use apiserver::catalogs::Catalogs;
use archive::{Archive, ArchiveError, Chains, Moment, Progress, Until, cluster_at, select_cluster};
use audit::viewer::Viewer;
use eventstore_disk::{Store, StoreConfig};
use kinds::catalog::Catalog;
use raft_storage::FileDirectory;
use seams::Directory;
use std::path::Path;
use std::sync::Arc;
use uuid::Uuid;

const DATABASE: &str = "state";
/// A round reads a state from shortly before its own event, so the base must be somewhat older than the first round.
const MARGIN_REVISIONS: u64 = 1_000;
const MARGIN_MS: i64 = 10_000;

/// Loads the contiguous range of the backup that contains `from`, or else `to`, or else the newest one. `folder` must be empty, and holds
/// Secrets afterwards. With `from` and without `full_history`, it starts at the newest base before `from`.
pub async fn of_backup(
    archive: &Archive,
    cluster: Option<Uuid>,
    request: &Request,
    full_history: bool,
    folder: &Path,
    on_progress: impl Fn(Progress),
) -> Result<Replay, ArchiveError> {
    let refused = |error: types::error::StatusError| ArchiveError::Refused(error.message.clone());
    // Loading can take long, so mistakes in the request are reported first. Only the backup knows a breakpoint's custom kind.
    if request.break_on.is_none() {
        request.selection(&Catalog::builtin()).map_err(refused)?;
    }
    let moments = [
        Moment::parse(request.from.as_deref())?,
        Moment::parse(request.to.as_deref())?,
    ];
    let cluster = select_cluster(archive, cluster).await?;
    let oldest = cluster_at(archive, cluster, moments[0]).await?;
    let cluster = cluster_at(archive, cluster, moments[1]).await?;
    let moments = [
        moments[0].resolve(archive, oldest).await?,
        moments[1].resolve(archive, cluster).await?,
    ];
    let start = match moments[0] {
        _ if full_history => None,
        Moment::End => None,
        Moment::Revision(from) => Some(Moment::Revision(from.saturating_sub(MARGIN_REVISIONS))),
        Moment::Time(from) => Some(Moment::Time(from.plus_ms(-MARGIN_MS))),
    };
    let chains = match start {
        Some(start) => Chains::from_latest_base(archive, cluster, start).await?,
        None => Chains::of(archive, cluster).await?,
    };
    let chains = chains
        .with_ancestors(archive, start.unwrap_or(Moment::Revision(0)))
        .await?;
    let newest = chains.all.iter().map(|chain| chain.last()).max();
    let mut named = moments.into_iter().filter(|moment| *moment != Moment::End);
    let moment = named.find(|moment| chains.holding(*moment).is_ok());
    let moment = moment.unwrap_or(newest.map_or(Moment::End, Moment::Revision));
    let failed = |error: &dyn std::error::Error| ArchiveError::Source(error.to_string());
    let directory: Arc<dyn Directory> =
        Arc::new(FileDirectory::open(folder).map_err(|error| failed(&error))?);
    let extent = (moment, Until::EndOfChain);
    let loading = chains.load(archive, extent, &*directory, DATABASE, on_progress);
    let (_, loaded) = loading.await?;
    let store =
        Store::open(directory, DATABASE, StoreConfig::default()).map_err(|error| failed(&error))?;
    let catalog = Catalogs::new(store.clone()).with_deleted();
    let catalog = catalog.map_err(|error| failed(&error))?;
    let (viewer, has_all_sessions) = (Viewer::unrestricted(), loaded.begins.is_none());
    Replay::new(
        store,
        catalog,
        viewer,
        has_all_sessions,
        request,
        loaded.view.time(),
    )
    .map_err(refused)
}
