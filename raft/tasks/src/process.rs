//! Reads this process' own figures from /proc, for the `process_` metrics.

use std::fs;

/// /proc counts CPU time in hundredths of a second on every architecture that Linux supports for containers.
pub const TICK_NS: u64 = 10_000_000;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Process {
    pub cpu_ns: u64,
    pub resident_bytes: u64,
    pub virtual_bytes: u64,
    pub open_files: u64,
    pub max_files: u64,
}

/// A file below /proc. Empty if it cannot be read.
pub fn read(name: &str) -> String {
    fs::read_to_string(format!("/proc/{name}")).unwrap_or_default()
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
        let open_files = fs::read_dir("/proc/self/fd").ok()?.count() as u64;
        Self::parse(&read, open_files)
    }

    fn parse(file: &dyn Fn(&str) -> String, open_files: u64) -> Option<Self> {
        let (stat, status, limits) = (file("self/stat"), file("self/status"), file("self/limits"));
        // The program's name is in parentheses and may contain spaces. utime and stime are the 12th and 13th field after it.
        let times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
        let ticks: Option<u64> = times.map(|ticks| ticks.parse::<u64>().ok()).sum();
        Some(Process {
            cpu_ns: ticks? * TICK_NS,
            resident_bytes: field(&status, "VmRSS:")? * 1024,
            virtual_bytes: field(&status, "VmSize:")? * 1024,
            open_files,
            max_files: field(&limits, "Max open files").unwrap_or(0),
        })
    }
}

/// The number that follows `name` at the start of a line.
pub fn field(text: &str, name: &str) -> Option<u64> {
    let mut rests = text.lines().filter_map(|line| line.strip_prefix(name));
    let rest = rests.find(|rest| rest.starts_with(char::is_whitespace))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// In Unix seconds.
pub fn start_time_s() -> Option<u64> {
    let ticks: u64 = read("self/stat")
        .rsplit_once(')')?
        .1
        .split_whitespace()
        .nth(19)?
        .parse()
        .ok()?;
    Some(field(&read("stat"), "btime")? + ticks * TICK_NS / 1_000_000_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_process_is_read_from_proc() {
        let file = |name: &str| {
            match name {
                "self/stat" => "7 (a (b) c) S 1 7 7 0 -1 4194560 9 0 0 0 150 50 0 0 20",
                "self/status" => "VmSize:\t 2048 kB\nVmRSS:\t 1024 kB\n",
                "self/limits" => "Max processes  9  9\nMax open files   1024   4096   files\n",
                _ => "",
            }
            .to_owned()
        };
        let expected = Process {
            cpu_ns: 2_000_000_000,
            resident_bytes: 1 << 20,
            virtual_bytes: 2 << 20,
            open_files: 5,
            max_files: 1024,
        };
        assert_eq!(Process::parse(&file, 5), Some(expected));
    }
}
