//! File ownership under sudo: the files of `reckon up` belong to the invoking user, not to root.

use std::os::unix::fs::{MetadataExt, lchown};
use std::path::Path;

use anyhow::{Context, Result};
use nix::unistd::geteuid;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Owner {
    pub uid: u32,
    pub gid: u32,
}

impl Owner {
    /// The user who ran sudo, or `None` if files should belong to the process's own user.
    pub fn from_sudo() -> Option<Self> {
        if !geteuid().is_root() {
            return None;
        }
        let id = |name| std::env::var(name).ok()?.parse::<u32>().ok();
        match (id("SUDO_UID")?, id("SUDO_GID")?) {
            (0, _) => None,
            (uid, gid) => Some(Self { uid, gid }),
        }
    }

    pub fn chown(self, path: &Path) -> Result<()> {
        lchown(path, Some(self.uid), Some(self.gid)).with_context(|| {
            format!(
                "failed to change the owner of {} to uid {}",
                path.display(),
                self.uid
            )
        })
    }

    /// Skips entries that already have this owner, so that a restart is fast.
    pub fn chown_recursive(self, path: &Path) -> Result<()> {
        let reading = || format!("failed to read {}", path.display());
        let metadata = path.symlink_metadata().with_context(reading)?;
        if (metadata.uid(), metadata.gid()) != (self.uid, self.gid) {
            self.chown(path)?;
        }
        if metadata.is_dir() {
            for entry in path.read_dir().with_context(reading)? {
                self.chown_recursive(&entry.with_context(reading)?.path())?;
            }
        }
        Ok(())
    }
}
