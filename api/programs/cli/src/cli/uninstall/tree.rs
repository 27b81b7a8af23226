//! Deletes files and directories, but nothing that is mounted below them or that a symbolic link leads to.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use agent::storage::volumes::mounts_below;
use anyhow::{Context, Result};

/// Returns the mount points that stay, with the directories that lead to them. A path that does not exist is no error.
pub fn delete(path: &Path) -> Result<Vec<PathBuf>> {
    delete_except(path, None)
}

/// The same, and leaves the file at the canonical path `spared`.
pub fn delete_except(path: &Path, spared: Option<&Path>) -> Result<Vec<PathBuf>> {
    let run = || {
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            return Err(io::Error::other("it has no name"));
        };
        let parent = match parent.canonicalize() {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            found => found?,
        };
        let path = parent.join(name);
        let mut mounts = mounts_below(&parent)?;
        mounts.retain(|mount| mount.starts_with(&path));

        let mut kept = mounts.clone();
        kept.extend(spared.map(Path::to_owned));
        delete_around(&path, &kept)?;
        Ok(mounts)
    };
    run().with_context(|| format!("failed to delete {}", path.display()))
}

fn delete_around(path: &Path, kept: &[PathBuf]) -> io::Result<()> {
    if kept.iter().any(|it| it == path) {
        return Ok(());
    }
    match path.symlink_metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
        Ok(found) if !found.is_dir() => fs::remove_file(path),
        Ok(_) if kept.iter().any(|it| it.starts_with(path)) => {
            fs::read_dir(path)?.try_for_each(|entry| delete_around(&entry?.path(), kept))
        }
        Ok(_) => fs::remove_dir_all(path),
    }
}

/// The names in a directory, sorted. Empty if it cannot be read.
pub fn names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let mut names = Vec::from_iter(entries.map(|it| it.file_name().to_string_lossy().into_owned()));
    names.sort();
    names
}
