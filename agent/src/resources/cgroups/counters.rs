//! Reads a cgroup's statistics under v1 and v2. What the kernel does not count is `None`.

use std::collections::BTreeMap;
use std::fs;

use tasks::process::ticks_to_ns;

use super::Hierarchy;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Counters {
    pub cpu_ns: Option<u64>,
    pub user_ns: Option<u64>,
    pub system_ns: Option<u64>,
    pub cpu_quota_us: Option<u64>,
    /// These three only with a quota.
    pub periods: Option<u64>,
    pub throttled_periods: Option<u64>,
    pub throttled_ns: Option<u64>,
    pub memory_limit_bytes: Option<u64>,
    pub memory_bytes: Option<u64>,
    pub working_set_bytes: Option<u64>,
    pub rss_bytes: Option<u64>,
    pub cache_bytes: Option<u64>,
    pub swap_bytes: Option<u64>,
    pub oom_kills: Option<u64>,
    pub threads: Option<u64>,
    /// By `MAJOR:MINOR`.
    pub disks: BTreeMap<String, DiskIo>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct DiskIo {
    pub reads: u64,
    pub writes: u64,
    pub read_bytes: u64,
    pub written_bytes: u64,
}

impl Hierarchy {
    fn read(&self, controller: &str, cgroup: &str, file: &str) -> String {
        fs::read_to_string(self.dir(controller, cgroup).join(file)).unwrap_or_default()
    }

    pub fn first_process(&self, cgroup: &str) -> Option<u32> {
        self.read("memory", cgroup, "cgroup.procs")
            .lines()
            .next()?
            .parse()
            .ok()
    }

    pub fn counters(&self, cgroup: &str) -> Counters {
        let (quota, limit) = self.quota_and_memory(cgroup);
        let file = |name: &str| self.read(name.split('.').next().unwrap_or_default(), cgroup, name);
        let mut counters = if self.v2 { of_v2(&file) } else { of_v1(&file) };
        if quota.is_none() {
            (
                counters.periods,
                counters.throttled_periods,
                counters.throttled_ns,
            ) = (None, None, None);
        }
        Counters {
            cpu_quota_us: quota.map(i64::unsigned_abs),
            memory_limit_bytes: limit.map(i64::unsigned_abs),
            threads: number(&file("pids.current")),
            ..counters
        }
    }
}

fn of_v2(file: &dyn Fn(&str) -> String) -> Counters {
    let (cpu, memory, used) = (
        file("cpu.stat"),
        file("memory.stat"),
        number(&file("memory.current")),
    );
    let nanoseconds = |name| Some(field(&cpu, name)? * 1_000);
    let disk = |line: &str| {
        let value = |name: &str| {
            line.split(' ')
                .find_map(|word| number(word.strip_prefix(name)?))
        };
        let io = DiskIo {
            reads: value("rios=")?,
            writes: value("wios=")?,
            read_bytes: value("rbytes=")?,
            written_bytes: value("wbytes=")?,
        };
        Some((line.split(' ').next()?.to_owned(), io))
    };
    Counters {
        cpu_ns: nanoseconds("usage_usec"),
        user_ns: nanoseconds("user_usec"),
        system_ns: nanoseconds("system_usec"),
        periods: field(&cpu, "nr_periods"),
        throttled_periods: field(&cpu, "nr_throttled"),
        throttled_ns: nanoseconds("throttled_usec"),
        memory_bytes: used,
        working_set_bytes: used
            .map(|used| used.saturating_sub(field(&memory, "inactive_file").unwrap_or(0))),
        rss_bytes: field(&memory, "anon"),
        cache_bytes: field(&memory, "file"),
        swap_bytes: number(&file("memory.swap.current")),
        oom_kills: field(&file("memory.events"), "oom_kill"),
        disks: file("io.stat").lines().filter_map(disk).collect(),
        ..Counters::default()
    }
}

fn of_v1(file: &dyn Fn(&str) -> String) -> Counters {
    let (cpu, ticks, memory) = (file("cpu.stat"), file("cpuacct.stat"), file("memory.stat"));
    let used = number(&file("memory.usage_in_bytes"));
    let (calls, bytes) = (
        file("blkio.throttle.io_serviced_recursive"),
        file("blkio.throttle.io_service_bytes_recursive"),
    );
    let disk = |line: &str| {
        let (device, _) = line.split_once(" Read ")?;
        let value = |text: &str, direction: &str| field(text, &format!("{device} {direction}"));
        let io = DiskIo {
            reads: value(&calls, "Read")?,
            writes: value(&calls, "Write")?,
            read_bytes: value(&bytes, "Read")?,
            written_bytes: value(&bytes, "Write")?,
        };
        Some((device.to_owned(), io))
    };
    Counters {
        cpu_ns: number(&file("cpuacct.usage")),
        user_ns: field(&ticks, "user").map(ticks_to_ns),
        system_ns: field(&ticks, "system").map(ticks_to_ns),
        periods: field(&cpu, "nr_periods"),
        throttled_periods: field(&cpu, "nr_throttled"),
        throttled_ns: field(&cpu, "throttled_time"),
        memory_bytes: used,
        working_set_bytes: used
            .map(|used| used.saturating_sub(field(&memory, "total_inactive_file").unwrap_or(0))),
        rss_bytes: field(&memory, "total_rss"),
        cache_bytes: field(&memory, "total_cache"),
        swap_bytes: field(&memory, "total_swap"),
        oom_kills: field(&file("memory.oom_control"), "oom_kill"),
        disks: calls.lines().filter_map(disk).collect(),
        ..Counters::default()
    }
}

fn number(text: &str) -> Option<u64> {
    text.trim().parse().ok()
}

/// The number that follows `name` at the start of a line.
fn field(text: &str, name: &str) -> Option<u64> {
    let mut rests = text.lines().filter_map(|line| line.strip_prefix(name));
    let rest = rests.find(|rest| rest.starts_with(char::is_whitespace))?;
    rest.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_give_the_same_units() {
        let files = BTreeMap::from([
            (
                "cpu.stat",
                "usage_usec 30000\nuser_usec 20000\nnr_throttled 4\nthrottled_usec 5\nthrottled_time 5000",
            ),
            ("cpuacct.usage", "30000000"),
            ("cpuacct.stat", "user 2"),
            ("memory.current", "100"),
            ("memory.usage_in_bytes", "100"),
            (
                "memory.stat",
                "file_mapped 1\nfile 40\ninactive_file 30\ntotal_cache 40\ntotal_inactive_file 30",
            ),
            ("io.stat", "8:0 rbytes=3 wbytes=4 rios=1 wios=2 dbytes=0"),
            (
                "blkio.throttle.io_serviced_recursive",
                "8:0 Read 1\n8:0 Write 2\nTotal 3",
            ),
            (
                "blkio.throttle.io_service_bytes_recursive",
                "8:0 Read 3\n8:0 Write 4",
            ),
        ]);
        let file = |name: &str| files.get(name).copied().unwrap_or_default().to_owned();
        let expected = Counters {
            cpu_ns: Some(30_000_000),
            user_ns: Some(20_000_000),
            throttled_periods: Some(4),
            throttled_ns: Some(5_000),
            memory_bytes: Some(100),
            working_set_bytes: Some(70),
            cache_bytes: Some(40),
            disks: [(
                "8:0".to_owned(),
                DiskIo {
                    reads: 1,
                    writes: 2,
                    read_bytes: 3,
                    written_bytes: 4,
                },
            )]
            .into(),
            ..Counters::default()
        };
        assert_eq!(of_v1(&file), expected);
        assert_eq!(of_v2(&file), expected);
    }
}
