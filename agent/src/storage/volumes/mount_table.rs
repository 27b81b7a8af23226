//! Mounts on the host: making a tmpfs or a shared mount, and listing and removing what is mounted below a directory.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use procfs::process::{MountInfo, MountOptFields};

/// Whether `dir` is on another file system than its parent.
pub(super) fn is_own_file_system(dir: &Path) -> io::Result<bool> {
    Ok(fs::metadata(dir)?.dev() != fs::metadata(dir.join(".."))?.dev())
}

/// Mounts a tmpfs that is never swapped out, where the kernel offers that (Linux 6.4).
pub(super) fn mount_tmpfs(dir: &Path, options: &str) -> io::Result<()> {
    tmpfs(dir, MsFlags::empty(), options)
}

pub(super) fn resize_tmpfs(dir: &Path, bytes: u64) -> io::Result<()> {
    tmpfs(dir, MsFlags::MS_REMOUNT, &format!("size={bytes}"))
}

/// A remount cannot add `noswap`, and some kernels refuse one that leaves it out, so it too tries both.
fn tmpfs(dir: &Path, flags: MsFlags, options: &str) -> io::Result<()> {
    let with = |options: &str| mount(Some("tmpfs"), dir, Some("tmpfs"), flags, Some(options));
    match with(&format!("{options},noswap")) {
        Err(Errno::EINVAL) => Ok(with(options)?),
        other => Ok(other?),
    }
}

/// Each mount point, the oldest first, and whether it is shared.
fn mount_points() -> io::Result<Vec<(PathBuf, bool)>> {
    parse(&fs::read("/proc/self/mountinfo")?)
}

/// procfs refuses a whole table for one name that is not UTF-8, and leaves the kernel's escapes in paths.
fn parse(table: &[u8]) -> io::Result<Vec<(PathBuf, bool)>> {
    const ESCAPES: [(&str, &str); 4] = [
        ("\\040", " "),
        ("\\011", "\t"),
        ("\\012", "\n"),
        ("\\134", "\\"),
    ];
    let read = |line: &str| {
        let mount = MountInfo::from_line(line).map_err(io::Error::other)?;
        let path = mount.mount_point.display().to_string();
        let path = ESCAPES
            .iter()
            .fold(path, |path, (escape, plain)| path.replace(escape, plain));
        let is_shared = mount
            .opt_fields
            .iter()
            .any(|it| matches!(it, MountOptFields::Shared(_)));
        Ok((PathBuf::from(path), is_shared))
    };
    String::from_utf8_lossy(table).lines().map(read).collect()
}

/// The mount point at or above a canonical path, and whether it is shared.
pub fn enclosing_mount(path: &Path) -> io::Result<(PathBuf, bool)> {
    Ok(innermost(mount_points()?, path))
}

/// Of several mounts at one point, the last is on top.
fn innermost(mounts: Vec<(PathBuf, bool)>, path: &Path) -> (PathBuf, bool) {
    let above = mounts
        .into_iter()
        .filter(|(point, _)| path.starts_with(point));
    above
        .max_by_key(|(point, _)| point.components().count())
        .unwrap_or_default()
}

/// It does not touch `path` itself, so a file server that hangs does not block it.
pub fn is_mount_point(path: &Path) -> io::Result<bool> {
    let parent = path.parent().and_then(|parent| parent.canonicalize().ok());
    let Some((parent, name)) = parent.zip(path.file_name()) else {
        return Ok(false);
    };
    let path = parent.join(name);
    Ok(mount_points()?.iter().any(|(point, _)| *point == path))
}

/// Makes `dir` a shared mount, unless it is on one.
pub(super) fn make_shared(dir: &Path) -> io::Result<()> {
    let dir = dir.canonicalize()?;
    let (point, is_shared) = enclosing_mount(&dir)?;
    if is_shared {
        return Ok(());
    }
    let none = None::<&str>;
    if point != dir {
        mount(Some(&dir), &dir, none, MsFlags::MS_BIND, none)?;
    }
    Ok(mount(none, &dir, none, MsFlags::MS_SHARED, none)?)
}

/// Mount points below a directory, the deepest first. The directory itself is not among them: it may be a disk of its own.
pub fn mounts_below(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let Ok(dir) = dir.canonicalize() else {
        return Ok(Vec::new());
    };
    let mut found: Vec<PathBuf> = mount_points()?
        .into_iter()
        .map(|(path, _)| path)
        .filter(|path| path.starts_with(&dir) && *path != dir)
        .collect();
    found.sort_by_key(|path| std::cmp::Reverse(path.components().count()));
    Ok(found)
}

/// Unmounts everything below a directory. After `Ok`, removing the directory cannot reach into another file system.
pub fn unmount_below(dir: &Path) -> io::Result<()> {
    unmount_below_except(dir, None)
}

/// The same, but leaves the mount at `kept`, which must be a canonical path.
pub fn unmount_below_except(dir: &Path, kept: Option<&Path>) -> io::Result<()> {
    let find = || {
        let mut found = mounts_below(dir)?;
        found.retain(|path| Some(path.as_path()) != kept);
        io::Result::Ok(found)
    };
    let mounted = find()?;
    if mounted.is_empty() {
        return Ok(());
    }
    // Outermost first.
    mounted.iter().rev().for_each(|path| detach(path));
    match find()?.first() {
        Some(left) => Err(io::Error::other(format!(
            "failed to unmount {}",
            left.display()
        ))),
        None => Ok(()),
    }
}

/// Does nothing unless `path` is a mount point.
pub(super) fn detach(path: &Path) {
    // Unmounting inside a bind mount of a shared host directory would unmount the host's own mounts too.
    let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
    if mount(None::<&str>, path, None::<&str>, private, None::<&str>).is_ok() {
        let _ = umount2(path, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_mount_counts() {
        let table = b"1 0 8:1 / / rw shared:1 - ext4 /dev/a rw\n\
                      2 1 8:2 / /var rw master:2 - ext4 /dev/b rw\n\
                      3 2 8:2 /k /var/k rw - ext4 /dev/b rw\n\
                      4 3 8:2 /k /var/k rw shared:3 - ext4 /dev/b rw\n\
                      5 1 0:9 / /\xff rw - tmpfs  rw\n\
                      6 1 0:9 / /a\\040b\\011\\134040 rw - tmpfs none rw\n";
        for (path, point, is_shared) in [
            ("/srv/k", "/", true),
            ("/var/kubelet", "/var", false),
            ("/var", "/var", false),
            ("/var/k", "/var/k", true),
            ("/a b\t\\040/c", "/a b\t\\040", false),
        ] {
            let found = innermost(parse(table).unwrap(), Path::new(path));
            assert_eq!(found, (point.into(), is_shared), "{path}");
        }
    }
}
