//! Disks of a test's own, mounted where a server keeps its files.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sys::statvfs::statvfs;

const BYTES: u64 = 400 << 20;

/// Of 400 MiB by default. It goes when it is dropped, which must be before the folder that it lies in goes.
pub struct Disk(pub PathBuf);

impl Disk {
    pub fn in_memory(at: PathBuf) -> Self {
        Self::in_memory_of(BYTES, at)
    }

    pub fn in_memory_of(bytes: u64, at: PathBuf) -> Self {
        prerequisites::require_isolation();

        fs::create_dir_all(&at).unwrap();
        let options = format!("size={bytes},mode=1777");
        run_on(&["mount", "-t", "tmpfs", "-o", &options, "tmpfs"], &at);
        Self(at)
    }

    /// One that can be frozen, as tmpfs can't: ext4 in a file of this disk.
    pub fn within(&self, at: PathBuf) -> Self {
        let image = self.0.join("image");
        let about = statvfs(&self.0).unwrap();
        let bytes = about.blocks() * about.fragment_size();
        File::create(&image).unwrap().set_len(bytes).unwrap();
        run_on(&["mkfs.ext4", "-q", "-m", "0"], &image);
        fs::create_dir_all(&at).unwrap();
        run_on(&["mount", "-o", "loop", image.to_str().unwrap()], &at);
        let disk = Self(at);
        run_on(&["rmdir"], &disk.0.join("lost+found"));
        run_on(&["chmod", "1777"], &disk.0);
        disk
    }

    pub fn free(&self) -> u64 {
        let about = statvfs(&self.0).unwrap();
        about.blocks_available() * about.fragment_size()
    }

    /// Whoever writes to it waits, until this is dropped.
    pub fn freeze(&self) -> Frozen<'_> {
        run_on(&["fsfreeze", "--freeze"], &self.0);
        Frozen(self)
    }
}

impl Drop for Disk {
    /// Out of sight at once, and gone when the last file in it is closed.
    fn drop(&mut self) {
        run_on(&["umount", "--lazy"], &self.0);
    }
}

pub struct Frozen<'a>(&'a Disk);

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        run_on(&["fsfreeze", "--unfreeze"], &self.0.0);
    }
}

fn run_on(words: &[&str], path: &Path) {
    let status = Command::new(words[0]).args(&words[1..]).arg(path).status();
    assert!(status.unwrap().success(), "{words:?} {}", path.display());
}
