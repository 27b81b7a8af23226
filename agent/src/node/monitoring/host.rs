//! Reads the counters of the machine from /proc, which has them alike under cgroup v1 and v2.

use procfs::net::{DeviceStatus, InterfaceDeviceStatus, RouteEntries};
use procfs::{FromRead, FromReadSI, KernelStats, LoadAverage, Meminfo, VmStat};
use tasks::process::ticks_to_ns;

/// Links that the agent, a CNI plugin or Docker creates for containers.
const VIRTUAL_LINKS: [&str; 5] = ["lo", "veth", "cni", "docker", "reckon"];

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Host {
    /// In Unix seconds.
    pub boot_time: i64,
    pub cpus: usize,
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
        Self::parse(&|name| std::fs::read_to_string(format!("/proc/{name}")).unwrap_or_default())
    }

    fn parse(file: &dyn Fn(&str) -> String) -> Option<Self> {
        let stat =
            KernelStats::from_read(file("stat").as_bytes(), procfs::current_system_info()).ok()?;
        let memory = Meminfo::from_read(file("meminfo").as_bytes()).ok()?;
        let events = VmStat::from_read(file("vmstat").as_bytes()).map_or_default(|it| it.0);
        let devices =
            InterfaceDeviceStatus::from_read(file("net/dev").as_bytes()).map_or_default(|it| it.0);
        let routes =
            RouteEntries::from_read(file("net/route").as_bytes()).map_or_default(|it| it.0);
        let default = routes.iter().find(|it| it.destination.is_unspecified());
        let count = |name: &str| events.get(name).map_or(0, |count| count.unsigned_abs());
        let usage_bytes = memory.mem_total.saturating_sub(memory.mem_free);
        let cpu = &stat.total;
        Some(Host {
            boot_time: stat.btime as i64,
            cpus: stat.cpu_time.len(),
            cpu_ns: ticks_to_ns(cpu.user + cpu.nice + cpu.system + cpu.irq? + cpu.softirq?),
            memory: Memory {
                limit_bytes: Some(memory.mem_total),
                usage_bytes,
                working_set_bytes: usage_bytes.saturating_sub(memory.inactive_file?),
                rss_bytes: memory.anon_pages.unwrap_or(0),
                page_faults: count("pgfault"),
                major_page_faults: count("pgmajfault"),
            },
            swap_total_bytes: memory.swap_total,
            swap_free_bytes: memory.swap_free,
            max_pids: file("sys/kernel/pid_max").trim().parse().unwrap_or(0),
            processes: LoadAverage::from_read(file("loadavg").as_bytes())
                .map_or(0, |load| load.max.into()),
            interfaces: interfaces(devices.into_values(), default.map(|it| it.iface.as_str())),
        })
    }
}

/// `default` names the interface with the default route.
pub(super) fn interfaces(
    devices: impl Iterator<Item = DeviceStatus>,
    default: Option<&str>,
) -> Vec<Interface> {
    let mut found = Vec::from_iter(devices.map(|device| Interface {
        name: device.name,
        rx_bytes: device.recv_bytes,
        rx_errors: device.recv_errs,
        rx_packets: device.recv_packets,
        rx_dropped: device.recv_drop,
        tx_bytes: device.sent_bytes,
        tx_errors: device.sent_errs,
        tx_packets: device.sent_packets,
        tx_dropped: device.sent_drop,
    }));
    let is_default = |one: &Interface| Some(one.name.as_str()) == default;
    let is_virtual = |one: &Interface| VIRTUAL_LINKS.iter().any(|link| one.name.starts_with(link));
    found.retain(|one| is_default(one) || !is_virtual(one));
    found.sort_by_key(|one| (!is_default(one), one.name.clone()));
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(name: &str) -> String {
        let text = match name {
            "stat" => {
                "cpu  1 2 3 400 500 6 7 800 0 0\ncpu0 1 2 3 400\nctxt 1\nbtime 1700000000\nprocesses 1\n"
            }
            "meminfo" => {
                "MemTotal: 1000 kB\nMemFree: 300 kB\nInactive(file): 200 kB\nAnonPages: 100 kB\nSwapTotal: 50 kB\nSwapFree: 40 kB\n\
                 Buffers: 0 kB\nCached: 0 kB\nSwapCached: 0 kB\nActive: 0 kB\nInactive: 0 kB\nDirty: 0 kB\nWriteback: 0 kB\nMapped: 0 kB\n\
                 Slab: 0 kB\nCommitted_AS: 0 kB\nVmallocTotal: 0 kB\nVmallocUsed: 0 kB\nVmallocChunk: 0 kB\n"
            }
            "vmstat" => "pgfault_other 1\npgfault 12\npgmajfault 3\n",
            "loadavg" => "0.1 0.2 0.3 2/345 6789\n",
            "sys/kernel/pid_max" => "32768\n",
            "net/dev" => {
                "Inter-| Receive\n face |bytes\n lo: 1 1 0 0 0 0 0 0 1 1 0 0 0 0 0 0\n eth0: 2 0 0 0 0 0 0 0 3 0 0 0 0 0 0 0\n \
                 eth1: 10 0 1 0 0 0 0 0 20 0 2 0 0 0 0 0\nveth12: 1 1 0 0 0 0 0 0 1 1 0 0 0 0 0 0\n"
            }
            "net/route" => {
                "Iface\tDestination\neth0 000200C0 0 1 0 0 0 00FFFFFF 0 0 0\neth1 00000000 0 1 0 0 0 0 0 0 0\n"
            }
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
            cpu_ns: ticks_to_ns(19),
            cpus: 1,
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
        assert!(Host::read().unwrap().cpus > 0);
    }
}
