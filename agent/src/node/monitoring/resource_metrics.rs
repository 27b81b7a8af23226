//! Renders `/metrics/resource`: the CPU and memory of the node, its pods and their containers, under the kubelet's names.

use super::exposition::{Page, seconds};
use super::stats::{NodeStats, Used};

type Labels<'a> = Vec<(&'static str, &'a str)>;

pub(super) fn render(stats: &NodeStats) -> String {
    let (mut page, host) = (Page::default(), &stats.host);
    let (mut pods, mut containers, mut starts) = (Vec::new(), Vec::new(), Vec::new());
    for pod in &stats.pods {
        let meta = &pod.view.pod.metadata;
        let (namespace, name) = (("namespace", &*meta.namespace), ("pod", &*meta.name));
        pods.push((vec![namespace, name], pod.used));
        for container in &pod.containers {
            let labels = vec![("container", &*container.name), namespace, name];
            starts.push((labels.clone(), container.started_at));
            containers.push((labels, container.used));
        }
    }
    let node = Used {
        time: stats.time,
        cpu_ns: host.cpu_ns,
        nanocores: None,
        memory: host.memory,
    };
    let families = [
        "container_cpu_usage_seconds_total",
        "container_memory_working_set_bytes",
    ];
    usage(&mut page, families, "container", &containers);
    page.gauge(
        "container_start_time_seconds",
        "Start of the container, in Unix seconds.",
    );
    for (labels, started_at) in starts {
        page.sample(&labels, started_at.timestamp_millis() as f64 / 1e3);
    }
    let families = [
        "node_cpu_usage_seconds_total",
        "node_memory_working_set_bytes",
    ];
    usage(&mut page, families, "node", &[(Vec::new(), node)]);
    let swap_bytes = host.swap_total_bytes.saturating_sub(host.swap_free_bytes);
    page.gauge("node_swap_usage_bytes", "Swap space that the node uses.")
        .sample_at(&[], swap_bytes, stats.time.timestamp_millis());
    let families = [
        "pod_cpu_usage_seconds_total",
        "pod_memory_working_set_bytes",
    ];
    usage(&mut page, families, "pod", &pods);
    page.gauge(
        "resource_scrape_error",
        "1 if the container runtime gave no statistics, else 0.",
    )
    .sample(&[], u8::from(stats.runtime_error.is_some()));
    page.finish()
}

fn usage(page: &mut Page, [cpu, memory]: [&'static str; 2], noun: &str, rows: &[(Labels, Used)]) {
    page.counter(cpu, &format!("CPU time that the {noun} has used."));
    for (labels, used) in rows {
        page.sample_at(labels, seconds(used.cpu_ns), used.time.timestamp_millis());
    }
    let help = format!("Memory that the {noun} uses, without inactive page cache.");
    page.gauge(memory, &help);
    for (labels, used) in rows {
        let time_ms = used.time.timestamp_millis();
        page.sample_at(labels, used.memory.working_set_bytes, time_ms);
    }
}
