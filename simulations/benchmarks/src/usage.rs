//! Resource usage of processes, from /proc: CPU time, bytes written to disk and resident memory.

use anyhow::{Context, Result};
use procfs::WithCurrentSystemInfo;
use procfs::process::Process;
use std::ops::{AddAssign, Sub};

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Usage {
    pub cpu_s: f64,
    /// Bytes sent to the block layer. This includes journals and compaction, but not rewrites within the page cache.
    pub written_bytes: f64,
}

impl Usage {
    /// The total usage of these processes.
    pub fn of(pids: &[u32]) -> Result<Self> {
        let mut sum = Self::default();
        for pid in pids {
            let process = process(*pid)?;
            let stat = process.stat()?;
            let io = process
                .io()
                .context("the kernel may lack task I/O accounting")?;
            sum += Self {
                cpu_s: (stat.utime + stat.stime) as f64 / procfs::ticks_per_second() as f64,
                written_bytes: io.write_bytes as f64,
            };
        }
        Ok(sum)
    }

    pub fn own() -> Result<Self> {
        Self::of(&[std::process::id()])
    }
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        self.cpu_s += other.cpu_s;
        self.written_bytes += other.written_bytes;
    }
}

impl Sub for Usage {
    type Output = Self;

    fn sub(self, before: Self) -> Self {
        Self {
            cpu_s: self.cpu_s - before.cpu_s,
            written_bytes: self.written_bytes - before.written_bytes,
        }
    }
}

/// Resident memory of a process, in bytes.
pub fn resident_bytes(pid: u32) -> Result<u64> {
    Ok(process(pid)?.stat()?.rss_bytes().get())
}

fn process(pid: u32) -> Result<Process> {
    Process::new(pid as i32).with_context(|| format!("process {pid} may have exited"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_running_process_has_a_usage() {
        assert!(resident_bytes(std::process::id()).unwrap() > 1 << 20);
        assert!(Usage::own().is_ok());
        assert!(Usage::of(&[i32::MAX as u32]).is_err());
    }
}
