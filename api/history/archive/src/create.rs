//! Creates a file without overwriting one, also in a store that ignores or lacks conditional writes.
//!
//! The condition is relied on only once the store has been seen to enforce it. Until then each write first checks that its file is
//! absent, and another writer may come between the two requests.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use object_store::path::Path;
use object_store::{ObjectStoreExt, PutMode, PutOptions, PutPayload};

use crate::causes;
use crate::client_state::ConditionalWrites;
use crate::error::ArchiveError;
use crate::store::Archive;

/// Attempts of a write that the store answers with a conflict, and the pause after each.
const PUT_ATTEMPTS: usize = 5;
const PUT_BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(50))
    .with_max_times(PUT_ATTEMPTS);

impl Archive {
    /// Writes a file, unless it exists. Returns whether it was written.
    pub async fn put_new(&self, name: &Path, content: PutPayload) -> Result<bool, ArchiveError> {
        self.make_private(name).await?;

        let known = self.client.conditional_writes();
        if known != ConditionalWrites::Enforced && self.exists(name).await? {
            return Ok(false);
        }
        if known == ConditionalWrites::Unsupported {
            self.store.put(name, content).await.map_err(self.failed())?;
            return Ok(true);
        }

        for pause in PUT_BACKOFF.build() {
            match self.put_conditionally(name, content.clone()).await {
                Ok(()) => return Ok(true),
                Err(object_store::Error::AlreadyExists { .. }) => {}
                Err(error) if causes::is_not_implemented(&error) => {
                    return self.put_without_condition(name, content).await;
                }
                Err(error) => return Err(self.failed()(error)),
            }
            // object_store gives the same error for S3's 409 ConditionalRequestConflict, after which there may be no file.
            if self.exists(name).await? {
                return Ok(false);
            }
            tokio::time::sleep(pause).await;
        }
        Err(ArchiveError::Refused(format!(
            "failed to write {name}: the store reported a conflict {PUT_ATTEMPTS} times, and does not have the file; try again"
        )))
    }

    /// A warning, if the store has been found to lack conditional writes.
    pub fn conditional_writes_warning(&self) -> Option<String> {
        self.client.conditional_writes().warning()
    }

    /// Creates a file a second time, unless the store is known to enforce the condition. The file must have this content already, so
    /// that an overwrite changes nothing.
    pub(crate) async fn probe_conditional_writes(
        &self,
        name: &Path,
        content: PutPayload,
    ) -> Result<(), ArchiveError> {
        if self.client.conditional_writes() == ConditionalWrites::Enforced {
            return Ok(());
        }

        let found = match self.put_conditionally(name, content).await {
            Ok(()) => ConditionalWrites::Ignored,
            Err(object_store::Error::AlreadyExists { .. }) => ConditionalWrites::Enforced,
            Err(error) if causes::is_not_implemented(&error) => ConditionalWrites::Unsupported,
            Err(error) => return Err(self.error(error)),
        };
        self.client.set_conditional_writes(found);
        Ok(())
    }

    async fn put_conditionally(
        &self,
        name: &Path,
        content: PutPayload,
    ) -> object_store::Result<()> {
        let options = PutOptions::from(PutMode::Create);
        self.store.put_opts(name, content, options).await.map(drop)
    }

    /// After a write was answered with "not implemented". Only a success here shows that the condition was the cause.
    async fn put_without_condition(
        &self,
        name: &Path,
        content: PutPayload,
    ) -> Result<bool, ArchiveError> {
        if self.exists(name).await? {
            return Ok(false);
        }

        self.store.put(name, content).await.map_err(self.failed())?;
        self.client
            .set_conditional_writes(ConditionalWrites::Unsupported);
        Ok(true)
    }

    async fn exists(&self, name: &Path) -> Result<bool, ArchiveError> {
        match self.stored(name.clone()).await {
            Ok(_) => Ok(true),
            Err(error) if error.is_not_found() => Ok(false),
            Err(error) => Err(error),
        }
    }
}
