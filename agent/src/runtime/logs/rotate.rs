//! Rotates a running container's log by size: renames the file and asks the runtime to reopen it.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::LogConfig;
use crate::Timestamp;
use crate::runtime::ContainerRuntime;

/// Rotates the log of container `id` if it is too large. If the runtime cannot reopen it, the file keeps its name and the next call
/// tries again.
pub async fn rotate(
    runtime: &dyn ContainerRuntime,
    id: &str,
    path: &Path,
    now: Timestamp,
    config: &LogConfig,
) -> io::Result<()> {
    let bytes = match fs::metadata(path) {
        Ok(metadata) => metadata.len(),
        // The file was deleted, or an agent died after renaming it.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return runtime.reopen_log(id).await.map_err(io::Error::other);
        }
        Err(error) => return Err(error),
    };
    if bytes <= config.max_file_bytes {
        return Ok(());
    }
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{}", now.format("%Y%m%d-%H%M%S%.6f")));
    fs::rename(path, &name)?;
    if let Err(error) = runtime.reopen_log(id).await {
        if !path.exists() {
            fs::rename(&name, path)?;
        }
        return Err(io::Error::other(error));
    }
    let old = rotated(path);
    for excess in old.iter().rev().skip(config.max_files.saturating_sub(1)) {
        fs::remove_file(excess)?;
    }
    Ok(())
}

/// The rotated files of a log, the oldest first.
pub fn rotated(path: &Path) -> Vec<PathBuf> {
    let (Some(dir), Some(name)) = (
        path.parent(),
        path.file_name().and_then(|name| name.to_str()),
    ) else {
        return Vec::new();
    };
    let prefix = format!("{name}.");
    let mut found: Vec<PathBuf> = fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .filter(|entry| {
            entry
                .file_name()
                .to_str()
                .is_some_and(|name| name.starts_with(&prefix))
        })
        .map(|entry| entry.path())
        .collect();
    found.sort();
    found
}
