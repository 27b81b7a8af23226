//! The node's cgroups, which CRI leaves to its caller: one for all pods, one for each lower QoS class, and one for each pod.
//!
//! A Guaranteed pod is `ROOT/podUID`, and others are `ROOT/burstable/podUID` or `ROOT/besteffort/podUID`. Every method may block.

mod counters;
mod hierarchy;
mod systemd;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use types::pod::{Pod, QosClass};

use super::config::CgroupDriver;
pub use counters::{Counters, DiskIo};
pub use hierarchy::{
    CPU_PERIOD_US, CgroupUsage, Hierarchy, Limits, MAX_SHARES, MIN_SHARES, page_size_name,
};
use systemd::Systemd;

const BURSTABLE: &str = "burstable";
const BEST_EFFORT: &str = "besteffort";
/// The parents of pods' cgroups, below the root.
const CLASSES: [&[&str]; 3] = [&[], &[BURSTABLE], &[BEST_EFFORT]];
const REMOVE_TRIES: u32 = 20;
const REMOVE_WAIT: Duration = Duration::from_millis(50);

/// The order of an in-place resize: the pod's limits rise before those of its containers, and fall after them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResizeStep {
    BeforeContainers,
    AfterContainers,
}

/// The default manages nothing, for tests without a kernel.
#[derive(Debug, Clone, Default)]
pub struct Cgroups {
    pub hierarchy: Hierarchy,
    /// `reckon-1a2b3c4d`.
    root: String,
    systemd: Option<Systemd>,
    /// The pods that were directly below the root at the start. The first release put pods of every class there, and a cgroup cannot move.
    below_root: BTreeSet<String>,
}

impl Cgroups {
    /// Changes nothing.
    pub fn open(hierarchy: Hierarchy, root: &str, driver: CgroupDriver) -> Self {
        let mut cgroups = Cgroups {
            hierarchy,
            root: root.trim_start_matches('/').to_owned(),
            systemd: (driver == CgroupDriver::Systemd).then(Systemd::default),
            below_root: BTreeSet::new(),
        };
        cgroups.below_root = cgroups.pods_in(&[]).collect();
        cgroups
    }

    fn is_managed(&self) -> bool {
        !self.root.is_empty()
    }

    fn path(&self, below_root: &[&str]) -> String {
        let segments = [&[self.root.as_str()], below_root].concat();
        match self.systemd {
            Some(_) => systemd::path(&segments),
            None => format!("/{}", segments.join("/")),
        }
    }

    fn pod_path_in(&self, class: &[&str], uid: &str) -> String {
        self.path(&[class, &[format!("pod{uid}").as_str()]].concat())
    }

    /// The parent of the cgroups of the pod's sandbox and containers.
    pub fn pod_path(&self, pod: &Pod) -> String {
        let uid = &pod.metadata.uid;
        let class: &[&str] = match pod.spec.qos_class() {
            _ if self.below_root.contains(uid) => &[],
            QosClass::Guaranteed => &[],
            QosClass::Burstable => &[BURSTABLE],
            QosClass::BestEffort => &[BEST_EFFORT],
        };
        self.pod_path_in(class, uid)
    }

    /// Creates the cgroup if it is missing.
    fn apply(&self, cgroup: &str, limits: &Limits) -> Result<(), String> {
        if !self.is_managed() {
            return Ok(());
        }
        let mut limits = limits.clone();
        if let Some(systemd) = &self.systemd {
            limits = systemd::rounded(&limits);
            systemd.apply(cgroup, &limits, self.hierarchy.v2)?;
        }
        // Also with systemd, which applies the limits a moment later and knows no huge pages.
        self.hierarchy.create(cgroup)?;
        self.hierarchy.set(cgroup, &limits)
    }

    /// Limits all pods together, and gives BestEffort pods only the CPU time that nobody else wants.
    pub fn apply_to_node(&self, limits: &Limits) -> Result<(), String> {
        let all = self.apply(&self.path(&[]), limits);
        all.and(self.set_shares(BEST_EFFORT, MIN_SHARES))
    }

    /// Burstable pods together weigh as much as their CPU requests.
    pub fn set_burstable_shares(&self, cpu_shares: i64) -> Result<(), String> {
        self.set_shares(BURSTABLE, cpu_shares)
    }

    fn set_shares(&self, class: &str, cpu_shares: i64) -> Result<(), String> {
        let limits = Limits {
            cpu_shares,
            ..Limits::default()
        };
        self.apply(&self.path(&[class]), &limits)
    }

    pub fn create_pod(&self, pod: &Pod, limits: &Limits) -> Result<(), String> {
        self.apply(&self.pod_path(pod), limits)
    }

    /// Refuses to lower the memory limit below what the pod uses, which would have the kernel kill it.
    pub fn resize_pod(
        &self,
        pod: &Pod,
        mut limits: Limits,
        step: ResizeStep,
    ) -> Result<(), String> {
        if !self.is_managed() {
            return Ok(());
        }
        let cgroup = self.pod_path(pod);
        let (quota, memory) = self.hierarchy.quota_and_memory(&cgroup);
        let used = self
            .pod_usage(pod)
            .unwrap_or_default()
            .memory_working_set_bytes;
        let lowered = limits
            .memory_bytes
            .filter(|new| memory.is_none_or(|old| *new < old));
        if let Some(limit) = lowered.filter(|limit| limit.unsigned_abs() <= used) {
            return Err(format!(
                "attempting to set pod memory limit ({limit}) below current usage ({used})"
            ));
        }
        if step == ResizeStep::BeforeContainers {
            let higher = |new: Option<i64>, old: Option<i64>| Some(new?.max(old?));
            limits.cpu_quota_us = higher(limits.cpu_quota_us, quota);
            limits.memory_bytes = higher(limits.memory_bytes, memory);
        }
        self.apply(&cgroup, &limits)
    }

    /// `None` if the pod has no cgroup.
    pub fn pod_usage(&self, pod: &Pod) -> Option<CgroupUsage> {
        self.hierarchy.usage(&self.pod_path(pod))
    }

    /// Of all pods together.
    pub fn root_usage(&self) -> Option<CgroupUsage> {
        self.hierarchy.usage(&self.path(&[]))
    }

    /// The uids of the pods that have a cgroup.
    pub fn pods(&self) -> BTreeSet<String> {
        CLASSES
            .iter()
            .flat_map(|class| self.pods_in(class))
            .collect()
    }

    fn pods_in(&self, class: &[&str]) -> impl Iterator<Item = String> + use<> {
        let is_slice = self.systemd.is_some();
        let names = self.hierarchy.children(&self.path(class)).into_iter();
        names.filter_map(move |name| {
            let name = if is_slice {
                systemd::last_segment(&name)?
            } else {
                name
            };
            Some(name.strip_prefix("pod")?.to_owned())
        })
    }

    /// Removes the pod's cgroup, and kills any process that the runtime has left in it.
    pub fn remove_pod(&self, uid: &str) {
        for class in CLASSES {
            self.remove(&self.pod_path_in(class, uid));
        }
    }

    /// Leaves a cgroup that still has a sandbox or container.
    pub fn remove_pod_if_empty(&self, uid: &str) {
        for class in CLASSES {
            let cgroup = self.pod_path_in(class, uid);
            if self.hierarchy.children(&cgroup).is_empty() {
                self.remove(&cgroup);
            }
        }
    }

    /// Also what an earlier run left under the other driver.
    pub fn remove_all(&self) {
        for driver in [CgroupDriver::Cgroupfs, CgroupDriver::Systemd] {
            let cgroups = Cgroups::open(self.hierarchy.clone(), &self.root, driver);
            cgroups.remove(&cgroups.path(&[]));
        }
    }

    fn remove(&self, cgroup: &str) {
        let dirs = self.hierarchy.existing_dirs(cgroup);
        if !self.is_managed() || dirs.is_empty() {
            return;
        }
        if let Some(systemd) = &self.systemd {
            systemd.stop(cgroup);
        }
        dirs.iter().for_each(|dir| remove_tree(dir));
    }
}

/// A cgroup's files cannot be removed, but its directories can, the inner ones first.
fn remove_tree(dir: &Path) {
    let processes = fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default();
    // A process of another PID namespace is listed as 0, which would signal our own process group.
    let pids = processes.lines().filter_map(|pid| pid.parse::<i32>().ok());
    for pid in pids.filter(|pid| *pid > 0) {
        let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
    }
    for inner in hierarchy::subdirectories(dir) {
        remove_tree(&inner);
    }
    // A process that was killed leaves its cgroup a moment later.
    for _ in 0..REMOVE_TRIES {
        match fs::remove_dir(dir) {
            Err(error) if error.raw_os_error() == Some(nix::libc::EBUSY) => {
                std::thread::sleep(REMOVE_WAIT)
            }
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                tracing::warn!(cgroup = %dir.display(), %error, "failed to remove a cgroup");
                return;
            }
            _ => return,
        }
    }
    tracing::warn!(cgroup = %dir.display(), "failed to remove a cgroup because it is still in use");
}
