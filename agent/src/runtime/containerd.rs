//! Runs a private containerd from the installed binary, with its root, state, socket and CNI configuration in the agent's directory.
//!
//! It runs in its own session and outlives the agent; the next agent adopts it by its pid file. It is restarted when its configuration
//! or its program changes, which pods survive, and stopped only by `stop`.

mod config;
mod daemon;
mod drop_ins;
mod installed;
mod shims;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use thiserror::Error;
use tokio::time::{Instant, sleep};

use crate::detached::stamp;
use crate::runtime::features;
use crate::storage::volumes;
pub use installed::{Installed, find_installed};
pub(crate) use shims::Shim;

/// A unix socket's path has at most this many bytes (sun_path, less the NUL); containerd makes one more with `.ttrpc` appended.
const LONGEST_SOCKET: usize = 107 - 6;
/// How long shims whose sandboxes are gone may take to end by themselves.
const SHIM_TIMEOUT: Duration = Duration::from_secs(3);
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
    #[error("containerd has exited; {0}")]
    NoStart(String),
    #[error("containerd did not answer for {0} s, and is being restarted; {1}")]
    Silent(u64, String),
    #[error("invalid configuration for containerd in {path}: {why}")]
    DropIn { path: PathBuf, why: String },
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
    pub drop_ins: &'a Path,
    pub handlers: &'a [super::options::HandlerConfig],
}

pub struct Containerd {
    installed: Installed,
    dir: PathBuf,
    run_dir: PathBuf,
    snapshotter: String,
    /// The configuration without the drop-ins, and their directory.
    generated: String,
    drop_ins: PathBuf,
    /// How often it was killed since its last answer.
    kills: AtomicU32,
    /// What `inputs` gave before the configuration was read, so that a change during the start is noticed.
    pub inputs_at_start: Vec<String>,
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
            drop_ins,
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
        let generated = config::render(&config::Settings {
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
        let mut containerd = Containerd {
            installed,
            dir,
            run_dir,
            snapshotter: String::new(),
            generated,
            drop_ins: drop_ins.to_owned(),
            kills: AtomicU32::new(0),
            inputs_at_start: Vec::new(),
        };
        containerd.inputs_at_start = containerd.inputs();
        let (file, config) = (containerd.config_file(), containerd.checked_config()?);
        containerd.snapshotter = drop_ins::snapshotter(&config)
            .unwrap_or(snapshotter)
            .to_owned();
        let text = format!(
            "# Generated for {}. Put changes into {drop_ins:?}.\n{config}",
            stamp(&containerd.installed.containerd)
        );
        containerd.forget_foreign_pid(&file);
        // Stopped before the file is written: a crash in between must not leave a daemon whose configuration only looks current.
        if fs::read_to_string(&file).ok().as_ref() != Some(&text) {
            if containerd.pid().is_some() {
                tracing::info!(
                    "restarting containerd because its program or configuration changed; pods keep running"
                );
            }
            containerd.stop_daemon().await;
            atomic_file::write(&file, text.as_bytes(), 0o600).map_err(io(&file))?;
        }
        containerd.clear_stale_state(&state).map_err(io(&state))?;
        // Root of a user namespace must reach its root file system. containerd keeps each bundle private.
        if containerd.installed.major >= 2 {
            let traversable = std::os::unix::fs::PermissionsExt::from_mode(0o711);
            fs::set_permissions(&state, traversable).map_err(io(&state))?;
        }
        match containerd.ensure_running().await {
            Err(ContainerdError::Silent(..)) => containerd.ensure_running().await?,
            outcome => outcome?,
        }
        Ok(containerd)
    }

    fn config_file(&self) -> PathBuf {
        self.dir.join("config.toml")
    }

    /// Differs after a change of containerd's program or of a drop-in.
    pub fn inputs(&self) -> Vec<String> {
        let files = drop_ins::files(&self.drop_ins);
        files
            .iter()
            .chain([&self.installed.containerd])
            .map(|path| stamp(path))
            .collect()
    }

    /// The configuration with the drop-ins as they are now, if containerd can load it.
    pub fn checked_config(&self) -> Result<toml::Table, ContainerdError> {
        let config = drop_ins::apply(&self.generated, &self.drop_ins)?;
        if drop_ins::files(&self.drop_ins).is_empty() {
            return Ok(config);
        }
        let trial = self.dir.join("config.trial.toml");
        let dumped =
            atomic_file::write(&trial, config.to_string().as_bytes(), 0o600).and_then(|()| {
                std::process::Command::new(&self.installed.containerd)
                    .arg("--config")
                    .arg(&trial)
                    .args(["config", "dump"])
                    .output()
            });
        let _ = fs::remove_file(&trial);
        let why = match dumped {
            Ok(output) if output.status.success() => return Ok(config),
            Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
            Err(error) => error.to_string(),
        };
        Err(ContainerdError::DropIn {
            path: self.drop_ins.clone(),
            why,
        })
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

    pub fn snapshotter(&self) -> &str {
        &self.snapshotter
    }

    /// The shims that serve our socket.
    fn shims(&self) -> Vec<Pid> {
        let socket = self.socket();
        let ours = Shim::all().filter(|shim| shim.socket == socket);
        ours.map(|shim| shim.pid).collect()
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
        let own = daemon::start_time(std::process::id() as i32).unwrap();
        assert!(own.parse::<u64>().is_ok(), "{own}");
        assert_eq!(daemon::start_time(i32::MAX), None);
    }
}
