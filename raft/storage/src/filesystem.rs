//! File system calls that all storage engines need: free space, and syncing a directory.

use std::path::Path;

use nix::sys::statvfs::statvfs;
use seams::{DiskError, Room};

/// The total and free space of the file system that holds `path`.
pub(crate) fn room(path: &Path) -> Result<Room, DiskError> {
    let metadata = statvfs(path)
        .map_err(|errno| DiskError::io(format!("measuring {}", path.display()), errno.into()))?;
    let unit = metadata.fragment_size();
    Ok(Room {
        total: metadata.blocks() * unit,
        free: metadata.blocks_available() * unit,
    })
}

/// Makes the creations, renames and removals in a folder durable.
pub(crate) fn sync_folder(path: &Path) -> Result<(), DiskError> {
    atomic_file::sync_directory(path)
        .map_err(|error| DiskError::io(format!("syncing {}", path.display()), error))
}
