//! Gives a persistent volume to a pod's `fsGroup`. It walks by descriptor and follows no link, because another pod may be writing there.

use std::fs;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{OFlag, open, openat};
use nix::sys::stat::Mode;
use types::pod::Pod;

use super::{VolumeError, at};

/// Bounds the stack and the open descriptors.
const MAX_DEPTH: usize = 256;
const FILE_BITS: u32 = 0o660;
/// With setgid, so that new files get the group too.
const DIRECTORY_BITS: u32 = 0o2770;

pub(super) fn fs_group(pod: &Pod) -> Option<u32> {
    u32::try_from(pod.spec.security_context.fs_group?).ok()
}

/// Follows the pod's `fsGroupChangePolicy`. Does nothing if the pod has no `fsGroup`.
pub fn apply_fs_group(pod: &Pod, root: &Path) -> Result<(), VolumeError> {
    let only_on_mismatch = pod.spec.security_context.fs_group_change_policy == "OnRootMismatch";
    fs_group(pod).map_or(Ok(()), |group| {
        apply(root, group, only_on_mismatch).map_err(at(root))
    })
}

fn apply(root: &Path, group: u32, only_on_mismatch: bool) -> io::Result<()> {
    let own = fs::metadata(root)?;
    if only_on_mismatch && own.gid() == group && own.mode() & DIRECTORY_BITS == DIRECTORY_BITS {
        return Ok(());
    }
    let root = open(root, OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty())?;
    walk(&root, group, 0)
}

/// A directory is changed after its contents, so that the root matches only once all is done.
fn walk(file: &OwnedFd, group: u32, depth: usize) -> io::Result<()> {
    if depth > MAX_DEPTH {
        let why = format!("directories are nested more than {MAX_DEPTH} deep");
        return Err(io::Error::other(why));
    }
    let own = fs::File::from(file.try_clone()?).metadata()?;
    if own.is_symlink() {
        return Ok(());
    }
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    if own.is_dir() {
        for entry in fs::read_dir(&path)? {
            let flags = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
            match openat(file, entry?.file_name().as_os_str(), flags, Mode::empty()) {
                Err(Errno::ENOENT) => {}
                opened => walk(&opened?, group, depth + 1)?,
            }
        }
    }
    let bits = if own.is_dir() {
        DIRECTORY_BITS
    } else {
        FILE_BITS
    };
    if own.gid() == group && own.mode() & bits == bits {
        return Ok(());
    }
    chown(&path, None, Some(group))?;
    fs::set_permissions(
        &path,
        fs::Permissions::from_mode(own.mode() & 0o7777 | bits),
    )
}
