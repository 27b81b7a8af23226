//! `subPath` mounts. Containers of the pod can change the volume at any time, so a checked path proves nothing by the time the runtime
//! uses it. The path is therefore opened without following links, and the open descriptor is bind-mounted where no container can reach.

use std::fs;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Component, Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{OFlag, open, openat};
use nix::mount::{MsFlags, mount};
use nix::sys::stat::{Mode, SFlag, fchmod, fstat, mkdirat};

use super::{VolumeError, at};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IfMissing {
    /// As a directory with the volume's mode.
    Create,
    Fail,
}

/// Bind-mounts `sub_path` of `volume` at `target`, which must not exist.
pub(super) fn bind(
    volume: &Path,
    sub_path: &str,
    target: &Path,
    if_missing: IfMissing,
) -> Result<(), VolumeError> {
    let source = open_inside(volume, sub_path, if_missing)?;
    if file_type(&source).map_err(|error| at(volume)(error.into()))? == SFlag::S_IFDIR {
        fs::create_dir(target).map_err(at(target))?;
    } else {
        fs::File::create(target).map_err(at(target))?;
    }
    let descriptor = format!("/proc/self/fd/{}", source.as_raw_fd());
    mount(
        Some(descriptor.as_str()),
        target,
        None::<&str>,
        MsFlags::MS_BIND,
        None::<&str>,
    )
    .map_err(|error| at(target)(error.into()))
}

pub(super) fn open_inside(
    volume: &Path,
    sub_path: &str,
    if_missing: IfMissing,
) -> Result<OwnedFd, VolumeError> {
    let escapes = || VolumeError::Escapes(sub_path.to_owned());
    let volume = volume.canonicalize().map_err(at(volume))?;
    let relative = resolve(&volume, Path::new(sub_path)).ok_or_else(escapes)?;
    match open_without_links(&volume, &relative, if_missing) {
        Err(Errno::ELOOP) => Err(escapes()),
        other => other.map_err(|error| at(&volume.join(sub_path))(error.into())),
    }
}

/// The path relative to the volume with the links of its existing part resolved, or `None` if it leaves the volume.
fn resolve(volume: &Path, sub_path: &Path) -> Option<PathBuf> {
    let mut path = volume.to_owned();
    for part in sub_path.components() {
        match part {
            Component::CurDir => continue,
            Component::Normal(name) => path.push(name),
            _ => return None,
        }
        path = path.canonicalize().unwrap_or(path);
    }
    path.strip_prefix(volume).ok().map(Path::to_owned)
}

/// Fails with `ELOOP` at a symbolic link.
fn open_without_links(
    volume: &Path,
    relative: &Path,
    if_missing: IfMissing,
) -> Result<OwnedFd, Errno> {
    let no_links = OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    let mut current = open(volume, no_links | OFlag::O_PATH, Mode::empty())?;
    let mode = Mode::from_bits_truncate(fstat(&current)?.st_mode);
    for name in relative {
        current = match openat(&current, name, no_links | OFlag::O_PATH, Mode::empty()) {
            Err(Errno::ENOENT) if if_missing == IfMissing::Create => {
                mkdirat(&current, name, mode)?;
                let created = openat(&current, name, no_links | OFlag::O_DIRECTORY, Mode::empty())?;
                // mkdir applies the umask.
                fchmod(&created, mode)?;
                created
            }
            other => other?,
        };
        if file_type(&current)? == SFlag::S_IFLNK {
            return Err(Errno::ELOOP);
        }
    }
    Ok(current)
}

fn file_type(descriptor: &OwnedFd) -> Result<SFlag, Errno> {
    Ok(SFlag::from_bits_truncate(fstat(descriptor)?.st_mode) & SFlag::S_IFMT)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn paths_stay_inside_the_volume() {
        let root = tempfile::tempdir().unwrap();
        let (volume, outside) = (root.path().join("volume"), root.path().join("outside"));
        fs::create_dir_all(volume.join("dir")).unwrap();
        fs::create_dir(&outside).unwrap();
        symlink("dir", volume.join("inner")).unwrap();
        symlink(&outside, volume.join("outer")).unwrap();
        symlink(outside.join("missing"), volume.join("dangling")).unwrap();
        for sub_path in [
            "../outside",
            "/etc",
            "outer",
            "outer/new",
            "dangling",
            "dangling/new",
        ] {
            let opened = open_inside(&volume, sub_path, IfMissing::Create);
            assert!(
                matches!(opened, Err(VolumeError::Escapes(_))),
                "{sub_path}: {opened:?}"
            );
        }
        // As if the link had replaced a directory after the path was resolved.
        let swapped = open_without_links(&volume, Path::new("outer/new"), IfMissing::Create);
        assert_eq!(swapped.unwrap_err(), Errno::ELOOP);
        assert_eq!(fs::read_dir(&outside).unwrap().count(), 0);
        open_inside(&volume, "./inner/new", IfMissing::Create).unwrap();
        assert!(volume.join("dir/new").is_dir());
    }

    #[test]
    fn new_directories_get_the_mode_of_the_volume() {
        let volume = tempfile::tempdir().unwrap();
        fs::set_permissions(volume.path(), fs::Permissions::from_mode(0o2777)).unwrap();
        open_inside(volume.path(), "a/b", IfMissing::Create).unwrap();
        for dir in ["a", "a/b"] {
            let mode = fs::metadata(volume.path().join(dir))
                .unwrap()
                .permissions()
                .mode();
            assert_eq!(mode & 0o7777, 0o2777, "{dir}");
        }
    }
}
