//! Measures a directory like `du -x`. It walks by descriptor, because a container may replace a directory with a link meanwhile.

use std::collections::HashSet;
use std::os::fd::OwnedFd;
use std::path::Path;

use nix::dir::Dir;
use nix::fcntl::{AtFlags, OFlag, open, openat};
use nix::sys::stat::{Mode, SFlag, fstat, fstatat};

/// Bounds the stack and the open descriptors. A deeper tree counts as over any limit.
const MAX_DEPTH: usize = 256;
const DIRECTORY: OFlag = OFlag::O_DIRECTORY
    .union(OFlag::O_NOFOLLOW)
    .union(OFlag::O_CLOEXEC);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskUsage {
    pub bytes: u64,
    pub inodes: u64,
}

impl DiskUsage {
    /// What is allocated below `dir` on its own file system. Files that vanish meanwhile count as nothing.
    pub fn of(dir: &Path) -> Self {
        let mut total = DiskUsage::default();
        if let Ok(dir) = open(dir, DIRECTORY, Mode::empty()) {
            walk(&dir, &mut HashSet::new(), 0, &mut total);
        }
        total
    }
}

pub fn disk_usage(dir: &Path) -> u64 {
    DiskUsage::of(dir).bytes
}

/// `linked` holds the inodes with several names that are already counted.
fn walk(dir: &OwnedFd, linked: &mut HashSet<u64>, depth: usize, total: &mut DiskUsage) {
    if depth > MAX_DEPTH {
        (total.bytes, total.inodes) = (u64::MAX, u64::MAX);
        return;
    }
    let (Ok(own), Ok(entries)) = (fstat(dir), Dir::openat(dir, ".", DIRECTORY, Mode::empty()))
    else {
        return;
    };
    for entry in entries.into_iter().map_while(Result::ok) {
        let name = entry.file_name();
        let Ok(stat) = fstatat(dir, name, AtFlags::AT_SYMLINK_NOFOLLOW) else {
            continue;
        };
        if name == c"." || name == c".." || stat.st_dev != own.st_dev {
            continue;
        }
        if SFlag::from_bits_truncate(stat.st_mode) & SFlag::S_IFMT == SFlag::S_IFDIR {
            if let Ok(below) = openat(dir, name, DIRECTORY, Mode::empty()) {
                walk(&below, linked, depth + 1, total);
            }
        } else if stat.st_nlink > 1 && !linked.insert(stat.st_ino) {
            continue;
        }
        total.bytes = total
            .bytes
            .saturating_add(stat.st_blocks.unsigned_abs() * 512);
        total.inodes = total.inodes.saturating_add(1);
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_file_counts_once_and_links_are_not_followed() {
        let root = tempfile::tempdir().unwrap();
        let (volume, content) = (root.path().join("volume"), vec![1; 1 << 20]);
        fs::create_dir_all(volume.join("a/b")).unwrap();
        fs::write(root.path().join("outside"), &content).unwrap();
        fs::write(volume.join("a/b/file"), &content).unwrap();
        fs::hard_link(volume.join("a/b/file"), volume.join("same")).unwrap();
        std::os::unix::fs::symlink(root.path(), volume.join("link")).unwrap();
        assert_eq!(disk_usage(&volume) >> 20, 1);
        assert_eq!(DiskUsage::of(&volume).inodes, 4);
    }
}
