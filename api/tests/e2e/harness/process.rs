//! A background process with its output in a log file. Dropping it ends it, and shows the log if the test has failed.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::cluster::reckon;
use super::wait;

/// Includes the import of images.
const START_LIMIT_S: u64 = 180;
/// An agent may take a minute to stop its pods.
const STOP_LIMIT: Duration = Duration::from_secs(100);
const SHOWN_LINES: usize = 40;
/// The default is a percentage, so servers would refuse every write on a large disk with a few gigabytes left.
pub const DISK_RESERVE: (&str, &str) = ("RECKON_DISK_RESERVE", "100Mi");

pub struct Process {
    command: Command,
    child: Child,
    log: PathBuf,
    drop_signal: Signal,
}

impl Process {
    /// Appends to the log.
    pub fn spawn(mut command: Command, log: PathBuf) -> Self {
        prerequisites::require_isolation();

        let file = File::options()
            .create(true)
            .append(true)
            .open(&log)
            .unwrap();
        if command.get_envs().all(|(name, _)| name != DISK_RESERVE.0) {
            command.envs([DISK_RESERVE]);
        }
        command
            .stdin(Stdio::null())
            .stdout(file.try_clone().unwrap())
            .stderr(file);
        Self {
            child: command.spawn().unwrap(),
            command,
            log,
            drop_signal: Signal::SIGKILL,
        }
    }

    /// A line that starts with `reckon`, as a user pastes it into a shell.
    pub fn from_shell(line: &str, log: PathBuf) -> Self {
        let mut command = Command::new("sh");
        command.args(["-c", &line.replacen("reckon", "exec \"$0\"", 1), reckon()]);
        Self::spawn(command, log)
    }

    /// In place of SIGKILL. After SIGUSR1 an agent removes its containers and its containerd.
    pub fn on_drop(mut self, signal: Signal) -> Self {
        self.drop_signal = signal;
        self
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn log(&self) -> String {
        read(&self.log)
    }

    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Until one line of the log has all of these parts.
    pub fn wait_for_line(&self, parts: &[&str]) {
        wait::until(&format!("{parts:?} in {:?}", self.log), 120, || {
            let has_all = |line: &str| parts.iter().all(|part| line.contains(part));
            self.log().lines().any(has_all).then_some(()).ok_or(())
        });
    }

    /// Until `reckon up` prints `ready:`. Fails at once if it ends.
    pub fn wait_until_ready(&mut self) {
        wait::until("the line 'ready:'", START_LIMIT_S, || {
            assert!(self.is_running(), "{:?} has ended", self.command);
            let is_ready = self.log().lines().any(|line| line.starts_with("ready: "));
            is_ready.then_some(()).ok_or(())
        });
    }

    /// Does nothing once it has ended, because its pid may then be another's.
    pub fn signal(&mut self, signal: Signal) {
        if self.is_running() {
            let _ = kill(Pid::from_raw(self.pid() as i32), signal);
        }
    }

    pub fn stop(&mut self, signal: Signal) -> ExitStatus {
        self.signal(signal);
        self.wait()
    }

    pub fn kill_9(&mut self) {
        self.stop(Signal::SIGKILL);
    }

    /// Waits for its end, and kills it if that takes too long.
    pub fn wait(&mut self) -> ExitStatus {
        let deadline = Instant::now() + STOP_LIMIT;
        while self.is_running() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(10));
        }
        self.signal(Signal::SIGKILL);
        self.child.wait().unwrap()
    }

    /// It must end by itself. Returns whether it succeeded, and its log.
    pub fn end(mut self, limit_s: u64) -> (bool, String) {
        let status = wait::until("the process to end", limit_s, || {
            self.child.try_wait().unwrap().ok_or("it runs")
        });
        (status.success(), self.log())
    }

    /// With the same command line.
    pub fn start_again(&mut self) {
        assert!(!self.is_running(), "{:?} still runs", self.command);
        self.child = self.command.spawn().unwrap();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if std::thread::panicking() {
            print_end_of(&self.log);
        }
        self.stop(self.drop_signal);
    }
}

pub(super) fn print_end_of(log: &Path) {
    let text = read(log);
    let lines = Vec::from_iter(text.lines());
    let end = lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n");
    eprintln!("--- the end of {}:\n{end}", log.display());
}

fn read(log: &Path) -> String {
    String::from_utf8_lossy(&fs::read(log).unwrap_or_default()).into_owned()
}
