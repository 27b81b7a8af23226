//! The ballast: a file that holds disk space for the moment when the disk is full.
//!
//! Its blocks lie beyond its end and its length is zero, so a copy or a backup of the data directory does not carry them.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};
use seams::DiskError;

use crate::filesystem::capacity;

const FILE: &str = "ballast";
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// The bytes allocated to the ballast in `folder`.
pub(super) fn size(folder: &Path) -> u64 {
    fs::metadata(folder.join(FILE)).map_or(0, |metadata| metadata.blocks() * BLOCK_BYTES)
}

/// Replaces the ballast with one of `bytes`, or with none. False if the file system cannot allocate space in advance.
pub(super) fn set(folder: &Path, bytes: u64) -> Result<bool, DiskError> {
    let path = folder.join(FILE);
    let failed = |error| DiskError::io(format!("resizing {}", path.display()), error);
    match fs::remove_file(&path) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(failed(error)),
        _ if bytes == 0 => return Ok(true),
        _ => {}
    }
    let file = File::create(&path).map_err(failed)?;
    let Err(errno) = fallocate(&file, FallocateFlags::FALLOC_FL_KEEP_SIZE, 0, bytes as i64) else {
        return Ok(true);
    };
    // Releases a partial allocation.
    fs::remove_file(&path).map_err(failed)?;
    match errno {
        Errno::EOPNOTSUPP => Ok(false),
        errno => Err(failed(errno.into())),
    }
}

/// Releases the ballast of the data directory `folder`, if it is larger than the free space. Call it before the first write to the
/// directory. It needs no lock, because a running server allocates its ballast again.
pub fn release_ballast_if_full(folder: &Path) -> Result<(), DiskError> {
    let bytes = size(folder);
    if bytes > 0 && capacity(folder)?.free < bytes {
        set(folder, 0)?;
        tracing::warn!(bytes, "the disk is full; released the ballast");
    }
    Ok(())
}
