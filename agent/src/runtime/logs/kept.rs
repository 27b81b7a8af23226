//! The logs of removed containers and deleted pods. They have the layout of the live ones, in a directory that no collector reads.

use super::LogConfig;
use super::files::{entries, warn_of};
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime};

/// A file counts as at least this much, which bounds the number of files.
const MIN_FILE_BYTES: u64 = 64 << 10;

/// Keeps a new directory from being pruned before its first file arrives.
static DIRECTORIES: Mutex<()> = Mutex::new(());

#[expect(
    clippy::disallowed_methods,
    reason = "files carry the times of the real clock"
)]
pub fn file_time() -> SystemTime {
    SystemTime::now()
}

/// Moves a log file to `to`, and starts its retention. If that fails the file is removed, so that it cannot fill the disk.
pub(super) fn keep(from: &Path, to: &Path) {
    let _guard = DIRECTORIES.lock().unwrap_or_else(PoisonError::into_inner);
    let transfer = || -> io::Result<()> {
        if !fs::symlink_metadata(from)?.is_file() {
            return Ok(());
        }
        fs::create_dir_all(to.parent().unwrap_or(to))?;
        fs::rename(from, to).or_else(|_| fs::copy(from, to).map(drop))?;
        fs::File::open(to)?.set_modified(file_time())
    };
    warn_of(to, transfer());
    warn_of(from, fs::remove_file(from));
}

#[derive(Default)]
struct Namespace {
    bytes: u64,
    /// Age, size and path.
    files: Vec<(Duration, u64, PathBuf)>,
}

/// Removes the files that are too old, and then the oldest of the largest namespace, so that one team cannot push out another's logs.
pub fn prune(kept: &Path, config: &LogConfig, now: SystemTime) {
    let mut namespaces = BTreeMap::<String, Namespace>::new();
    for pod in entries(kept) {
        let name = pod
            .file_name()
            .to_string_lossy()
            .split('_')
            .next()
            .unwrap_or_default()
            .to_owned();
        let namespace = namespaces.entry(name).or_default();
        for file in entries(&pod.path()).flat_map(|container| entries(&container.path())) {
            let Ok(metadata) = file.metadata() else {
                continue;
            };
            let age = now
                .duration_since(metadata.modified().unwrap_or(now))
                .unwrap_or_default();
            if age >= config.kept_for {
                remove(&file.path());
                continue;
            }
            let bytes = metadata.len().max(MIN_FILE_BYTES);
            namespace.bytes += bytes;
            namespace.files.push((age, bytes, file.path()));
        }
    }
    namespaces
        .values_mut()
        .for_each(|namespace| namespace.files.sort());
    let mut total: u64 = namespaces.values().map(|namespace| namespace.bytes).sum();
    while total > config.kept_bytes
        && let Some(largest) = namespaces
            .values_mut()
            .max_by_key(|namespace| namespace.bytes)
        && let Some((_, bytes, path)) = largest.files.pop()
    {
        remove(&path);
        largest.bytes -= bytes;
        total -= bytes;
    }
}

/// For disk pressure.
pub fn clear(kept: &Path) {
    prune(
        kept,
        &LogConfig {
            kept_for: Duration::ZERO,
            ..LogConfig::default()
        },
        file_time(),
    );
}

/// With the directories of its container and its pod, if they are then empty.
fn remove(file: &Path) {
    let _guard = DIRECTORIES.lock().unwrap_or_else(PoisonError::into_inner);
    warn_of(file, fs::remove_file(file));
    let _ = file
        .ancestors()
        .skip(1)
        .take(2)
        .try_for_each(fs::remove_dir);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_logs_go_and_then_those_of_the_largest_namespace() {
        let (dir, now) = (tempfile::tempdir().unwrap(), file_time());
        let (live, kept) = (dir.path().join("live.log"), dir.path().join("kept"));
        let rows = [
            ("quiet_a_1", 25, false),
            ("quiet_b_2", 20, true),
            ("busy_a_3", 3, false),
            ("busy_b_4", 2, true),
            ("busy_c_5", 1, true),
        ];
        for (pod, hours, _) in rows {
            let to = kept.join(pod).join("c/0.log");
            fs::write(&live, pod).unwrap();
            keep(&live, &to);
            assert_eq!(
                (live.exists(), fs::read_to_string(&to).unwrap().as_str()),
                (false, pod)
            );
            fs::File::open(to)
                .unwrap()
                .set_modified(now - Duration::from_secs(hours * 3_600))
                .unwrap();
        }
        prune(
            &kept,
            &LogConfig {
                kept_bytes: 3 * MIN_FILE_BYTES,
                ..LogConfig::default()
            },
            now,
        );
        for (pod, _, stays) in rows {
            assert_eq!(kept.join(pod).exists(), stays, "{pod}");
        }
        clear(&kept);
        assert_eq!(entries(&kept).count(), 0);
    }
}
