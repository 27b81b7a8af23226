//! The audit backend that appends one event per line to a file, and rotates it by size and age.
//!
//! The file is opened and locked for each batch. So the servers of `reckon up` can share it, and another program can rotate it.

use super::queue::{self, Receiver, Sender};
use crate::config::audit::AuditLogConfig;
use apiserver::audit::Counters;
use eventstore::{Stamps, Time, View};
use replica::Replica;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::timeout;

const QUEUED_EVENTS: usize = 10_000;
const BATCH_EVENTS: usize = 1_000;
/// How often an idle log is checked for files that have become too old.
const IDLE_CHECK: Duration = Duration::from_hours(1);
const DAY_S: u64 = 86_400;
/// How often the file is opened, if others keep rotating it meanwhile.
const MAX_OPENS: usize = 8;

/// The present, by the wall clock and by the cluster's continuous clock.
struct Now {
    wall: SystemTime,
    clock: Time,
    view: View,
}

impl Now {
    fn of(replica: &Replica) -> Self {
        Self {
            wall: SystemTime::now(),
            clock: replica.clock(),
            view: replica.view(),
        }
    }

    /// The time since a rotation in milliseconds, without steps of the clock. Negative for a time that is still to come.
    fn age_ms(&self, rotated: Time) -> i64 {
        let by_wall = since_epoch(self.wall).as_millis() as i64 - rotated.ms();
        let calendar = &self.view.settings.calendar;
        let now = self.clock.plus_ms(calendar.offset_ms());
        let file = Stamps {
            uid: Default::default(),
            revision: u64::MAX,
            created: Time::default(),
            deletion: None,
        };
        let by_cluster = now.since_ms(calendar.rebase(rotated, &file, now));
        match self.view.level {
            // The state is not loaded yet.
            0 => by_wall.min(0),
            _ if by_wall < 0 => by_cluster,
            _ => by_wall.min(by_cluster),
        }
    }
}

pub(super) fn start(
    config: &AuditLogConfig,
    replica: &Replica,
    counters: &Counters,
) -> Result<Sender, String> {
    config
        .path
        .parent()
        .map_or(Ok(()), std::fs::create_dir_all)
        .and_then(|()| append(config, &[], &Now::of(replica)))
        .map_err(|error| format!("--audit-log-path {}: {error}", config.path.display()))?;
    ignore_in_git(&config.path);
    let (sender, receiver) = queue::new("log", QUEUED_EVENTS, counters);
    tokio::spawn(tasks::finite(
        "audit-log",
        run(config.clone(), replica.clone(), receiver),
    ));
    Ok(sender)
}

async fn run(config: AuditLogConfig, replica: Replica, mut queue: Receiver) {
    let mut is_failing = false;
    loop {
        // Without a wait for more events, a batch that has begun is never cut off by the time limit.
        let batch = match timeout(IDLE_CHECK, queue.batch(BATCH_EVENTS, Duration::ZERO)).await {
            Ok(Some(batch)) => batch,
            Ok(None) => return,
            Err(_) => Vec::new(),
        };
        let lines = batch.iter().flat_map(|event| [&event[..], b"\n"]);
        let (lines, config) = (Vec::from_iter(lines).concat(), config.clone());
        let now = Now::of(&replica);
        let write = move || append(&config, &lines, &now);
        let written = tokio::task::spawn_blocking(write).await;
        let written = written.unwrap_or_else(|error| Err(io::Error::other(error)));
        if let Err(error) = &written {
            queue.failed(batch.len());
            if !is_failing {
                tracing::warn!(%error, "failed to write the audit log; dropping events");
            }
        }
        is_failing = written.is_err();
    }
}

fn append(config: &AuditLogConfig, lines: &[u8], now: &Now) -> io::Result<()> {
    if config.path == Path::new("-") {
        return io::stdout().lock().write_all(lines);
    }
    let mut file = open_locked(&config.path)?;
    let metadata = file.metadata()?;
    let is_full = metadata.len() + lines.len() as u64 > config.max_bytes;
    // A file holds the events of one day, so that they are removed when they reach the age.
    let is_old = config.max_age.is_some() && day(metadata.modified()?) < day(now.wall);
    let is_rotated = metadata.is_file() && metadata.len() > 0 && (is_full || is_old);
    if is_rotated {
        fs::rename(&config.path, backup_path(&config.path, now.wall))?;
        file = open_locked(&config.path)?;
    }
    let length = file.metadata()?.len();
    if let Err(error) = file.write_all(lines) {
        // Half a line would spoil the next one too. The write's own error is the one to report.
        drop(file.set_len(length));
        return Err(error);
    }
    if (is_rotated || lines.is_empty())
        && let Err(error) = remove_backups(config, now)
    {
        tracing::warn!(%error, "failed to remove old audit logs");
    }
    Ok(())
}

fn open_locked(path: &Path) -> io::Result<File> {
    for _ in 0..MAX_OPENS {
        let mut options = OpenOptions::new();
        let file = options.append(true).create(true).mode(0o600).open(path)?;
        file.lock()?;
        let opened = file.metadata()?.ino();
        if fs::metadata(path).is_ok_and(|named| named.ino() == opened) {
            return Ok(file);
        }
    }
    Err(io::Error::other("the file keeps being replaced"))
}

fn since_epoch(time: SystemTime) -> Duration {
    time.duration_since(UNIX_EPOCH).unwrap_or_default()
}

fn day(time: SystemTime) -> u64 {
    since_epoch(time).as_secs() / DAY_S
}

/// What stands before and after the time in `audit-2026-11-21T08-00-00.000.log`, which is how kube-apiserver names a rotated file.
fn name_parts(path: &Path) -> (String, String) {
    let stem = path.file_stem().unwrap_or_default().display();
    let extension = path.extension().map(|it| format!(".{}", it.display()));
    (format!("{stem}-"), extension.unwrap_or_default())
}

/// Covers the rotated files too.
fn ignore_in_git(path: &Path) {
    private_files::ignore_file(path);

    let (before, after) = name_parts(path);
    let [before, after] = [before, after].map(|part| private_files::escape(&part));
    let rotated = format!("{before}????-??-??T??-??-??.???{after}");
    private_files::ignore(&path.with_file_name("."), [rotated.as_str()]);
}

fn backup_path(path: &Path, now: SystemTime) -> PathBuf {
    let (before, after) = name_parts(path);
    let mut time = Time::from_ms(since_epoch(now).as_millis() as i64);
    loop {
        let stamp = time.milli().trim_end_matches('Z').replace(':', "-");
        let backup = path.with_file_name(format!("{before}{stamp}{after}"));
        if !backup.exists() {
            return backup;
        }
        time = time.plus_ms(1);
    }
}

fn remove_backups(config: &AuditLogConfig, now: &Now) -> io::Result<()> {
    let (before, after) = name_parts(&config.path);
    let rotated_at = |name: &str| {
        let stamp = name.strip_prefix(&before)?.strip_suffix(&after)?;
        let (date, time) = stamp.split_once('T')?;
        Time::parse(&format!("{date}T{}Z", time.replace('-', ":")))
    };
    let mut backups = Vec::new();
    for entry in fs::read_dir(std::path::absolute(&config.path)?.with_file_name(""))? {
        let entry = entry?;
        let time = entry.file_name().to_str().and_then(rotated_at);
        backups.extend(time.map(|time| (now.age_ms(time), entry.path())));
    }
    backups.sort();
    for (newer, (age_ms, path)) in backups.into_iter().enumerate() {
        let age = Duration::from_millis(age_ms.max(0) as u64);
        if config.max_backups.is_some_and(|most| newer >= most)
            || config.max_age.is_some_and(|most| age > most)
        {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(wall: SystemTime, clock: SystemTime) -> Now {
        let mut view = View::default();
        view.level = eventstore::MAX_SUPPORTED_VERSION;
        let clock = Time::from_ms(since_epoch(clock).as_millis() as i64);
        Now { wall, clock, view }
    }

    /// The files' contents, by name.
    fn contents(folder: &Path) -> Vec<String> {
        let mut paths = Vec::from_iter(fs::read_dir(folder).unwrap().map(|it| it.unwrap().path()));
        paths.sort();
        Vec::from_iter(paths.iter().map(|path| fs::read_to_string(path).unwrap()))
    }

    #[test]
    fn the_file_is_rotated_by_size_and_age_and_only_its_own_backups_are_removed() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("audit-notes.log"), "kept").unwrap();
        let day = Duration::from_secs(DAY_S);
        let mut config = AuditLogConfig {
            path: folder.path().join("audit.log"),
            max_bytes: 2,
            max_age: None,
            max_backups: Some(2),
        };
        let now = SystemTime::now();
        for line in "abcdefg".as_bytes().chunks(1) {
            append(&config, line, &at(now, now)).unwrap();
        }
        assert_eq!(contents(folder.path()), ["cd", "ef", "kept", "g"]);
        let mode = fs::metadata(&config.path).unwrap().mode();
        assert_eq!(mode & 0o777, 0o600);
        config.max_age = Some(3 * day);
        append(&config, b"h", &at(now + 2 * day, now + 2 * day)).unwrap();
        assert_eq!(contents(folder.path()), ["ef", "g", "kept", "h"]);
        append(&config, b"", &at(now + 4 * day, now + 4 * day)).unwrap();
        assert_eq!(contents(folder.path()), ["g", "h", "kept", ""]);
        // A wall clock that has jumped removes nothing.
        append(&config, b"", &at(now + 400 * day, now + 4 * day)).unwrap();
        assert_eq!(contents(folder.path()), ["g", "h", "kept", ""]);
    }
}
