//! The free space of a data directory's file system, and the duration of a synced write to it.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use agent::resources::config::{DEFAULT_EVICTION_HARD, EVICTION_HARD_VARIABLE};
use agent::resources::thresholds::{Signal, parse_thresholds};
use anyhow::Result;
use bytesize::ByteSize;
use clap::{Args as _, FromArgMatches};

use crate::cli::doctor::limits::Limits;
use crate::cli::doctor::report::{Check, Row};
use crate::cli::server::TunableArgs;
use crate::installation::{Part, Role};

const MAX_SYNCS: usize = 50;
const MIN_SYNCS: usize = 3;
const MEASURE_FOR: Duration = Duration::from_secs(2);
const STALLED_AFTER: Duration = Duration::from_secs(15);

/// The data directory, or the nearest directory above it that exists.
fn existing(part: &Part) -> PathBuf {
    let found = part.data_dir.ancestors().find(|path| path.is_dir());
    found.unwrap_or(Path::new(".")).to_owned()
}

pub fn space(part: &Part) -> Row {
    let directory = part.data_dir.display();
    let disk = match nix::sys::statvfs::statvfs(&existing(part)) {
        Ok(disk) => disk,
        Err(error) => {
            return Check::DiskSpace.skipped(format!("failed to measure {directory}: {error}"));
        }
    };
    let [total, free] = [disk.blocks(), disk.blocks_available()].map(|n| n * disk.fragment_size());
    let needed = match kept_free(part, total) {
        Ok(needed) => needed,
        Err(error) => {
            let cause = error.to_string();
            let cause = cause.lines().next().unwrap_or_default();
            let message = format!("invalid disk threshold for the {}: {cause}", part.role);
            return Check::DiskSpace.finding(message, "correct it in the configuration");
        }
    };
    let effect = match part.role {
        Role::Server => "the server refuses writes",
        Role::Agent => "the agent evicts pods",
    };
    let message = format!(
        "{directory} has {} free of {}; {effect} below {}",
        ByteSize(free),
        ByteSize(total),
        ByteSize(needed)
    );
    let remedy = "free space, enlarge the disk, or choose a --data-dir on another disk";
    if free < needed {
        Check::DiskSpace.finding(message, remedy)
    } else if free < needed.saturating_mul(2) {
        Check::DiskSpace.note(message, remedy)
    } else {
        Check::DiskSpace.ok(message)
    }
}

/// The server's `--disk-reserve` or the agent's eviction threshold, in bytes of a disk of `total` bytes.
fn kept_free(part: &Part, total: u64) -> Result<u64> {
    if part.role == Role::Server {
        let flag = part.setting("disk-reserve");
        let flag = flag.map(|value| format!("--disk-reserve={value}"));
        let command = TunableArgs::augment_args(clap::Command::new("server").no_binary_name(true));
        let tunables = TunableArgs::from_arg_matches(&command.try_get_matches_from(flag)?)?;
        return Ok(tunables.disk_reserve.of(total));
    }
    let text = part.setting("eviction-hard");
    let text = text.or_else(|| std::env::var(EVICTION_HARD_VARIABLE).ok());
    let thresholds = parse_thresholds(text.as_deref().unwrap_or(DEFAULT_EVICTION_HARD));
    let thresholds = thresholds.map_err(anyhow::Error::msg)?;
    Ok(thresholds.get(&Signal::NodeFs).map_or(0, |it| it.of(total)))
}

pub fn latency(part: &Part, limits: &Limits) -> Row {
    let (directory, shown) = (existing(part), part.data_dir.display());
    let (sender, receiver) = mpsc::channel();
    // A write to a stalled disk cannot be interrupted.
    std::thread::spawn(move || sender.send(measure(&directory)));
    match receiver.recv_timeout(STALLED_AFTER) {
        Ok(Ok(sorted)) => {
            let (median, slowest) = (sorted[sorted.len() / 2], sorted[sorted.len() - 1]);
            let message = format!(
                "a synced write to {shown} takes {median:.1} ms (median of {}), at most {slowest:.1} ms",
                sorted.len()
            );
            limits.judge_syncs(message, median, slowest)
        }
        Ok(Err(error)) if error.kind() == io::ErrorKind::PermissionDenied => {
            Check::DiskLatency.skipped(format!("this user may not write to {shown}"))
        }
        Ok(Err(error)) => Check::DiskLatency.finding(
            format!("failed to write to {shown}: {error}"),
            "repair the file system, or choose a --data-dir on another disk",
        ),
        Err(_) => Check::DiskLatency.finding(
            format!(
                "{MIN_SYNCS} synced writes to {shown} did not finish within {} s",
                STALLED_AFTER.as_secs()
            ),
            "the disk has stalled; see 'dmesg' for I/O errors, and replace it or choose a --data-dir on another disk",
        ),
    }
}

/// Appends and syncs as the Raft log does, to a file that has no name. Returns the milliseconds, sorted and not empty.
fn measure(directory: &Path) -> io::Result<Vec<f64>> {
    let (mut file, started) = (tempfile::tempfile_in(directory)?, Instant::now());
    let mut durations = Vec::new();
    while durations.len() < MIN_SYNCS
        || (durations.len() < MAX_SYNCS && started.elapsed() < MEASURE_FOR)
    {
        let before = Instant::now();
        file.write_all(&[1; 4_096])?;
        file.sync_data()?;
        durations.push(before.elapsed().as_secs_f64() * 1_000.0);
    }
    durations.sort_by(f64::total_cmp);
    Ok(durations)
}
