//! A reference-counted handle on a checkpoint, which removes an obsolete checkpoint when the last handle is dropped.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use seams::{Directory, Worker};

use super::RECEIVED_PREFIX;

/// A handle that keeps a snapshot on disk.
#[derive(Clone)]
pub struct Snapshot {
    checkpoint: Arc<Checkpoint>,
}

struct Checkpoint {
    directory: Arc<dyn Directory>,
    /// Removal has its own thread, because a snapshot can have thousands of files, and the last holder may be applying entries or sending
    /// heartbeats.
    remover: Arc<dyn Worker>,
    name: String,
    /// No pointer file names the checkpoint, so it is removed with its last handle.
    obsolete: AtomicBool,
    /// Verification found corruption.
    corrupt: AtomicBool,
}

impl Snapshot {
    pub(super) fn new(
        directory: &Arc<dyn Directory>,
        remover: &Arc<dyn Worker>,
        name: String,
        obsolete: bool,
    ) -> Self {
        let checkpoint = Checkpoint {
            directory: directory.clone(),
            remover: remover.clone(),
            name,
            obsolete: AtomicBool::new(obsolete),
            corrupt: AtomicBool::default(),
        };
        Self {
            checkpoint: Arc::new(checkpoint),
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.checkpoint.name
    }

    pub(super) fn is_corrupt(&self) -> bool {
        self.checkpoint.corrupt.load(Ordering::Acquire)
    }

    pub(super) fn mark_corrupt(&self) {
        self.checkpoint.corrupt.store(true, Ordering::Release);
    }

    /// The checkpoint is removed when its last handle is dropped.
    pub(super) fn mark_obsolete(&self) {
        self.checkpoint.obsolete.store(true, Ordering::Release);
    }

    pub(super) fn directory(&self) -> &dyn Directory {
        &*self.checkpoint.directory
    }

    /// Whether the snapshot came from another server.
    pub(crate) fn is_received(&self) -> bool {
        self.checkpoint.name.starts_with(RECEIVED_PREFIX)
    }

    /// Cancels removal on drop, because the caller takes ownership of the database.
    pub(crate) fn disown(&self) {
        self.checkpoint.obsolete.store(false, Ordering::Release);
    }
}

impl Drop for Checkpoint {
    fn drop(&mut self) {
        if !*self.obsolete.get_mut() {
            return;
        }
        let (directory, name) = (self.directory.clone(), std::mem::take(&mut self.name));
        let removal = move || directory.remove(&name).unwrap_or_else(warn_not_removed);
        let submitted = self.remover.submit(Box::new(removal));
        submitted.unwrap_or_else(warn_not_removed);
    }
}

pub(super) fn warn_not_removed(error: impl Display) {
    tracing::warn!(%error, "failed to remove an old snapshot; the next start will remove it");
}
