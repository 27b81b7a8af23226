//! The containerd shims of this machine. Each is the parent of one pod's containers, and outlives its containerd.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::unistd::Pid;
use procfs::process::Process;

use crate::detached::processes;

/// A shim runs in its bundle, which is `STATE/PLUGIN/NAMESPACE/ID`.
const STATE_FROM_BUNDLE: &str = "../../..";
/// The components of `containerd/state/PLUGIN/NAMESPACE/ID`.
const BUNDLE_DEPTH: usize = 5;

pub struct Shim {
    pub pid: Pid,
    /// The socket of the containerd that started it.
    pub socket: PathBuf,
}

impl Shim {
    pub fn all() -> impl Iterator<Item = Self> {
        processes().filter_map(|process| {
            let words = process.cmdline().ok()?;
            let program = Path::new(words.first()?).file_name()?.to_str()?;
            let [_, socket] = words.array_windows().find(|[flag, _]| flag == "-address")?;

            program.starts_with("containerd-shim").then(|| Self {
                pid: Pid::from_raw(process.pid),
                socket: socket.into(),
            })
        })
    }

    fn bundle(&self) -> PathBuf {
        format!("/proc/{}/cwd", self.pid).into()
    }

    /// Compares the directories and not their paths, because a copy may have taken the original's place.
    pub fn has_state_in(&self, state: &Path) -> bool {
        let identity = |path: &Path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
        identity(state)
            .is_some_and(|own| identity(&self.bundle().join(STATE_FROM_BUNDLE)) == Some(own))
    }

    /// The data directory of the agent that has started it, if that is still in its place.
    pub fn data_dir(&self) -> Option<PathBuf> {
        let bundle = fs::read_link(self.bundle()).ok()?;
        let data_dir = bundle.ancestors().nth(BUNDLE_DEPTH)?;

        let is_in_place = self.has_state_in(&data_dir.join("containerd/state"));
        is_in_place.then(|| data_dir.to_owned())
    }

    /// Whether one of its containers is in a cgroup whose path has `name`.
    pub fn has_child_in_cgroup(&self, name: &str) -> bool {
        let is_child = |it: &Process| it.stat().is_ok_and(|stat| stat.ppid == self.pid.as_raw());
        let mut cgroups = processes()
            .filter(is_child)
            .flat_map(|child| child.cgroups())
            .flatten();

        // systemd's slices have an underscore for each dash.
        cgroups.any(|cgroup| cgroup.pathname.replace('_', "-").contains(name))
    }
}
