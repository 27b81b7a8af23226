//! File system calls that all storage engines need: free space, and syncing a directory.

use std::path::Path;

use nix::sys::statvfs::statvfs;
use seams::{DiskCapacity, DiskError};

/// The total and free space of the file system that holds `path`.
pub(crate) fn capacity(path: &Path) -> Result<DiskCapacity, DiskError> {
    let metadata = statvfs(path)
        .map_err(|errno| DiskError::io(format!("measuring {}", path.display()), errno.into()))?;
    let unit = metadata.fragment_size();
    Ok(DiskCapacity {
        total: metadata.blocks() * unit,
        free: metadata.blocks_available() * unit,
    })
}

/// Makes the creations, renames and removals in a folder durable.
pub(crate) fn sync_folder(path: &Path) -> Result<(), DiskError> {
    atomic_file::sync_directory(path)
        .map_err(|error| DiskError::io(format!("syncing {}", path.display()), error))
}
