//! The cgroup file system under v1 and v2: which controllers it has, and the files for limits and usage.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use crate::resources::host::number;

pub const CPU_PERIOD_US: i64 = 100_000;
pub const MIN_SHARES: i64 = 2;
pub const MAX_SHARES: i64 = 262_144;
const CONTROLLERS: [&str; 4] = ["cpu", "memory", "pids", "hugetlb"];
/// cgroup v1 shows no memory limit as a number near `i64::MAX`.
const UNLIMITED_FROM: i64 = 1 << 62;

/// `None` is no limit.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Limits {
    pub cpu_shares: i64,
    /// For each `CPU_PERIOD_US`.
    pub cpu_quota_us: Option<i64>,
    pub memory_bytes: Option<i64>,
    pub pids: Option<i64>,
    /// Bytes by page size.
    pub huge_pages: BTreeMap<i64, i64>,
}

impl Limits {
    /// The shares on the scale of cgroup v2, from 1 to 10,000.
    pub(super) fn cpu_weight(&self) -> i64 {
        let shares = self.cpu_shares.clamp(MIN_SHARES, MAX_SHARES);
        1 + (shares - MIN_SHARES) * 9_999 / (MAX_SHARES - MIN_SHARES)
    }
}

/// Of a cgroup with all below it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CgroupUsage {
    /// Memory without the inactive page cache.
    pub memory_working_set_bytes: u64,
    /// Threads count too.
    pub processes: u64,
}

#[derive(Debug, Clone, Default)]
pub struct Hierarchy {
    /// `/sys/fs/cgroup`.
    pub mount: PathBuf,
    pub v2: bool,
    pub controllers: BTreeSet<&'static str>,
    pub limits_swap: bool,
    /// Empty without the hugetlb controller.
    pub huge_page_sizes: Vec<i64>,
}

/// One value for one file.
struct Setting {
    controller: &'static str,
    file: String,
    value: String,
    /// It restricts the pod, so a kernel without the file is an error.
    required: bool,
}

impl Hierarchy {
    pub fn detect(mount: &Path, huge_page_sizes: Vec<i64>) -> Self {
        let listed = fs::read_to_string(mount.join("cgroup.controllers")).ok();
        let present = |name: &&str| match &listed {
            Some(listed) => listed.split_whitespace().any(|one| one == *name),
            None => mount.join(name).join("cgroup.procs").exists(),
        };
        let controllers: BTreeSet<_> = CONTROLLERS.into_iter().filter(present).collect();
        let swap_file = if listed.is_some() {
            // The root has no such file.
            let own = procfs::process::Process::myself().and_then(|it| it.cgroups());
            let unified = own.into_iter().flatten().find(|it| it.hierarchy == 0);
            let path = unified.map_or_default(|it| it.pathname);
            mount
                .join(path.trim_start_matches('/'))
                .join("memory.swap.max")
        } else {
            mount.join("memory/memory.memsw.limit_in_bytes")
        };
        Hierarchy {
            mount: mount.to_owned(),
            v2: listed.is_some(),
            limits_swap: swap_file.exists(),
            huge_page_sizes: if controllers.contains("hugetlb") {
                huge_page_sizes
            } else {
                Vec::new()
            },
            controllers,
        }
    }

    pub(super) fn dir(&self, controller: &str, cgroup: &str) -> PathBuf {
        let top = self.mount.join(if self.v2 { "" } else { controller });
        top.join(cgroup.trim_start_matches('/'))
    }

    /// The cgroup's directories: one under v2, and under v1 one in each hierarchy, the runtime's included.
    pub(super) fn existing_dirs(&self, cgroup: &str) -> Vec<PathBuf> {
        let cgroup = cgroup.trim_start_matches('/');
        let tops: Vec<PathBuf> = if self.v2 {
            vec![self.mount.clone()]
        } else {
            subdirectories(&self.mount)
        };
        let dirs = tops.into_iter().map(|top| top.join(cgroup));
        dirs.filter(|dir| dir.is_dir()).collect()
    }

    /// The names of the cgroups directly below it.
    pub fn children(&self, cgroup: &str) -> BTreeSet<String> {
        let dirs = self.existing_dirs(cgroup);
        let below = dirs.iter().flat_map(|dir| subdirectories(dir));
        below
            .filter_map(|dir| Some(dir.file_name()?.to_str()?.to_owned()))
            .collect()
    }

    /// Also creates its parents. Idempotent.
    pub(super) fn create(&self, cgroup: &str) -> Result<(), String> {
        for controller in &self.controllers {
            let dir = self.dir(controller, cgroup);
            fs::create_dir_all(&dir)
                .map_err(|error| format!("failed to create {}: {error}", dir.display()))?;
            if !self.v2 {
                continue;
            }
            // A cgroup has a controller's files only if each ancestor passes the controller on. A failure shows as a missing file.
            let ancestors = dir.ancestors().skip(1);
            let inside = Vec::from_iter(ancestors.take_while(|dir| dir.starts_with(&self.mount)));
            for ancestor in inside.into_iter().rev() {
                let _ = write(
                    &ancestor.join("cgroup.subtree_control"),
                    &format!("+{controller}"),
                );
            }
        }
        Ok(())
    }

    /// Writes every limit that it can, and returns the first error.
    pub(super) fn set(&self, cgroup: &str, limits: &Limits) -> Result<(), String> {
        let mut result = Ok(());
        for setting in self.settings(limits) {
            let file = self.dir(setting.controller, cgroup).join(&setting.file);
            let cause = match write(&file, &setting.value) {
                Ok(()) => continue,
                Err(error) if error.kind() != io::ErrorKind::NotFound => error.to_string(),
                Err(_) if !setting.required => continue,
                Err(_) => format!(
                    "the cgroup controller {} is not enabled",
                    setting.controller
                ),
            };
            let (value, file) = (setting.value, file.display());
            result = result.and(Err(format!("failed to write {value} to {file}: {cause}")));
        }
        result
    }

    fn settings(&self, limits: &Limits) -> Vec<Setting> {
        let text =
            |limit: Option<i64>, none: &str| limit.map_or(none.to_owned(), |n| n.to_string());
        let (quota, memory) = (limits.cpu_quota_us, limits.memory_bytes);
        let mut all = Vec::new();
        let mut add = |controller, file: &str, value: String, required| {
            let file = file.to_owned();
            all.push(Setting {
                controller,
                file,
                value,
                required,
            });
        };
        if self.v2 {
            add("cpu", "cpu.weight", limits.cpu_weight().to_string(), false);
            let max = format!("{} {CPU_PERIOD_US}", text(quota, "max"));
            add("cpu", "cpu.max", max, quota.is_some());
            add(
                "memory",
                "memory.max",
                text(memory, "max"),
                memory.is_some(),
            );
        } else {
            add("cpu", "cpu.shares", limits.cpu_shares.to_string(), false);
            add(
                "cpu",
                "cpu.cfs_quota_us",
                text(quota, "-1"),
                quota.is_some(),
            );
            add(
                "memory",
                "memory.limit_in_bytes",
                text(memory, "-1"),
                memory.is_some(),
            );
        }
        add("pids", "pids.max", text(limits.pids, "max"), false);
        let suffix = if self.v2 { "max" } else { "limit_in_bytes" };
        for (page_size, bytes) in &limits.huge_pages {
            let file = format!("hugetlb.{}.{suffix}", page_size_name(*page_size));
            add("hugetlb", &file, bytes.to_string(), true);
        }
        all
    }

    /// The present CPU quota and memory limit.
    pub(super) fn quota_and_memory(&self, cgroup: &str) -> (Option<i64>, Option<i64>) {
        let read = |controller: &str, v1: &str, v2: &str| {
            let file = self
                .dir(controller, cgroup)
                .join(if self.v2 { v2 } else { v1 });
            let text = fs::read_to_string(file).ok()?;
            let limit: i64 = text.split_whitespace().next()?.parse().ok()?;
            (0..UNLIMITED_FROM).contains(&limit).then_some(limit)
        };
        (
            read("cpu", "cpu.cfs_quota_us", "cpu.max"),
            read("memory", "memory.limit_in_bytes", "memory.max"),
        )
    }

    /// `None` if the cgroup does not exist.
    pub(super) fn usage(&self, cgroup: &str) -> Option<CgroupUsage> {
        let (total, inactive) = if self.v2 {
            ("memory.current", "inactive_file ")
        } else {
            ("memory.usage_in_bytes", "total_inactive_file ")
        };
        let dir = self.dir("memory", cgroup);
        let total = number(&dir.join(total))?;
        let stat = fs::read_to_string(dir.join("memory.stat")).ok()?;
        let inactive = stat
            .lines()
            .find_map(|line| line.strip_prefix(inactive)?.parse().ok());
        Some(CgroupUsage {
            memory_working_set_bytes: total.saturating_sub(inactive.unwrap_or(0)),
            processes: number(&self.dir("pids", cgroup).join("pids.current")).unwrap_or(0),
        })
    }
}

/// As the hugetlb controller writes it: `2MB` for 2 MiB.
pub fn page_size_name(bytes: i64) -> String {
    match bytes {
        _ if bytes % (1 << 30) == 0 => format!("{}GB", bytes >> 30),
        _ if bytes % (1 << 20) == 0 => format!("{}MB", bytes >> 20),
        _ => format!("{}KB", bytes >> 10),
    }
}

/// Links, such as `cpu` to `cpu,cpuacct`, are left out.
pub(super) fn subdirectories(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let dirs = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    dirs.map(|entry| entry.path()).collect()
}

/// Never creates the file, so that a missing one is `NotFound`.
fn write(file: &Path, value: &str) -> io::Result<()> {
    let mut file = fs::OpenOptions::new()
        .write(true)
        .truncate(true)
        .open(file)?;
    file.write_all(value.as_bytes())
}
