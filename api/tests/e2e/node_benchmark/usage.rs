//! The CPU and memory of some processes together, from /proc.

use std::time::Instant;
use std::{fmt, fs};

/// /proc counts CPU time in hundredths of a second.
const TICKS_PER_SECOND: f64 = 100.0;

pub struct Usage {
    /// The mean, with the children that have ended, such as `nft`.
    pub cores: f64,
    seconds: f64,
    /// At the end.
    pub resident_mib: f64,
    anonymous_mib: f64,
}

impl Usage {
    pub fn during(pids: &[u32], work: impl FnOnce()) -> Self {
        let ticks = || pids.iter().map(|pid| ticks(*pid)).sum::<f64>();
        let mib = |field: &str| pids.iter().map(|pid| mib(*pid, field)).sum::<f64>();
        let (begin, before) = (Instant::now(), ticks());
        work();
        let seconds = begin.elapsed().as_secs_f64();
        Self {
            cores: (ticks() - before) / TICKS_PER_SECOND / seconds,
            seconds,
            resident_mib: mib("VmRSS:"),
            anonymous_mib: mib("RssAnon:"),
        }
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:.1} millicores over {:.0} s, {:.1} MiB resident ({:.1} anonymous)",
            self.cores * 1000.0,
            self.seconds,
            self.resident_mib,
            self.anonymous_mib
        )
    }
}

/// utime, stime, cutime and cstime: fields 14 to 17, of which the name in parentheses is the second.
fn ticks(pid: u32) -> f64 {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let fields = stat.rsplit_once(')').unwrap().1.split_whitespace();
    fields
        .skip(11)
        .take(4)
        .map(|field| field.parse::<f64>().unwrap())
        .sum()
}

fn mib(pid: u32, field: &str) -> f64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let kib = line.unwrap().trim().trim_end_matches(" kB");
    kib.parse::<f64>().unwrap() / 1024.0
}
