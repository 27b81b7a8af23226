//! Recomputes a backup's digest at one revision, for the check of a checkpoint.

use super::load::load_until;
use super::{Archive, ArchiveError, Chains, Loaded, Moment, Progress};
use eventstore::Text;
use raft_storage::FileDirectory;
use std::collections::BTreeSet;
use std::path::Path;

impl Chains {
    /// Loads the longest contiguous history that ends at `revision`, and returns it with the resources whose objects were pruned before
    /// they were archived. `folder` must be empty, and holds Secrets afterwards.
    pub async fn recompute(
        &self,
        archive: &Archive,
        revision: u64,
        folder: &Path,
        on_progress: impl Fn(Progress),
    ) -> Result<(Loaded, BTreeSet<Text>), ArchiveError> {
        let chain = self.holding(Moment::Revision(revision))?;
        let directory = FileDirectory::open(folder);
        let directory = directory.map_err(|error| ArchiveError::Source(error.to_string()))?;
        let loaded = load_until(archive, chain, revision, &directory, "state", on_progress).await?;
        Ok((loaded, chain.without()))
    }
}
