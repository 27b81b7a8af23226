//! Errors of backups, of the archiver, and of restores from an archive.

use eventstore_disk::backup::{FileError, LoadError};

use crate::causes;

#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error("invalid archive URL '{url}': {why}; use file:///DIR or s3://BUCKET/PREFIX")]
    Url { url: String, why: String },
    #[error("{url}: {}", causes::describe(.error))]
    Store {
        url: String,
        error: object_store::Error,
    },
    #[error("{file}: {error}")]
    File { file: String, error: FileError },
    #[error("{file}: {error}")]
    Load { file: String, error: LoadError },
    #[error(transparent)]
    Ambiguous(#[from] eventstore::AmbiguousTime),
    #[error("{0}")]
    Source(String),
    #[error("{0}")]
    Refused(String),
    /// The archive has another history of this cluster.
    #[error("{0}")]
    Diverged(String),
    #[error(
        "another process of {server} owns the archive, until it has been silent for {expiry_s} s. That is normal after a crash; if it lasts, stop the copy of this cluster that uses the same URL"
    )]
    Owned { server: String, expiry_s: u64 },
}

impl ArchiveError {
    /// The archive has revisions that this cluster has not, though it was looked at with all that was acknowledged.
    pub fn ahead(archived: u64) -> Self {
        Self::different_history(&format!(
            "the archive reaches revision {archived}, which is ahead of this cluster"
        ))
    }

    pub(super) fn different_history(what: &str) -> Self {
        Self::Diverged(format!(
            "{what}. Either this cluster's disks were rolled back, or a copy of this cluster writes to the same URL: archive to another URL, or \
             move this cluster's folder out of the archive"
        ))
    }

    /// The file is not there any more: segments become longer ones while others read.
    pub fn is_not_found(&self) -> bool {
        let Self::Store { error, .. } = self else {
            return false;
        };
        matches!(error, object_store::Error::NotFound { .. })
    }

    /// The store did not answer, or could not. What it refuses, or does not have, is another error.
    pub(super) fn is_transient(&self) -> bool {
        let Self::Store { error, .. } = self else {
            return false;
        };
        matches!(error, object_store::Error::Generic { .. })
    }
}
