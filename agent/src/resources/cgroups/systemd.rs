//! The systemd cgroup driver: each cgroup is a transient slice, whose limits systemd knows and so keeps across a reload.
//!
//! It calls systemd's D-Bus interface through `busctl`, which comes with systemd.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use super::hierarchy::{CPU_PERIOD_US, Limits};

const MANAGER: [&str; 3] = [
    "org.freedesktop.systemd1",
    "/org/freedesktop/systemd1",
    "org.freedesktop.systemd1.Manager",
];
const CALL_TIMEOUT: &str = "--timeout=30";
/// systemd stores a quota in whole percent of a CPU.
const QUOTA_STEP_US: u64 = 10_000;

#[derive(Debug, Clone)]
pub(super) struct Systemd {
    pub busctl: PathBuf,
}

/// `["a", "b-c"]` is `/a.slice/a-b_c.slice`, because a dash in a slice's name separates its ancestors.
pub(super) fn path(segments: &[&str]) -> String {
    let escaped = Vec::from_iter(segments.iter().map(|one| one.replace('-', "_")));
    let slices = (1..=escaped.len()).map(|depth| format!("/{}.slice", escaped[..depth].join("-")));
    slices.collect()
}

/// The last segment of a slice's name, with its dashes restored.
pub(super) fn last_segment(slice: &str) -> Option<String> {
    let segment = slice.strip_suffix(".slice")?.rsplit('-').next()?;
    Some(segment.replace('_', "-"))
}

impl Systemd {
    /// Starts the slice, or updates it if it exists.
    pub fn apply(&self, cgroup: &str, limits: &Limits, v2: bool) -> Result<(), String> {
        let (unit, properties) = (unit(cgroup), properties(limits, v2));
        let properties = Vec::from_iter(properties.iter().map(String::as_str));
        let start = ["StartTransientUnit", "ssa(sv)a(sa(sv))", unit, "replace"];
        // As the kubelet's slices. It can be set only at the start.
        let (more, count) = (
            ["DefaultDependencies", "b", "false"],
            (properties.len() / 3 + 1).to_string(),
        );
        let Err(not_started) =
            self.call(&[&start[..], &[&count], &properties[1..], &more, &["0"]].concat())
        else {
            return Ok(());
        };
        let update = ["SetUnitProperties", "sba(sv)", unit, "true"];
        self.call(&[&update[..], &properties[..]].concat())
            .map_err(|error| format!("failed to start or update {unit}: {not_started}; {error}"))
    }

    /// Also ends the processes in it.
    pub fn stop(&self, cgroup: &str) {
        if let Err(error) = self.call(&["StopUnit", "ss", unit(cgroup), "replace"]) {
            tracing::warn!(cgroup, error, "failed to stop a slice");
        }
    }

    fn call(&self, arguments: &[&str]) -> Result<(), String> {
        let output = Command::new(&self.busctl)
            .args([CALL_TIMEOUT, "call"])
            .args(MANAGER)
            .args(arguments)
            .stdin(Stdio::null())
            .output()
            .map_err(|error| format!("{}: {error}", self.busctl.display()))?;
        match output.status.success() {
            true => Ok(()),
            false => Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
        }
    }
}

/// The limits as systemd applies them.
pub(super) fn rounded(limits: &Limits) -> Limits {
    let step = QUOTA_STEP_US as i64 * CPU_PERIOD_US / 1_000_000;
    Limits {
        cpu_quota_us: limits
            .cpu_quota_us
            .map(|quota| quota.saturating_add(step - 1) / step * step),
        ..limits.clone()
    }
}

fn unit(cgroup: &str) -> &str {
    cgroup.rsplit('/').next().unwrap_or(cgroup)
}

/// An `a(sv)` as busctl takes it: the count, then each name, type and value.
fn properties(limits: &Limits, v2: bool) -> Vec<String> {
    let limit = |limit: Option<i64>| limit.map_or(u64::MAX, i64::unsigned_abs);
    let per_second = limits.cpu_quota_us.and_then(|quota| {
        let periods = (1_000_000 / CPU_PERIOD_US).unsigned_abs();
        let per_second = quota.unsigned_abs().checked_mul(periods)?;
        per_second.checked_next_multiple_of(QUOTA_STEP_US)
    });
    let (weight, memory) = match v2 {
        true => (("CPUWeight", limits.cpu_weight()), "MemoryMax"),
        false => (("CPUShares", limits.cpu_shares), "MemoryLimit"),
    };
    let numbers = [
        (weight.0, weight.1.unsigned_abs()),
        ("CPUQuotaPerSecUSec", per_second.unwrap_or(u64::MAX)),
        (memory, limit(limits.memory_bytes)),
        ("TasksMax", limit(limits.pids)),
    ];
    let switches = ["MemoryAccounting", "TasksAccounting"];
    let mut words = vec![(numbers.len() + switches.len()).to_string()];
    for (name, value) in numbers {
        words.extend([name.to_owned(), "t".to_owned(), value.to_string()]);
    }
    for name in switches {
        words.extend([name, "b", "true"].map(str::to_owned));
    }
    words
}
