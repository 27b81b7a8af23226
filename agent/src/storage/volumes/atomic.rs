//! Writes a directory of files so that a reader sees all of the old or all of the new: each visible name is a link through `..data`, and
//! `..data` is a link to a directory of its own for each version, exchanged by one rename. The layout is the kubelet's, because
//! programs watch for `..data` to change.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, chown, symlink};
use std::path::Path;

use sha2::{Digest, Sha256};

/// By relative path.
pub type Files = BTreeMap<String, File>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct File {
    pub content: Vec<u8>,
    pub access: Access,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Access {
    pub mode: u32,
    /// The owner, by its ID in the pod's user namespace. `None` is root.
    pub user: Option<u32>,
}

impl Access {
    /// Kubernetes' default.
    pub const DEFAULT: Self = Self {
        mode: 0o644,
        user: None,
    };

    /// With the mode and the owner that a volume or an item sets, if any.
    #[must_use]
    pub fn with(self, mode: Option<u32>, user: Option<i64>) -> Self {
        let user = user.and_then(|user| u32::try_from(user).ok());
        Self {
            mode: mode.unwrap_or(self.mode),
            user: user.or(self.user),
        }
    }
}

/// Makes `dir` show exactly `files`. Unchanged files are left alone.
pub fn write(dir: &Path, files: &Files, group: Option<u32>) -> io::Result<()> {
    let version = version_of(files);
    let data = dir.join("..data");
    let old = fs::read_link(&data).ok();
    let (target, is_current) = (
        dir.join(&version),
        old.as_deref() == Some(Path::new(&version)),
    );
    if !is_current {
        // A version that was being written when the agent died.
        remove_version(&target)?;
    }
    if !target.exists() {
        fs::create_dir(&target)?;
        share_dir(dir, group)?;
        share_dir(&target, group)?;
    }
    for (path, File { content, access }) in files {
        // The version's name proves nothing, because a power cut can leave its files empty.
        if is_current && fs::read(target.join(path)).is_ok_and(|held| held == *content) {
            continue;
        }
        for (end, _) in path.match_indices('/') {
            fs::create_dir_all(target.join(&path[..end]))?;
            share_dir(&target.join(&path[..end]), group)?;
        }
        write_file(&target.join(path), content, *access, group)?;
    }
    if !is_current {
        let swap = dir.join("..data_tmp");
        let _ = fs::remove_file(&swap);
        symlink(&version, &swap)?;
        fs::rename(&swap, &data)?;
        if let Some(old) = old {
            remove_version(&dir.join(old))?;
        }
    }
    link_names(dir, files)
}

fn remove_version(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        outcome => outcome,
    }
}

/// Creates a directory that outlives every version, for another volume to be mounted on.
pub(super) fn create_mount_point(dir: &Path, below: &Path, group: Option<u32>) -> io::Result<()> {
    let mut path = dir.to_owned();
    for part in below {
        path.push(part);
        if fs::symlink_metadata(&path).is_err() {
            fs::create_dir(&path)?;
            share_dir(&path, group)?;
        }
    }
    Ok(())
}

/// A link for each first component of the paths, and none besides. A directory that leads to a mount point has the links inside.
fn link_names(dir: &Path, files: &Files) -> io::Result<()> {
    let mut prefixes = vec![String::new()];
    while let Some(prefix) = prefixes.pop() {
        let below = files
            .range(prefix.clone()..)
            .map_while(|(path, _)| path.strip_prefix(&prefix));
        let mut missing: BTreeSet<&str> = below.filter_map(|path| path.split('/').next()).collect();
        for entry in fs::read_dir(dir.join(&prefix))? {
            let entry = entry?;
            let (name, kind) = (
                entry.file_name().to_string_lossy().into_owned(),
                entry.file_type()?,
            );
            let is_wanted = missing.remove(name.as_str());
            if prefix.is_empty() && name.starts_with("..") {
                continue;
            }
            if kind.is_dir() {
                prefixes.push(format!("{prefix}{name}/"));
            } else if kind.is_symlink() && !is_wanted {
                fs::remove_file(entry.path())?;
            }
        }
        let up = "../".repeat(prefix.matches('/').count());
        for name in missing {
            symlink(
                format!("{up}..data/{prefix}{name}"),
                dir.join(&prefix).join(name),
            )?;
        }
    }
    Ok(())
}

/// Lets every user enter the directory, whatever the agent's umask.
fn share_dir(dir: &Path, group: Option<u32>) -> io::Result<()> {
    chown(dir, None, group)?;
    let mode = if group.is_some() { 0o2755 } else { 0o755 };
    fs::set_permissions(dir, fs::Permissions::from_mode(mode))
}

fn write_file(path: &Path, content: &[u8], access: Access, group: Option<u32>) -> io::Result<()> {
    let mut file = fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)?;
    file.write_all(content)?;
    if access.user.is_some() || group.is_some() {
        chown(path, access.user, group)?;
    }
    let mode = access.mode | if group.is_some() { 0o440 } else { 0 };
    file.set_permissions(fs::Permissions::from_mode(mode))
}

/// The name of a version's directory: two dots, so that no key can collide with it.
fn version_of(files: &Files) -> String {
    let mut digest = Sha256::new();
    for (path, File { content, access }) in files {
        digest.update((path.len() as u64).to_le_bytes());
        digest.update(path);
        digest.update(access.mode.to_le_bytes());
        digest.update((content.len() as u64).to_le_bytes());
        digest.update(content);
    }
    format!("..{}", hex::encode(&digest.finalize()[..8]))
}
