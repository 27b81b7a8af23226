//! The lock of an agent's data directory, which also says whether the saved view is current.
//!
//! The file holds the boot's id. It is empty once the agent has given up the directory.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

const FILE: &str = "agent.lock";
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

pub fn view_dir(data_dir: &Path) -> PathBuf {
    data_dir.join("view")
}

/// Deletes the saved view after a reboot. `None`: another agent has the lock.
pub fn acquire(data_dir: &Path) -> io::Result<Option<File>> {
    let path = data_dir.join(FILE);
    let lock = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(&path)?;
    if lock.try_lock().is_err() {
        return Ok(None);
    }
    let boot = fs::read(BOOT_ID)?;
    if fs::read(&path)? != boot {
        delete_view(data_dir)?;
        lock.set_len(boot.len() as u64)?;
        // An agent must start on a full disk, because it frees space.
        if let Err(error) = lock.write_all_at(&boot, 0) {
            tracing::warn!(%error, "failed to write {FILE}; the next start needs a server");
        }
    }
    // A journal reports the failure.
    let _ = fs::create_dir(view_dir(data_dir));
    Ok(Some(lock))
}

/// For an agent that has removed its pods. It also ends a network daemon that was still starting.
pub fn abandon(data_dir: &Path) -> io::Result<()> {
    File::create(data_dir.join(FILE))?;
    delete_view(data_dir)
}

fn delete_view(data_dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(view_dir(data_dir)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        outcome => outcome,
    }
}

/// Whether the directory is gone or was given up.
pub fn is_abandoned(data_dir: &Path) -> bool {
    match fs::metadata(data_dir.join(FILE)) {
        Ok(file) => file.len() == 0,
        Err(error) => error.kind() == ErrorKind::NotFound,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_view_survives_only_a_restart() {
        let this_boot = fs::read_to_string(BOOT_ID).unwrap();
        for (content, survives, abandoned) in [
            (&*this_boot, true, false),
            ("another boot", false, false),
            ("", false, true),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let dir = dir.path();
            fs::create_dir_all(view_dir(dir).join("pods")).unwrap();
            fs::write(dir.join(FILE), content).unwrap();
            assert_eq!(is_abandoned(dir), abandoned);
            let _lock = acquire(dir).unwrap().unwrap();
            assert!(acquire(dir).unwrap().is_none());
            assert_eq!(view_dir(dir).join("pods").exists(), survives);
            assert_eq!(fs::read_to_string(dir.join(FILE)).unwrap(), this_boot);
        }
    }
}
