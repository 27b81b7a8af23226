//! Waits for the members of an earlier `reckon up` that was killed with SIGKILL. The kernel has already sent them SIGTERM.
//!
//! Called only while the data directory is unlocked, so any process that still runs from it is an orphan.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// For a clean stop; past it they are killed.
const LIMIT: Duration = Duration::from_secs(20);
const KILL_LIMIT: Duration = Duration::from_secs(5);

/// Returns once none is left, with how many there were.
pub async fn wait_for_exit(root: &Path) -> Result<usize> {
    let found = running(root);
    let started = Instant::now();
    let mut killed = false;
    while found.iter().any(|pid| is_member(root, *pid)) {
        if started.elapsed() > LIMIT + KILL_LIMIT {
            bail!(
                "failed to stop the processes of an earlier 'reckon up' in {}: PIDs {found:?}",
                root.display()
            );
        }
        if started.elapsed() > LIMIT && !killed {
            killed = true;
            for pid in found.iter().filter(|pid| is_member(root, **pid)) {
                let _ = kill(Pid::from_raw(*pid), Signal::SIGKILL);
            }
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    for file in pid_files(root) {
        let _ = std::fs::remove_file(file);
    }
    Ok(found.len())
}

fn running(root: &Path) -> Vec<i32> {
    let pids = pid_files(root)
        .into_iter()
        .filter_map(|file| std::fs::read_to_string(file).ok()?.trim().parse().ok());
    pids.filter(|pid| is_member(root, *pid)).collect()
}

fn pid_files(root: &Path) -> Vec<std::path::PathBuf> {
    let entries = std::fs::read_dir(root)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    entries
        .filter(|path| path.extension().is_some_and(|extension| extension == "pid"))
        .collect()
}

/// A pid may have been given to a stranger since: ours name what lies in this directory on their command line.
fn is_member(root: &Path, pid: i32) -> bool {
    let command_line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    names_a_part_of(root, &command_line)
}

/// As paths and not as text, for `--data-dir reckon-data/` is the same directory.
fn names_a_part_of(root: &Path, command_line: &[u8]) -> bool {
    command_line.split(|byte| *byte == 0).any(|word| {
        let part = Path::new(OsStr::from_bytes(word)).strip_prefix(root);
        part.is_ok_and(|part| !part.as_os_str().is_empty())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_recognised_by_their_data_directory() {
        let member = "reckon\0server\0--data-dir\0/srv/data/server-1\0";
        for (root, command_line, expected) in [
            ("/srv/data", member, true),
            // As a shell completes it.
            ("/srv/data/", member, true),
            ("/srv/dat", member, false),
            ("/srv/data", "reckon\0up\0--data-dir\0/srv/data\0", false),
            ("/srv/data", "vi\0/srv/data2/server-1\0", false),
            ("/srv/data", "", false),
        ] {
            let found = names_a_part_of(Path::new(root), command_line.as_bytes());
            assert_eq!(found, expected, "{root}: {command_line:?}");
        }
    }
}
