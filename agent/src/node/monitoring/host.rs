//! Reads the counters of the machine from /proc, which has them alike under cgroup v1 and v2.

use tasks::process::{TICK_NS, field, read};

/// Links that the agent, a CNI plugin or Docker creates for containers.
const VIRTUAL_LINKS: [&str; 5] = ["lo", "veth", "cni", "docker", "reckon"];

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Host {
    /// In Unix seconds.
    pub boot_time: i64,
    pub cpu_ns: u64,
    pub memory: Memory,
    pub swap_total_bytes: u64,
    pub swap_free_bytes: u64,
    pub max_pids: u64,
    pub processes: u64,
    /// The one with the default route comes first.
    pub interfaces: Vec<Interface>,
}

/// Of a machine, a pod or a container.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Memory {
    /// The machine's size, or the limit if there is one.
    pub limit_bytes: Option<u64>,
    pub usage_bytes: u64,
    /// The usage without the inactive page cache.
    pub working_set_bytes: u64,
    pub rss_bytes: u64,
    pub page_faults: u64,
    pub major_page_faults: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Interface {
    pub name: String,
    pub rx_bytes: u64,
    pub rx_errors: u64,
    pub rx_packets: u64,
    pub rx_dropped: u64,
    pub tx_bytes: u64,
    pub tx_errors: u64,
    pub tx_packets: u64,
    pub tx_dropped: u64,
}

impl Host {
    /// None if /proc lacks the CPU times or the memory sizes.
    pub fn read() -> Option<Self> {
        Self::parse(&read)
    }

    fn parse(file: &dyn Fn(&str) -> String) -> Option<Self> {
        let (stat, meminfo, vmstat) = (file("stat"), file("meminfo"), file("vmstat"));
        let bytes = |name: &str| Some(field(&meminfo, name)? * 1024);
        let total = bytes("MemTotal:")?;
        let usage_bytes = total.saturating_sub(bytes("MemFree:")?);
        // The fourth field is "runnable/all".
        let load = file("loadavg");
        let tasks = load.split_whitespace().nth(3);
        let tasks = tasks.and_then(|tasks| tasks.split_once('/')?.1.parse().ok());
        Some(Host {
            boot_time: field(&stat, "btime").unwrap_or(0) as i64,
            cpu_ns: busy_ns(&stat)?,
            memory: Memory {
                limit_bytes: Some(total),
                usage_bytes,
                working_set_bytes: usage_bytes.saturating_sub(bytes("Inactive(file):")?),
                rss_bytes: bytes("AnonPages:").unwrap_or(0),
                page_faults: field(&vmstat, "pgfault").unwrap_or(0),
                major_page_faults: field(&vmstat, "pgmajfault").unwrap_or(0),
            },
            swap_total_bytes: bytes("SwapTotal:").unwrap_or(0),
            swap_free_bytes: bytes("SwapFree:").unwrap_or(0),
            max_pids: file("sys/kernel/pid_max").trim().parse().unwrap_or(0),
            processes: tasks.unwrap_or(0),
            interfaces: interfaces(&file("net/dev"), &file("net/route")),
        })
    }
}

/// The time that all CPUs spent in user mode, niced, in the kernel, and in hard and soft interrupts.
fn busy_ns(stat: &str) -> Option<u64> {
    let line = stat.lines().next()?.strip_prefix("cpu ")?;
    let ticks = Vec::from_iter(line.split_whitespace());
    let busy = [0, 1, 2, 5, 6].map(|column| ticks.get(column)?.parse::<u64>().ok());
    busy.into_iter().sum::<Option<u64>>()?.checked_mul(TICK_NS)
}

pub(super) fn interfaces(devices: &str, routes: &str) -> Vec<Interface> {
    let default = routes.lines().find_map(|route| {
        let mut columns = route.split_whitespace();
        let name = columns.next()?;
        (columns.next()? == "00000000").then_some(name)
    });
    let interface = |line: &str| {
        let (name, counters) = line.trim().split_once(':')?;
        let counters = Vec::from_iter(counters.split_whitespace());
        let counter = |column: usize| counters.get(column)?.parse::<u64>().ok();
        Some(Interface {
            name: name.to_owned(),
            rx_bytes: counter(0)?,
            rx_errors: counter(2)?,
            tx_bytes: counter(8)?,
            tx_errors: counter(10)?,
            rx_packets: counter(1)?,
            rx_dropped: counter(3)?,
            tx_packets: counter(9)?,
            tx_dropped: counter(11)?,
        })
    };
    let is_default = |one: &Interface| Some(one.name.as_str()) == default;
    let is_virtual = |one: &Interface| VIRTUAL_LINKS.iter().any(|link| one.name.starts_with(link));
    let mut found = Vec::from_iter(devices.lines().filter_map(interface));
    found.retain(|one| is_default(one) || !is_virtual(one));
    found.sort_by_key(|one| !is_default(one));
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(name: &str) -> String {
        let text = match name {
            "stat" => "cpu  1 2 3 400 500 6 7 800 0 0\ncpu0 1\nbtime 1700000000\n",
            "meminfo" => {
                "MemTotal: 1000 kB\nMemFree: 300 kB\nInactive(file): 200 kB\nAnonPages: 100 kB\nSwapTotal: 50 kB\nSwapFree: 40 kB\n"
            }
            "vmstat" => "pgfault_other 1\npgfault 12\npgmajfault 3\n",
            "loadavg" => "0.1 0.2 0.3 2/345 6789\n",
            "sys/kernel/pid_max" => "32768\n",
            "net/dev" => {
                "Inter-| Receive\n face |bytes\n lo: 1 1 0 0 0 0 0 0 1 1 0 0\n eth0: 2 0 0 0 0 0 0 0 3 0 0 0\n eth1: 10 0 1 0 0 0 0 0 20 0 2 0\nveth12: 1 1 0 0 0 0 0 0 1 1 0 0\n"
            }
            "net/route" => "Iface\tDestination\neth0\t000200C0\neth1\t00000000\n",
            _ => "",
        };
        text.to_owned()
    }

    #[test]
    fn the_machine_is_read_from_proc() {
        let interface =
            |name: &str, [rx_bytes, rx_errors, tx_bytes, tx_errors]: [u64; 4]| Interface {
                name: name.to_owned(),
                rx_bytes,
                rx_errors,
                tx_bytes,
                tx_errors,
                ..Interface::default()
            };
        let expected = Host {
            boot_time: 1_700_000_000,
            // Idle, waiting and stolen time is not busy.
            cpu_ns: 19 * TICK_NS,
            memory: Memory {
                limit_bytes: Some(1000 << 10),
                usage_bytes: 700 << 10,
                working_set_bytes: 500 << 10,
                rss_bytes: 100 << 10,
                page_faults: 12,
                major_page_faults: 3,
            },
            swap_total_bytes: 50 << 10,
            swap_free_bytes: 40 << 10,
            max_pids: 32768,
            processes: 345,
            interfaces: vec![
                interface("eth1", [10, 1, 20, 2]),
                interface("eth0", [2, 0, 3, 0]),
            ],
        };
        assert_eq!(Host::parse(&file), Some(expected));
        assert_eq!(Host::parse(&|_| String::new()), None);
        assert_eq!(busy_ns("cpu  1 2"), None);
    }
}
