//! File system calls that all storage engines need: free space, and syncing a directory.

use std::path::Path;

use nix::sys::statvfs::statvfs;
use seams::{DiskError, Room};

/// The room on the device that a folder lies on.
pub(crate) fn room(path: &Path) -> Result<Room, DiskError> {
    let about = statvfs(path)
        .map_err(|errno| DiskError::io(format!("measuring {}", path.display()), errno.into()))?;
    let unit = about.fragment_size();
    Ok(Room {
        total: about.blocks() * unit,
        free: about.blocks_available() * unit,
    })
}

/// Makes the entries of a folder durable: what was created in it, renamed or removed.
pub(crate) fn sync_folder(path: &Path) -> Result<(), DiskError> {
    atomic_file::sync_directory(path)
        .map_err(|error| DiskError::io(format!("syncing {}", path.display()), error))
}
