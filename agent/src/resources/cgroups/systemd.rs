//! The systemd cgroup driver: each cgroup is a transient slice, whose limits systemd knows and so keeps across a reload.

use zbus::Variant;

use super::hierarchy::{CPU_PERIOD_US, Limits};
use crate::dbus::{Bus, SYSTEMD};

/// systemd stores a quota in whole percent of a CPU.
const QUOTA_STEP_US: u64 = 10_000;

type Properties = Vec<(&'static str, Variant<'static>)>;

#[derive(Debug, Clone, Default)]
pub(super) struct Systemd {
    pub bus: Bus,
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
        let (unit, mut initial) = (unit(cgroup), properties(limits, v2));
        // As the kubelet's slices. It can be set only at the start.
        initial.push(("DefaultDependencies", false.into()));
        let auxiliary_units: Vec<(&str, Properties)> = Vec::new();
        let start = (unit, "replace", initial, auxiliary_units);
        let Err(not_started) = self
            .bus
            .call_blocking(SYSTEMD, "StartTransientUnit", &start)
        else {
            return Ok(());
        };
        let update = (unit, true, properties(limits, v2));
        self.bus
            .call_blocking(SYSTEMD, "SetUnitProperties", &update)
            .map(drop)
            .map_err(|error| format!("failed to start or update {unit}: {not_started}; {error}"))
    }

    /// Also ends the processes in it.
    pub fn stop(&self, cgroup: &str) {
        let stop = (unit(cgroup), "replace");
        if let Err(error) = self.bus.call_blocking(SYSTEMD, "StopUnit", &stop) {
            tracing::warn!(cgroup, %error, "failed to stop a slice");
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

fn properties(limits: &Limits, v2: bool) -> Properties {
    let limit = |limit: Option<i64>| limit.map_or(u64::MAX, i64::unsigned_abs);
    let per_second = limits.cpu_quota_us.and_then(|quota| {
        let periods = (1_000_000 / CPU_PERIOD_US).unsigned_abs();
        let per_second = quota.unsigned_abs().checked_mul(periods)?;
        per_second.checked_next_multiple_of(QUOTA_STEP_US)
    });
    let (weight, memory) = if v2 {
        (("CPUWeight", limits.cpu_weight()), "MemoryMax")
    } else {
        (("CPUShares", limits.cpu_shares), "MemoryLimit")
    };
    let numbers = [
        (weight.0, weight.1.unsigned_abs()),
        ("CPUQuotaPerSecUSec", per_second.unwrap_or(u64::MAX)),
        (memory, limit(limits.memory_bytes)),
        ("TasksMax", limit(limits.pids)),
    ];
    let numbers = numbers.map(|(name, value)| (name, value.into()));
    let switches = ["MemoryAccounting", "TasksAccounting"].map(|name| (name, true.into()));
    numbers.into_iter().chain(switches).collect()
}
