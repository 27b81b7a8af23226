//! Fencing: a server whose state has diverged serves no reads or writes, and does not lead.
//!
//! The reason is stored in the data directory, so it survives a restart. After a fault of apply the server still votes and stores
//! entries, because its log is intact and the others need the majority. Only the recovery of a whole cluster from this disk removes the fence.

use crate::Replica;
use seams::Directory;
use std::sync::Arc;
use tokio::sync::watch;

/// The marker file, which contains the reason.
const FILE: &str = "fenced";

/// Whether this server is fenced, and why. Clones share their state.
#[derive(Clone)]
pub struct Fence(watch::Sender<Option<Arc<str>>>);

impl Fence {
    /// Loads the fence from the data directory.
    pub fn read(directory: &dyn Directory) -> Result<Self, seams::DiskError> {
        let why = why_fenced(directory)?.map(Arc::from);
        Ok(Self(watch::Sender::new(why)))
    }

    pub fn why(&self) -> Option<Arc<str>> {
        self.0.borrow().clone()
    }

    /// Resolves once this server is fenced.
    pub async fn raised(&self) {
        // This cannot fail, because `self` holds the sender.
        let _ = self.0.subscribe().wait_for(Option::is_some).await;
    }
}

/// The reason why this directory's server is fenced, if it is.
pub fn why_fenced(directory: &dyn Directory) -> Result<Option<String>, seams::DiskError> {
    let why = directory.read_file(FILE)?.filter(|why| !why.is_empty());
    Ok(why.map(|why| String::from_utf8_lossy(&why).into_owned()))
}

/// Removes the fence from a data directory. Its server must be stopped.
pub fn lower_fence(directory: &dyn Directory) -> Result<(), seams::DiskError> {
    match why_fenced(directory)? {
        Some(_) => directory.write_file(FILE, b""),
        None => Ok(()),
    }
}

impl Replica {
    /// The reason why this server is fenced, if it is.
    pub fn fenced(&self) -> Option<Arc<str>> {
        self.0.fence.why()
    }

    /// Describes a difference between the servers' histories for which no server is fenced, if there is one.
    pub fn diverges(&self) -> Option<String> {
        let compared = self.comparisons().read();
        compared.divergence.or(compared.inconclusive)
    }

    pub fn fence(&self) -> &Fence {
        &self.0.fence
    }

    /// Fences this server: it stops serving requests and gives up leadership.
    pub fn raise_fence(&self, why: String) {
        tracing::error!(why, "this server is fenced and no longer serves requests");
        if let Err(error) = self.0.seams.directory.write_file(FILE, why.as_bytes()) {
            tracing::error!(%error, "failed to persist the fence marker; after a restart this server serves until the divergence is detected again");
        }
        self.0.fence.0.send_replace(Some(why.into()));
        self.node().step_down();
    }
}
