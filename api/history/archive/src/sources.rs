//! A server's own store as the source of an archive's files.

use std::sync::Arc;
use std::time::Duration;

use archive_planner::merges::SEGMENT_BYTES;
use async_trait::async_trait;
use bytes::Bytes;
use eventstore_disk::backup::Continue;
use eventstore_disk::{ReadError, Store};
use replica::{Replica, pins};
use tokio::time::Instant;
use uuid::Uuid;

use super::{ArchiveError, End, Next, Source, keyring};
use crate::recovery_key::{BundleSet, Keeper};

/// How long a new leader may take to apply what its predecessor has archived.
const FOLD_TIMEOUT: Duration = Duration::from_secs(10);

/// A server's own store, of which no horizon passes what is being read.
pub(super) struct ReplicaSource {
    replica: Replica,
    of: StoreSource,
    keeper: Option<Arc<Keeper>>,
    /// The archiver moves its one pin. Other readers' pins expire.
    is_archiver: bool,
}

impl ReplicaSource {
    async fn pin(&self, revision: u64, reads: pins::Reads) {
        if self.is_archiver {
            self.replica.pins().move_archiver(revision, reads).await
        } else {
            pins::pin(&self.replica, revision).await
        }
    }

    /// For the uploads of new events.
    pub(super) fn of_archiver(replica: &Replica, keeper: Option<Arc<Keeper>>) -> Self {
        Self {
            is_archiver: true,
            ..Self::of(replica, keeper)
        }
    }

    pub(super) fn of(replica: &Replica, keeper: Option<Arc<Keeper>>) -> Self {
        Self {
            replica: replica.clone(),
            keeper,
            is_archiver: false,
            of: StoreSource {
                store: replica.store().clone(),
                segment_bytes: SEGMENT_BYTES,
            },
        }
    }
}

#[async_trait]
impl Source for ReplicaSource {
    async fn end(&self) -> Result<End, ArchiveError> {
        self.of.end().await
    }

    async fn cluster(&self) -> Result<Uuid, ArchiveError> {
        self.of.cluster().await
    }

    async fn base_page(&self, from: Option<Continue>) -> Result<Option<Bytes>, ArchiveError> {
        let revision = pins::base_revision(&self.replica, from.as_ref());
        self.pin(revision, pins::Reads::Base).await;
        self.of.base_page(from).await
    }

    async fn segment_after(&self, after: u64) -> Result<Next, ArchiveError> {
        self.pin(after, pins::Reads::Events).await;
        if after > self.replica.view().revision {
            // Who led before has archived what is not folded here yet, or nobody of this cluster has.
            let deadline = Instant::now() + FOLD_TIMEOUT;
            let view = self.replica.linearizable(deadline).await;
            let view = view.map_err(|error| ArchiveError::Source(error.to_string()))?;
            if after > view.revision {
                return Err(ArchiveError::ahead(after));
            }
        }
        self.of.segment_after(after).await
    }

    async fn bundles_after(&self, after: u64) -> Result<Option<BundleSet>, ArchiveError> {
        Ok(match &self.keeper {
            Some(keeper) => keeper.bundles_after(after).await,
            None => None,
        })
    }

    /// A keyring that lags does not hold up the events. It is archived once it has caught up.
    async fn keyring_after(&self, after: u64) -> Result<Option<Bytes>, ArchiveError> {
        Ok(
            keyring::of_server(&self.replica, after).unwrap_or_else(|error| {
                tracing::warn!(error, "failed to archive the keyring; retrying");
                None
            }),
        )
    }
}

/// A store, whose horizon may move on meanwhile.
pub struct StoreSource {
    pub store: Store,
    /// Before compression.
    pub segment_bytes: usize,
}

#[async_trait]
impl Source for StoreSource {
    async fn end(&self) -> Result<End, ArchiveError> {
        Ok(self.store.view().into())
    }

    async fn cluster(&self) -> Result<Uuid, ArchiveError> {
        Ok(self.store.view().cluster)
    }

    async fn base_page(&self, from: Option<Continue>) -> Result<Option<Bytes>, ArchiveError> {
        let page = seams::blocking(|| self.store.base_page(from)).map_err(store_error)?;
        Ok(page.map(|(_, page)| page.into()))
    }

    async fn segment_after(&self, after: u64) -> Result<Next, ArchiveError> {
        match self.store.segment_after(after, self.segment_bytes) {
            Ok(Some((_, file))) => Ok(Next::Segment(file.into())),
            // Another server has archived what is not folded here yet.
            Ok(None) | Err(ReadError::FutureRevision { .. }) => Ok(Next::Nothing),
            Err(ReadError::Compacted { .. }) => Ok(Next::Pruned),
            Err(ReadError::Inside { asked, ends }) => {
                Err(ArchiveError::different_history(&format!(
                    "an event ends at revision {asked} in the archive, but at revision {ends} in this cluster"
                )))
            }
            Err(error) => Err(store_error(error)),
        }
    }
}

fn store_error(error: ReadError) -> ArchiveError {
    ArchiveError::Source(error.to_string())
}
