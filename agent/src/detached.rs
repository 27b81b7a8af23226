//! Starts the processes that outlive the agent.
//!
//! Under the agent's systemd unit each gets a scope of its own and logs to the journal. Otherwise it logs to a file.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, Stdio};

use procfs::process::Process;

/// One older file is kept.
const MAX_LOG_BYTES: u64 = 16 << 20;
/// A child would take these for its own.
const NOTIFY_VARIABLES: [&str; 3] = ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"];

pub fn is_under_systemd() -> bool {
    std::env::var_os(NOTIFY_VARIABLES[0]).is_some() && sd_notify::booted().unwrap_or(false)
}

/// The caller adds the program and its arguments. Its tag in the journal is `reckon-NAME`.
pub fn command(name: &str, log: &Path) -> io::Result<Command> {
    let log = File::options().create(true).append(true).open(log)?;
    // Neither a Ctrl-C at the agent's terminal nor the agent's end may reach it. Each wrapper executes the next in its own process.
    let mut command = Command::new("setsid");
    if is_under_systemd() {
        command.args(["systemd-run", "--scope", "--quiet", "--collect"]);
        command.arg(format!("--description=Reckon's {name}"));
        // A shutdown must not stop it before the containers.
        let properties = [
            "DefaultDependencies=no",
            "Delegate=yes",
            "TasksMax=infinity",
        ];
        command.args(properties.map(|it| format!("--property={it}")));
        command.args(["systemd-cat", "--identifier", &format!("reckon-{name}")]);
    }
    command
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .current_dir("/");
    for name in NOTIFY_VARIABLES {
        command.env_remove(name);
    }
    Ok(command)
}

/// Processes that end during the listing are left out.
pub fn processes() -> impl Iterator<Item = Process> {
    procfs::process::all_processes()
        .into_iter()
        .flatten()
        .flatten()
}

/// By copying, because the process keeps the file open.
pub fn rotate_log(path: &Path) {
    if fs::metadata(path).is_ok_and(|log| log.len() > MAX_LOG_BYTES) {
        let copied = fs::copy(path, path.with_extension("log.old"));
        if let Err(error) = File::create(path).and(copied) {
            tracing::debug!(log = %path.display(), %error, "failed to rotate a log");
        }
    }
}

/// Identifies a version of a file. Package managers keep a file's time of modification, but give it a new inode.
pub fn stamp(path: &Path) -> String {
    let file = fs::metadata(path).map(|it| (it.ino(), it.len(), it.mtime(), it.mtime_nsec()));
    format!("{path:?} {:?}", file.unwrap_or_default())
}
