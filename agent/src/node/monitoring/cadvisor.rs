//! Renders `/metrics/cadvisor` from the cgroups of the pods and their containers, under cAdvisor's names.
//!
//! As there, a pod's own series have no container and no image, and the machine's have the id `/`.

use std::fs;

use procfs::process::Process;

use super::Monitor;
use super::exposition::Page;
use super::host::{Host, Interface, interfaces};
use crate::resources::cgroups::{CPU_PERIOD_US, Counters, DiskIo};
use crate::runtime::observed::State;

/// The name, the help, and how to get the value. A name that ends in `_total` is a counter's.
type Family<T> = (&'static str, &'static str, fn(&T) -> Option<u64>);

#[rustfmt::skip]
const OF_CGROUPS: [Family<Counters>; 16] = [
    ("container_cpu_usage_seconds_total", "CPU time used.", |it| it.cpu_ns),
    ("container_cpu_user_seconds_total", "CPU time in user mode.", |it| it.user_ns),
    ("container_cpu_system_seconds_total", "CPU time in the kernel.", |it| it.system_ns),
    ("container_cpu_cfs_periods_total", "Periods of the CPU limit in which it ran.", |it| it.periods),
    ("container_cpu_cfs_throttled_periods_total", "Periods in which it reached the CPU limit.", |it| it.throttled_periods),
    ("container_cpu_cfs_throttled_seconds_total", "Time that the CPU limit held it back.", |it| it.throttled_ns),
    ("container_spec_cpu_quota", "The CPU limit, in microseconds of each period.", |it| it.cpu_quota_us),
    ("container_spec_cpu_period", "That period, in microseconds.", |it| it.cpu_quota_us.and(Some(CPU_PERIOD_US as u64))),
    ("container_spec_memory_limit_bytes", "The memory limit, or 0.", |it| it.memory_limit_bytes.or(Some(0))),
    ("container_memory_usage_bytes", "Memory in use, with the page cache.", |it| it.memory_bytes),
    ("container_memory_working_set_bytes", "Memory in use, without the inactive page cache.", |it| it.working_set_bytes),
    ("container_memory_rss", "Anonymous memory, in bytes.", |it| it.rss_bytes),
    ("container_memory_cache", "Page cache, in bytes.", |it| it.cache_bytes),
    ("container_memory_swap", "Swap space in use, in bytes.", |it| it.swap_bytes),
    ("container_oom_events_total", "Processes killed for lack of memory.", |it| it.oom_kills),
    ("container_threads", "Threads.", |it| it.threads),
];

#[rustfmt::skip]
const OF_DISKS: [Family<DiskIo>; 4] = [
    ("container_fs_reads_total", "Reads from a device.", |it| Some(it.reads)),
    ("container_fs_writes_total", "Writes to a device.", |it| Some(it.writes)),
    ("container_fs_reads_bytes_total", "Bytes read from a device.", |it| Some(it.read_bytes)),
    ("container_fs_writes_bytes_total", "Bytes written to a device.", |it| Some(it.written_bytes)),
];

#[rustfmt::skip]
const OF_INTERFACES: [Family<Interface>; 8] = [
    ("container_network_receive_bytes_total", "Bytes received.", |it| Some(it.rx_bytes)),
    ("container_network_receive_packets_total", "Packets received.", |it| Some(it.rx_packets)),
    ("container_network_receive_packets_dropped_total", "Incoming packets dropped.", |it| Some(it.rx_dropped)),
    ("container_network_receive_errors_total", "Errors in receiving.", |it| Some(it.rx_errors)),
    ("container_network_transmit_bytes_total", "Bytes sent.", |it| Some(it.tx_bytes)),
    ("container_network_transmit_packets_total", "Packets sent.", |it| Some(it.tx_packets)),
    ("container_network_transmit_packets_dropped_total", "Outgoing packets dropped.", |it| Some(it.tx_dropped)),
    ("container_network_transmit_errors_total", "Errors in sending.", |it| Some(it.tx_errors)),
];

const OF_STARTS: [Family<u64>; 1] = [(
    "container_start_time_seconds",
    "Start of the container, in Unix seconds.",
    |it| Some(*it),
)];

type Labels = Vec<(&'static str, String)>;

#[derive(Default)]
struct Rows {
    cgroups: Vec<(Labels, Counters)>,
    disks: Vec<(Labels, DiskIo)>,
    interfaces: Vec<(Labels, Interface)>,
    starts: Vec<(Labels, u64)>,
}

/// Reads many small files, and so blocks.
pub(super) fn render(monitor: &Monitor) -> String {
    let (mut page, mut rows) = (Page::default(), of_pods(monitor));
    if let Some(host) = Host::read() {
        let root = labels("/", ["", ""], ["", "", ""]);
        rows.add_interfaces(&root, host.interfaces);
        let counters = Counters {
            cpu_ns: Some(host.cpu_ns),
            memory_limit_bytes: host.memory.limit_bytes,
            memory_bytes: Some(host.memory.usage_bytes),
            working_set_bytes: Some(host.memory.working_set_bytes),
            rss_bytes: Some(host.memory.rss_bytes),
            ..Counters::default()
        };
        rows.cgroups.push((root, counters));
        page.gauge("machine_memory_bytes", "The machine's memory.")
            .sample(&[], host.memory.limit_bytes.unwrap_or_default());
        page.gauge("machine_cpu_cores", "The machine's logical CPUs.")
            .sample(&[], host.cpus);
    }
    write(&mut page, &OF_CGROUPS, &rows.cgroups);
    write(&mut page, &OF_DISKS, &rows.disks);
    write(&mut page, &OF_INTERFACES, &rows.interfaces);
    write(&mut page, &OF_STARTS, &rows.starts);
    page.finish()
}

fn of_pods(monitor: &Monitor) -> Rows {
    let (cgroups, mut rows) = (&monitor.context.facts.resources.cgroups, Rows::default());
    for view in monitor.views() {
        let (parent, pod) = (
            cgroups.pod_path(&view.pod),
            [&*view.pod.metadata.namespace, &view.pod.metadata.name],
        );
        let children = cgroups.hierarchy.children(&parent);
        if children.is_empty() {
            continue;
        }
        // Each runtime and driver has its own prefix. CRI-O also has a cgroup for a container's monitor.
        let cgroup_of = |id: &str| {
            children
                .iter()
                .find(|it| it.contains(id) && !it.contains("conmon"))
                .map(|it| format!("{parent}/{it}"))
        };
        let of_pod = labels(&parent, pod, ["", "", ""]);
        let mut processes = children
            .iter()
            .filter(|it| !it.contains("conmon"))
            .filter_map(|it| cgroups.hierarchy.first_process(&format!("{parent}/{it}")));
        let sandbox = view
            .observed
            .sandboxes
            .iter()
            .find(|it| it.ready)
            .and_then(|it| cgroups.hierarchy.first_process(&cgroup_of(&it.id)?));
        if let Some(pid) = sandbox.or_else(|| processes.next())
            && let Ok(devices) = Process::new(pid as i32).and_then(|it| it.dev_status())
        {
            rows.add_interfaces(&of_pod, interfaces(devices.into_values(), None));
        }
        rows.add_cgroup(of_pod, cgroups.hierarchy.counters(&parent));
        for container in view
            .observed
            .containers
            .iter()
            .filter(|it| it.state == State::Running)
        {
            if let Some(cgroup) = cgroup_of(&container.id) {
                let own = labels(
                    &cgroup,
                    pod,
                    [&container.name, &container.image, &container.id],
                );
                rows.starts.extend(
                    container
                        .started_at
                        .map(|at| (own.clone(), at.timestamp().unsigned_abs())),
                );
                rows.add_cgroup(own, cgroups.hierarchy.counters(&cgroup));
            }
        }
    }
    rows
}

fn labels(cgroup: &str, [namespace, pod]: [&str; 2], [container, image, id]: [&str; 3]) -> Labels {
    let all = [
        ("container", container),
        ("id", cgroup),
        ("image", image),
        ("name", id),
        ("namespace", namespace),
        ("pod", pod),
    ];
    all.map(|(name, value)| (name, value.to_owned())).into()
}

impl Rows {
    fn add_cgroup(&mut self, labels: Labels, mut counters: Counters) {
        for (number, io) in std::mem::take(&mut counters.disks) {
            let link = fs::read_link(format!("/sys/dev/block/{number}")).unwrap_or_default();
            let device = link
                .file_name()
                .map_or(number, |name| format!("/dev/{}", name.display()));
            self.disks
                .push(([&labels[..], &[("device", device)]].concat(), io));
        }
        self.cgroups.push((labels, counters));
    }

    fn add_interfaces(&mut self, labels: &Labels, interfaces: Vec<Interface>) {
        self.interfaces.extend(interfaces.into_iter().map(|it| {
            (
                [&labels[..], &[("interface", it.name.clone())]].concat(),
                it,
            )
        }));
    }
}

fn write<T>(page: &mut Page, families: &[Family<T>], rows: &[(Labels, T)]) {
    for (name, help, figure) in families {
        if name.ends_with("_total") {
            page.counter(name, help)
        } else {
            page.gauge(name, help)
        };
        let divisor = if name.ends_with("_seconds_total") {
            1e9
        } else {
            1.0
        };
        for (labels, value) in rows
            .iter()
            .filter_map(|(labels, row)| Some((labels, figure(row)?)))
        {
            let mut labels =
                Vec::from_iter(labels.iter().map(|(name, value)| (*name, value.as_str())));
            labels.extend((*name == OF_CGROUPS[0].0).then_some(("cpu", "total")));
            page.sample(&labels, value as f64 / divisor);
        }
    }
}
