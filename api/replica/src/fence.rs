//! Fencing: a server whose state has diverged serves no reads or writes, and does not lead.
//!
//! The reason is stored in the data directory, so it survives a restart. The server still votes and stores entries, because its log is
//! intact and the others need the majority. Only the recovery of a whole cluster from this disk removes the fence.

use crate::Replica;
use seams::Directory;
use std::sync::Arc;
use tokio::sync::watch;

/// The small file that says why.
const FILE: &str = "fenced";

#[derive(Clone)]
pub struct Fence(watch::Sender<Option<Arc<str>>>);

impl Fence {
    /// As it stood before the server was started.
    pub fn read(directory: &dyn Directory) -> Result<Self, seams::DiskError> {
        let why = why_fenced(directory)?.map(Arc::from);
        Ok(Self(watch::Sender::new(why)))
    }

    pub fn why(&self) -> Option<Arc<str>> {
        self.0.borrow().clone()
    }

    /// Resolves once this server serves nobody any more.
    pub async fn stands(&self) {
        // The sender is here.
        let _ = self.0.subscribe().wait_for(Option::is_some).await;
    }
}

/// Why the server of this directory serves nobody, if it does not.
pub fn why_fenced(directory: &dyn Directory) -> Result<Option<String>, seams::DiskError> {
    let why = directory.read_file(FILE)?.filter(|why| !why.is_empty());
    Ok(why.map(|why| String::from_utf8_lossy(&why).into_owned()))
}

/// Lets the server of this directory serve again. It must not run.
pub fn lower_fence(directory: &dyn Directory) -> Result<(), seams::DiskError> {
    match why_fenced(directory)? {
        Some(_) => directory.write_file(FILE, b""),
        None => Ok(()),
    }
}

impl Replica {
    /// Why this server serves nobody, if it does not.
    pub fn fenced(&self) -> Option<Arc<str>> {
        self.0.fence.why()
    }

    /// What differs between the servers' histories with no majority to say who is right, if anything does.
    pub fn diverges(&self) -> Option<String> {
        self.comparisons().read().unclear
    }

    pub fn fence(&self) -> &Fence {
        &self.0.fence
    }

    /// From now on this server serves nobody, and does not lead.
    pub fn raise_fence(&self, why: String) {
        tracing::error!(why, "this server is fenced and no longer serves requests");
        if let Err(error) = self.0.seams.directory.write_file(FILE, why.as_bytes()) {
            tracing::error!(%error, "failed to persist the fence marker; after a restart this server serves until the divergence is detected again");
        }
        self.0.fence.0.send_replace(Some(why.into()));
        self.node().step_down();
    }
}
