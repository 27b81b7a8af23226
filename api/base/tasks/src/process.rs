//! Reads this process' own figures from /proc, for the `process_` metrics.

use procfs::WithCurrentSystemInfo;
use procfs::process::LimitValue;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Process {
    pub cpu_ns: u64,
    pub resident_bytes: u64,
    pub virtual_bytes: u64,
    pub open_files: u64,
    pub max_files: u64,
}

impl Process {
    /// The name, help and value of each.
    pub fn gauges(&self) -> [(&'static str, &'static str, u64); 4] {
        [
            (
                "process_resident_memory_bytes",
                "Resident memory.",
                self.resident_bytes,
            ),
            (
                "process_virtual_memory_bytes",
                "Virtual memory.",
                self.virtual_bytes,
            ),
            ("process_open_fds", "Open files.", self.open_files),
            ("process_max_fds", "Limit of open files.", self.max_files),
        ]
    }

    pub fn read() -> Option<Self> {
        let own = procfs::process::Process::myself().ok()?;
        let stat = own.stat().ok()?;
        Some(Process {
            cpu_ns: ticks_to_ns(stat.utime + stat.stime),
            resident_bytes: stat.rss_bytes().get(),
            virtual_bytes: stat.vsize,
            open_files: own.fd_count().ok()? as u64,
            max_files: match own.limits().map(|all| all.max_open_files.soft_limit) {
                Ok(LimitValue::Value(limit)) => limit,
                Ok(LimitValue::Unlimited) | Err(_) => 0,
            },
        })
    }
}

/// /proc and cgroup v1 count CPU time in clock ticks.
pub fn ticks_to_ns(ticks: u64) -> u64 {
    ticks.saturating_mul(1_000_000_000 / procfs::ticks_per_second())
}

/// In Unix seconds.
pub fn start_time_s() -> Option<u64> {
    let stat = procfs::process::Process::myself().ok()?.stat().ok()?;
    Some(procfs::boot_time_secs().ok()? + stat.starttime / procfs::ticks_per_second())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_process_is_read_from_proc() {
        let resident = std::hint::black_box(vec![1_u8; 64 << 20]);
        let own = Process::read().unwrap();
        let plausible = resident.len() as u64 / 2..own.virtual_bytes;
        assert!(plausible.contains(&own.resident_bytes), "{own:?}");
        assert!((3..own.max_files).contains(&own.open_files), "{own:?}");
        assert_eq!(ticks_to_ns(150), 1_500_000_000);
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
        assert!(now.abs_diff(start_time_s().unwrap()) < 600);
    }
}
