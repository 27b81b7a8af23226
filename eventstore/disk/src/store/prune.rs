//! Runs a pruning step beside apply.

use crate::history::prune::{self, Pruned};
use crate::history::published::Published;
use crate::{Store, StoreError};
use seams::{Batch, Synced};
use std::sync::Arc;

impl Store {
    /// Runs one pruning step over at most `limit` events for each horizon, or fewer if they have many changes.
    pub fn prune(&self, limit: usize) -> Result<Pruned, StoreError> {
        let published = self.published();
        let (batch, pruned) = prune::step(&published, limit)?;
        if !batch.is_empty() {
            self.write_outside_apply(&published, batch)?;
        }
        Ok(pruned)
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
