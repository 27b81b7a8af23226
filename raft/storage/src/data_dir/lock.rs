//! Exclusive access to the data directory: one process, and no other user.
//!
//! The folder's mode matters because Secrets are stored in files that RocksDB makes world-readable.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use nix::fcntl::{Flock, FlockArg};
use seams::DiskError;

/// Contains the id of the process that holds the lock.
pub(super) const LOCK_FILE: &str = "lock";

/// Runs at every open, because an earlier release or another program may have created the folder.
pub(super) fn restrict_to_owner(folder: &Path) -> io::Result<()> {
    if fs::metadata(folder)?.mode() & 0o077 == 0 {
        return Ok(());
    }
    fs::set_permissions(folder, Permissions::from_mode(0o700))
}

/// `Flock` unlocks when it is dropped. A closed `File` would stay locked while a forked child has not yet started its program.
pub(super) fn acquire(folder: &Path) -> Result<Flock<File>, DiskError> {
    let path = folder.join(LOCK_FILE);
    let failed = |error| DiskError::io(format!("locking {}", path.display()), error);
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(&path)
        .map_err(failed)?;
    match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
        Ok(mut lock) => {
            lock.set_len(0).map_err(failed)?;
            lock.write_all(std::process::id().to_string().as_bytes())
                .map_err(failed)?;
            Ok(lock)
        }
        Err((mut file, nix::errno::Errno::EWOULDBLOCK)) => {
            let mut pid = String::new();
            file.read_to_string(&mut pid).map_err(failed)?;
            Err(DiskError::InUse {
                path: folder.display().to_string(),
                pid: pid.trim().parse().ok(),
            })
        }
        Err((_, errno)) => Err(failed(errno.into())),
    }
}
