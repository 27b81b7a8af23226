//! Runs a private containerd from the installed binary, with its root, state, socket and CNI configuration in the agent's directory.
//!
//! It runs in its own session and outlives the agent; the next agent adopts it by its pid file. It is restarted when its configuration
//! changes, which pods survive, and stopped only by `stop`.

mod config;
mod installed;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use nix::sys::prctl;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use thiserror::Error;
use tokio::time::{Instant, sleep};

use crate::runtime::ContainerRuntime;
use crate::runtime::cri::CriRuntime;
use crate::runtime::features;
use crate::storage::volumes;
pub use installed::{Installed, find_installed};

/// A unix socket's path has at most this many bytes (sun_path, less the NUL); containerd makes one more with `.ttrpc` appended.
const LONGEST_SOCKET: usize = 107 - 6;
/// How long containerd may take until it answers.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
/// How long shims whose sandboxes are gone may take to end by themselves.
const SHIM_TIMEOUT: Duration = Duration::from_secs(3);
/// Its log is put aside at a start when it is larger; one such is kept.
const MAX_LOG_BYTES: u64 = 16 << 20;
/// For the agent and containerd: the kernel kills any pod before them.
const OOM_SCORE_ADJ: i32 = -999;

#[derive(Debug, Error)]
pub enum ContainerdError {
    #[error("{missing} is not installed: apt-get install {package}")]
    NotInstalled {
        missing: String,
        package: &'static str,
    },
    #[error("running containers needs root; run the agent as root")]
    NotRoot,
    #[error("{path}: {error}")]
    Io { path: PathBuf, error: io::Error },
    #[error("containerd failed to start; see {log}\n{tail}")]
    NoStart { log: PathBuf, tail: String },
    #[error("the path of the registries directory {0} must not contain a colon")]
    RegistriesPath(PathBuf),
    #[error("failed to parse containerd's version from {0:?}")]
    Version(String),
}

/// The directory of the socket. The arguments are those of [`Containerd::start`].
pub fn run_dir(dir: &Path, name: &str) -> PathBuf {
    if dir.join("containerd.sock").as_os_str().len() <= LONGEST_SOCKET {
        dir.to_owned()
    } else {
        Path::new("/run/reckon").join(name)
    }
}

/// The agent's settings that go into containerd's configuration.
pub struct Options<'a> {
    pub cni_conf: &'a Path,
    pub systemd_cgroups: bool,
    pub sandbox_image: &'a str,
    pub registries: &'a Path,
    pub handlers: &'a [super::options::HandlerConfig],
}

pub struct Containerd {
    installed: Installed,
    dir: PathBuf,
    run_dir: PathBuf,
    snapshotter: &'static str,
}

impl Containerd {
    /// Writes its configuration below `dir` and starts it, or takes on the one that runs. `name` is unique on the machine: the socket goes to
    /// /run/reckon/`name` where the path below `dir` is too long for one.
    pub async fn start(
        installed: Installed,
        dir: &Path,
        name: &str,
        options: Options<'_>,
    ) -> Result<Self, ContainerdError> {
        let Options {
            cni_conf,
            systemd_cgroups,
            sandbox_image,
            registries,
            handlers,
        } = options;
        let io = |path: &Path| {
            let path = path.to_owned();
            move |error| ContainerdError::Io { path, error }
        };
        fs::create_dir_all(dir).map_err(io(dir))?;
        let dir = dir.canonicalize().map_err(io(dir))?;
        let run_dir = run_dir(&dir, name);
        fs::create_dir_all(&run_dir).map_err(io(&run_dir))?;
        // The metadata and the bundles hold the containers' environments, and so Secrets.
        let (root, state) = (dir.join("root"), dir.join("state"));
        for private in [&root, &state] {
            volumes::create_private_dir(private).map_err(io(private))?;
        }
        let snapshotter = if overlay_works(&dir) {
            "overlayfs"
        } else {
            "native"
        };
        let text = config::render(&config::Settings {
            installed: &installed,
            root: &root,
            state: &state,
            socket: &run_dir.join("containerd.sock"),
            cni_conf,
            systemd_cgroups,
            sandbox_image,
            registries,
            snapshotter,
            can_lower_oom_score: protect_from_oom_killer(),
            se_linux: features::has_se_linux(),
            handlers,
        });
        let file = dir.join("config.toml");
        let containerd = Containerd {
            installed,
            dir,
            run_dir,
            snapshotter,
        };
        containerd.forget_foreign_pid(&file);
        // Stopped before the file is written: a crash in between must not leave a daemon whose configuration only looks current.
        if fs::read_to_string(&file).ok().as_ref() != Some(&text) {
            if containerd.pid().is_some() {
                tracing::info!(
                    "restarting containerd because its configuration changed; pods keep running"
                );
            }
            containerd.stop_daemon().await;
            fs::write(&file, text).map_err(io(&file))?;
        }
        containerd.clear_stale_state(&state).map_err(io(&state))?;
        // Root of a user namespace must reach its root file system. containerd keeps each bundle private.
        if containerd.installed.major >= 2 {
            let traversable = std::os::unix::fs::PermissionsExt::from_mode(0o711);
            fs::set_permissions(&state, traversable).map_err(io(&state))?;
        }
        containerd.ensure_running().await?;
        Ok(containerd)
    }

    /// After a reboot, another process can have the pid and the start time that the pid file names.
    fn forget_foreign_pid(&self, config: &Path) {
        let Some(pid) = self.pid() else { return };
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let config = config.as_os_str().as_encoded_bytes();
        if !line.split(|byte| *byte == 0).any(|word| word == config) {
            let _ = fs::remove_file(self.pid_file());
        }
    }

    /// containerd's state must not outlive a reboot. It stays beside the root, where running shims have their bundles, and is emptied
    /// whenever no daemon, shim or container's mount uses it.
    fn clear_stale_state(&self, state: &Path) -> io::Result<()> {
        if self.pid().is_some()
            || !self.shims().is_empty()
            || !volumes::mounts_below(state)?.is_empty()
        {
            return Ok(());
        }
        fs::remove_dir_all(state)?;
        volumes::create_private_dir(state)
    }

    pub fn major_version(&self) -> u32 {
        self.installed.major
    }

    pub fn socket(&self) -> PathBuf {
        self.run_dir.join("containerd.sock")
    }

    pub fn ctr(&self) -> &Path {
        &self.installed.ctr
    }

    pub fn snapshotter(&self) -> &'static str {
        self.snapshotter
    }

    /// Starts it again if it has died. Its containers have not: their shims go on, and it finds them.
    pub async fn ensure_running(&self) -> Result<(), ContainerdError> {
        if self.pid().is_none() {
            self.spawn()?;
        }
        let runtime = CriRuntime::new(&self.socket());
        let begin = Instant::now();
        while runtime.version().await.is_err() {
            let died = self.pid().is_none();
            if died || begin.elapsed() > START_TIMEOUT {
                let log = self.log();
                let text = fs::read_to_string(&log).unwrap_or_default();
                let lines: Vec<&str> = text.lines().collect();
                let tail = lines[lines.len().saturating_sub(5)..].join("\n");
                return Err(ContainerdError::NoStart { log, tail });
            }
            sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }

    /// The shims that serve our socket: each names it on its command line.
    fn shims(&self) -> Vec<Pid> {
        let socket = self.socket().to_string_lossy().into_owned();
        let ours = |line: &[u8]| {
            let words: Vec<&[u8]> = line.split(|byte| *byte == 0).collect();
            let shim = words
                .first()
                .is_some_and(|program| program.ends_with(b"containerd-shim-runc-v2"));
            shim && words
                .windows(2)
                .any(|pair| pair[0] == b"-address" && pair[1] == socket.as_bytes())
        };
        fs::read_dir("/proc")
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
            .filter(|pid: &i32| {
                fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| ours(&line))
            })
            .map(Pid::from_raw)
            .collect()
    }

    fn log(&self) -> PathBuf {
        self.dir.join("containerd.log")
    }

    fn pid_file(&self) -> PathBuf {
        self.dir.join("containerd.pid")
    }

    /// The pid of our containerd, if it lives. The pid file names its start time too, for pids are used again.
    fn pid(&self) -> Option<Pid> {
        let text = fs::read_to_string(self.pid_file()).ok()?;
        let (pid, started) = text.trim().split_once(' ')?;
        let pid: i32 = pid.parse().ok()?;
        (start_time(pid)? == started).then(|| Pid::from_raw(pid))
    }

    fn spawn(&self) -> Result<(), ContainerdError> {
        let path = self.log();
        let io = |error| ContainerdError::Io {
            path: path.clone(),
            error,
        };
        if fs::metadata(&path).is_ok_and(|log| log.len() > MAX_LOG_BYTES) {
            fs::rename(&path, path.with_extension("log.old")).map_err(io)?;
        }
        let log = fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(&path)
            .map_err(io)?;
        let output = log.try_clone().map_err(io)?;
        // The agent runs without transparent huge pages. containerd and every container would inherit that.
        let huge_pages_off = prctl::get_thp_disable().unwrap_or(false);
        let _ = prctl::set_thp_disable(false);
        // setsid: neither a Ctrl-C at the agent's terminal nor the agent's end may reach it.
        let spawned = std::process::Command::new("setsid")
            .arg(&self.installed.containerd)
            .arg("--config")
            .arg(self.dir.join("config.toml"))
            .stdin(Stdio::null())
            .stdout(output)
            .stderr(log)
            .current_dir("/")
            .spawn();
        let _ = prctl::set_thp_disable(huge_pages_off);
        let mut child = spawned.map_err(io)?;
        let pid = child.id() as i32;
        let started = start_time(pid).unwrap_or_default();
        // Its end is to be noticed, not to leave a zombie that looks alive.
        std::thread::spawn(move || child.wait());
        fs::write(self.pid_file(), format!("{pid} {started}\n")).map_err(io)
    }

    async fn stop_daemon(&self) {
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

    /// Ends it and its shims, and unmounts what they left. All sandboxes must be gone, else their processes stay without a shim.
    pub async fn stop(&self) -> Result<(), ContainerdError> {
        // containerd tells a shim to end after it has answered that its sandbox is gone: one that is stopped in between leaves it.
        let begin = Instant::now();
        while !self.shims().is_empty() && begin.elapsed() < SHIM_TIMEOUT {
            sleep(Duration::from_millis(50)).await;
        }
        self.stop_daemon().await;
        for shim in self.shims() {
            tracing::info!(%shim, "killing a containerd shim that did not exit");
            let _ = kill(shim, Signal::SIGKILL);
        }
        if let Err(error) = volumes::unmount_below(&self.dir) {
            tracing::warn!(%error, "failed to remove containerd's mounts");
        }
        if self.run_dir != self.dir {
            let _ = fs::remove_dir_all(&self.run_dir);
        }
        Ok(())
    }
}

/// The directory of registry hosts, as an absolute path: `configured`, which must exist, or else `registries` in the data directory.
pub fn registries_dir(
    configured: Option<&Path>,
    data_dir: &Path,
) -> Result<PathBuf, ContainerdError> {
    let Some(configured) = configured else {
        return Ok(data_dir.join("registries"));
    };
    let dir = fs::read_dir(configured).and_then(|_| std::path::absolute(configured));
    let dir = dir.map_err(|error| ContainerdError::Io {
        path: configured.to_owned(),
        error,
    })?;
    // containerd reads the path as a list.
    if dir.to_string_lossy().contains(':') {
        return Err(ContainerdError::RegistriesPath(dir));
    }
    Ok(dir)
}

/// Lowers this process' OOM score. That needs CAP_SYS_RESOURCE, which root lacks inside many containers.
fn protect_from_oom_killer() -> bool {
    let written = fs::write("/proc/self/oom_score_adj", OOM_SCORE_ADJ.to_string());
    if let Err(error) = &written {
        tracing::info!(%error, "failed to lower the OOM score; the agent, containerd and Guaranteed pods are not protected from the OOM killer");
    }
    written.is_ok()
}

/// Clock ticks from boot to the process' start: with its pid, what it is. `None` too for a zombie.
fn start_time(pid: i32) -> Option<String> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name in parentheses may hold spaces.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    if matches!(fields.first(), Some(&("Z" | "X"))) {
        return None;
    }
    fields.get(19).map(|field| (*field).to_owned())
}

/// Whether overlayfs can be mounted on this file system: inside many containers it can't.
fn overlay_works(dir: &Path) -> bool {
    let probe = dir.join("overlay-probe");
    let part = |name: &str| probe.join(name);
    let made = ["lower", "upper", "work", "merged"]
        .iter()
        .all(|name| fs::create_dir_all(part(name)).is_ok());
    let options = format!(
        "lowerdir={},upperdir={},workdir={}",
        part("lower").display(),
        part("upper").display(),
        part("work").display()
    );
    let mounted = made
        && nix::mount::mount(
            Some("overlay"),
            &part("merged"),
            Some("overlay"),
            nix::mount::MsFlags::empty(),
            Some(options.as_str()),
        )
        .is_ok();
    if mounted {
        let _ = nix::mount::umount2(&part("merged"), nix::mount::MntFlags::MNT_DETACH);
    }
    let _ = fs::remove_dir_all(&probe);
    mounted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configured_registries_directory_must_be_usable() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("a:b")).unwrap();
        let error = |name: &str| {
            registries_dir(Some(&dir.path().join(name)), dir.path())
                .unwrap_err()
                .to_string()
        };
        assert!(error("typo").contains("typo: No such file or directory"));
        assert!(error("a:b").ends_with("must not contain a colon"));
        assert_eq!(
            registries_dir(None, Path::new("/d")).unwrap(),
            Path::new("/d/registries")
        );
    }

    #[test]
    fn a_process_is_known_by_its_start() {
        let own = start_time(std::process::id() as i32).unwrap();
        assert!(own.parse::<u64>().is_ok(), "{own}");
        assert_eq!(start_time(i32::MAX), None);
    }
}
