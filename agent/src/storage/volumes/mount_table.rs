//! Mounts on the host: making a tmpfs or a shared mount, and listing and removing what is mounted below a directory.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};

/// Whether `dir` is on another file system than its parent.
pub(super) fn is_own_file_system(dir: &Path) -> io::Result<bool> {
    Ok(fs::metadata(dir)?.dev() != fs::metadata(dir.join(".."))?.dev())
}

/// Mounts a tmpfs that is never swapped out, where the kernel offers that (Linux 6.4).
pub(super) fn mount_tmpfs(dir: &Path, options: &str) -> io::Result<()> {
    let with = |options: &str| {
        mount(
            Some("tmpfs"),
            dir,
            Some("tmpfs"),
            MsFlags::empty(),
            Some(options),
        )
    };
    match with(&format!("{options},noswap")) {
        Err(Errno::EINVAL) => Ok(with(options)?),
        other => Ok(other?),
    }
}

/// Each mount point, the oldest first, and whether it is shared.
fn mount_points() -> io::Result<Vec<(PathBuf, bool)>> {
    let table = fs::read("/proc/self/mountinfo")?;
    let read = |line: &str| {
        let mut fields = line.split(' ').take_while(|field| *field != "-");
        let path = fields.nth(4)?.replace("\\040", " ").replace("\\134", "\\");
        let is_shared = fields.any(|field| field.starts_with("shared:"));
        Some((PathBuf::from(path), is_shared))
    };
    let table = String::from_utf8_lossy(&table);
    Ok(table.lines().filter_map(read).collect())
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
    let above = mount_points()?.into_iter();
    let above = above.filter(|(point, _)| dir.starts_with(point));
    let (point, is_shared) = above
        .max_by_key(|(point, _)| point.components().count())
        .unwrap_or_default();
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
