//! containerd's process: starting it, finding it again, replacing one that hangs, and its log.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use nix::sys::prctl;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use procfs::process::Process;
use tokio::time::{Instant, sleep};

use super::{Containerd, ContainerdError};
use crate::detached;
use crate::runtime::ContainerRuntime;
use crate::runtime::cri::CriRuntime;

/// How long containerd may be silent before it is killed. It doubles with each kill in a row, so that a slow start can finish.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_DOUBLINGS: u32 = 4;
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
const QUOTED_LINES: usize = 5;

impl Containerd {
    /// Starts it if it has died, and kills it if it hangs. Containers survive both, because their shims do.
    pub async fn ensure_running(&self) -> Result<(), ContainerdError> {
        detached::rotate_log(&self.log());
        if self.pid().is_none() {
            self.spawn().map_err(|error| ContainerdError::Io {
                path: self.dir.clone(),
                error,
            })?;
        }
        let (runtime, begin) = (CriRuntime::new(&self.socket()), Instant::now());
        let patience =
            ANSWER_TIMEOUT * (1 << self.kills.load(Ordering::Relaxed).min(MAX_DOUBLINGS));
        while runtime.version().await.is_err() {
            let Some(pid) = self.pid() else {
                return Err(ContainerdError::NoStart(self.log_hint()));
            };
            if begin.elapsed() > patience {
                tracing::warn!(%pid, "containerd does not answer; restarting it");
                self.kills.fetch_add(1, Ordering::Relaxed);
                let _ = kill(pid, Signal::SIGKILL);
                self.stop_daemon().await;
                return Err(ContainerdError::Silent(patience.as_secs(), self.log_hint()));
            }
            sleep(Duration::from_millis(100)).await;
        }
        self.kills.store(0, Ordering::Relaxed);
        Ok(())
    }

    fn spawn(&self) -> io::Result<()> {
        let mut command = detached::command("containerd", &self.log())?;
        command
            .arg(&self.installed.containerd)
            .arg("--config")
            .arg(self.config_file());
        // The agent runs without transparent huge pages. containerd and every container would inherit that.
        let huge_pages_off = prctl::get_thp_disable().unwrap_or(false);
        let _ = prctl::set_thp_disable(false);
        let spawned = command.spawn();
        let _ = prctl::set_thp_disable(huge_pages_off);
        let mut child = spawned?;
        let pid = child.id() as i32;
        let started = start_time(pid).unwrap_or_default();
        std::thread::spawn(move || child.wait());
        fs::write(self.pid_file(), format!("{pid} {started}\n"))
    }

    fn log(&self) -> PathBuf {
        self.dir.join("containerd.log")
    }

    fn log_hint(&self) -> String {
        if detached::is_under_systemd() {
            return format!(
                "see 'journalctl -t reckon-containerd' and {}",
                self.log().display()
            );
        }
        let text = fs::read_to_string(self.log()).unwrap_or_default();
        let lines = Vec::from_iter(text.lines());
        format!(
            "see {}\n{}",
            self.log().display(),
            lines[lines.len().saturating_sub(QUOTED_LINES)..].join("\n")
        )
    }

    /// After a reboot, another process can have the pid and the start time that the pid file names.
    pub(super) fn forget_foreign_pid(&self, config: &Path) {
        let Some(pid) = self.pid() else { return };
        let words = Process::new(pid.as_raw()).and_then(|it| it.cmdline());
        if !words.is_ok_and(|words| words.iter().any(|word| Path::new(word) == config)) {
            let _ = fs::remove_file(self.pid_file());
        }
    }

    fn pid_file(&self) -> PathBuf {
        self.dir.join("containerd.pid")
    }

    /// The pid of our containerd, if it lives. The pid file names its start time too, for pids are used again.
    pub(super) fn pid(&self) -> Option<Pid> {
        let text = fs::read_to_string(self.pid_file()).ok()?;
        let (pid, started) = text.trim().split_once(' ')?;
        let pid: i32 = pid.parse().ok()?;
        (start_time(pid)? == started).then(|| Pid::from_raw(pid))
    }

    pub(super) async fn stop_daemon(&self) {
        for signal in [Signal::SIGTERM, Signal::SIGKILL] {
            let Some(pid) = self.pid() else { break };
            let _ = kill(pid, signal);
            let begin = Instant::now();
            while self.pid().is_some() && begin.elapsed() < STOP_TIMEOUT {
                sleep(Duration::from_millis(20)).await;
            }
        }
        let _ = fs::remove_file(self.pid_file());
    }
}

/// Clock ticks from boot to the process' start: with its pid, what it is. `None` too for a zombie.
pub(super) fn start_time(pid: i32) -> Option<String> {
    let stat = Process::new(pid).ok()?.stat().ok()?;
    (!matches!(stat.state, 'Z' | 'X')).then(|| stat.starttime.to_string())
}
