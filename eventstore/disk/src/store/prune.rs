//! Runs the steps of pruning, packing and indexing beside apply, one at a time.

use crate::history::index;
use crate::history::pack::{self, Packing};
use crate::history::prune::{self, Pruned};
use crate::history::published::Published;
use crate::{Store, StoreError};
use eventstore::VERSION_RETENTION;
use seams::{Batch, Synced};
use std::sync::{Arc, MutexGuard, PoisonError};

impl Store {
    /// Runs one pruning step over at most `limit` events for each horizon, or fewer if they have many changes. It also expires
    /// renewals.
    pub fn prune(&self, limit: usize) -> Result<Pruned, StoreError> {
        let _turn = self.background_turn();
        let published = self.published();
        let (batch, pruned) = prune::step(&published, limit)?;
        if !batch.is_empty() {
            self.write_outside_apply(&published, batch)?;
        }
        Ok(pruned)
    }

    /// Packs the versions that about `limit` changes replaced, and adds a node to the search index if one is due. It does nothing below
    /// level 7. It needs disk space until the database has freed what was packed.
    pub fn pack(&self, limit: usize) -> Result<Packing, StoreError> {
        let _turn = self.background_turn();
        let published = self.published();
        if published.view.level < VERSION_RETENTION {
            return Ok(Packing::default());
        }
        published.history.disk.use_zstd()?;
        let mut batch = Batch::new();
        let mut packing = pack::step(&published, limit, &mut batch)?;
        packing.more |= index::step(&published, &mut batch)?;
        if !batch.is_empty() {
            self.write_outside_apply(&published, batch)?;
        }
        // Also when nothing was packed, because the database postpones costly work.
        published.history.disk.reclaim()?;
        Ok(packing)
    }

    /// The number of revisions that packing has yet to visit; 0 below level 7.
    pub fn unpacked_revisions(&self) -> Result<u64, StoreError> {
        let published = self.published();
        if published.view.level < VERSION_RETENTION {
            return Ok(0);
        }
        Ok((published.view.revision + 1).saturating_sub(pack::next_revision(&published)?))
    }

    /// Pruning could otherwise remove a base while packing writes a delta against it.
    fn background_turn(&self) -> MutexGuard<'_, ()> {
        self.0
            .background
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes a batch outside apply, unless a snapshot has replaced the database meanwhile.
    fn write_outside_apply(&self, published: &Published, batch: Batch) -> Result<(), StoreError> {
        let mut writer = self.writer();
        writer.check_writable()?;
        if !Arc::ptr_eq(&writer.history.disk, &published.history.disk) {
            return Ok(());
        }
        let written = writer.history.disk.write(batch, Synced::No);
        if let Err(error) = &written {
            writer.broken = Some(error.to_string());
        }
        Ok(written?)
    }
}
