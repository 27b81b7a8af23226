//! Renders `/metrics`: the agent's pods, volumes and process. The names are the kubelet's, so that existing dashboards and alerts work.

use std::collections::BTreeMap;
use std::sync::Arc;

use tasks::process::Process;

use super::disks::{Disks, FileSystem};
use super::exposition::{Page, seconds};

use super::{Monitor, lock};
use crate::instruments::Figures;
use crate::node::status::kubelet_version;
use crate::pods::worker::View;
use crate::runtime::observed::State;

type Figure = fn(&FileSystem) -> u64;

const VOLUME_FAMILIES: [(&str, &str, Figure); 6] = [
    (
        "kubelet_volume_stats_capacity_bytes",
        "Size of the claim's file system.",
        |usage| usage.capacity_bytes,
    ),
    (
        "kubelet_volume_stats_available_bytes",
        "Free space on the claim's file system.",
        |usage| usage.available_bytes,
    ),
    (
        "kubelet_volume_stats_used_bytes",
        "Used space on the claim's file system.",
        |usage| usage.used_bytes,
    ),
    (
        "kubelet_volume_stats_inodes",
        "Inodes of the claim's file system.",
        |usage| usage.inodes,
    ),
    (
        "kubelet_volume_stats_inodes_free",
        "Free inodes of the claim's file system.",
        |usage| usage.inodes_free,
    ),
    (
        "kubelet_volume_stats_inodes_used",
        "Used inodes of the claim's file system.",
        |usage| usage.inodes_used.unwrap_or(0),
    ),
];

pub(super) fn render(monitor: &Monitor, disks: &Disks) -> String {
    let (mut page, views) = (Page::default(), monitor.views());
    page.gauge("kubelet_node_name", "Always 1; the label names the node.")
        .sample(&[("node", &monitor.node_name)], 1);
    page.gauge(
        "kubernetes_build_info",
        "Always 1; the label has the agent's version.",
    )
    .sample(&[("git_version", &kubelet_version())], 1);
    let build = types::build::current();
    page.gauge(
        "reckon_build_info",
        "Always 1; the labels have the program's version and commit.",
    )
    .sample(&[("version", build.version), ("commit", build.commit)], 1);
    pods(&mut page, &views);
    page.gauge(
        "reckon_agent_set_aside_pods",
        "Pods that are set aside, because the agent repeatedly died in their set-up.",
    )
    .sample(&[], monitor.context.pods_set_aside().len());
    let start_durations = lock(&monitor.pods).start_durations.clone();
    page.histogram(
        "kubelet_pod_start_duration_seconds",
        "Time from a pod's arrival on the node until all its containers have started.",
    )
    .buckets(&[], &start_durations);
    work(&mut page, &monitor.context.instruments.lock());
    certificates(&mut page, monitor);
    storage(&mut page, &views, disks);
    page.gauge(
        "process_start_time_seconds",
        "Start of the agent, in Unix seconds.",
    )
    .sample(&[], monitor.started.timestamp());
    if let Some(own) = Process::read() {
        process(&mut page, &own);
    }
    page.finish()
}

fn work(page: &mut Page, figures: &Figures) {
    page.histogram(
        "kubelet_pleg_relist_duration_seconds",
        "Time to list the runtime's containers.",
    )
    .buckets(&[], &figures.list_durations);
    page.histogram(
        "kubelet_pleg_relist_interval_seconds",
        "Time between two such lists.",
    )
    .buckets(&[], &figures.list_intervals);
    page.histogram(
        "kubelet_pod_worker_duration_seconds",
        "Time to create a pod's sandbox, or to start or update its containers.",
    );
    for (operation, durations) in &figures.worker_durations {
        page.buckets(&[("operation_type", operation)], durations);
    }
    page.counter("kubelet_evictions", "Pods evicted under node pressure.");
    for (signal, count) in &figures.evictions {
        page.sample(&[("eviction_signal", signal)], count);
    }
}

fn certificates(page: &mut Page, monitor: &Monitor) {
    let all = monitor.certificates.lock();
    for (state, lifetime, errors) in [
        (
            all.client,
            "kubelet_certificate_manager_client_ttl_seconds",
            "kubelet_certificate_manager_client_expiration_renew_errors",
        ),
        (
            all.serving,
            "kubelet_certificate_manager_server_ttl_seconds",
            "kubelet_server_expiration_renew_errors",
        ),
    ] {
        if let Some(ends_s) = state.ends_s {
            page.gauge(lifetime, "Time until the certificate expires.")
                .sample(&[], ends_s - monitor.context.now().timestamp());
        }
        page.counter(errors, "Failed renewals of the certificate.")
            .sample(&[], state.failed_renewals);
    }
}

/// `/metrics/probes`.
pub(super) fn probes(views: &[Arc<View>]) -> String {
    let (mut totals, mut durations) = (Page::default(), Page::default());
    totals.counter("prober_probe_total", "Probes of a container, by result.");
    durations.histogram(
        "prober_probe_duration_seconds",
        "Time until a probe's answer.",
    );
    let mut timed = std::collections::BTreeSet::new();
    for view in views {
        let meta = &view.pod.metadata;
        // A deleted pod may still be stopping beside a new one of its name.
        let is_first = timed.insert(view.pod.path());
        for ((container, kind), figures) in &*view.probes.lock() {
            let labels = [
                ("container", container.as_str()),
                ("namespace", &meta.namespace),
                ("pod", &meta.name),
                ("probe_type", kind),
            ];
            if is_first {
                durations.buckets(&labels, &figures.durations);
            }
            for (result, count) in &figures.results {
                totals.sample(
                    &[&labels[..], &[("pod_uid", &meta.uid), ("result", result)]].concat(),
                    count,
                );
            }
        }
    }
    totals.finish() + &durations.finish()
}

fn pods(page: &mut Page, views: &[Arc<View>]) {
    let has_sandbox = |view: &&Arc<View>| view.observed.sandboxes.iter().any(|one| one.ready);
    page.gauge("kubelet_running_pods", "Pods that have a ready sandbox.")
        .sample(&[], views.iter().filter(has_sandbox).count());
    page.gauge("kubelet_running_containers", "Containers, by state.");
    for (label, state) in [
        ("created", State::Created),
        ("exited", State::Exited),
        ("running", State::Running),
        ("unknown", State::Unknown),
    ] {
        let containers = views.iter().flat_map(|view| &view.observed.containers);
        let count = containers.filter(|one| one.state == state).count();
        page.sample(&[("container_state", label)], count);
    }
}

pub(super) fn storage(page: &mut Page, views: &[Arc<View>], disks: &Disks) {
    // Pods may share a claim, and a series must not appear twice.
    let mut claims = BTreeMap::new();
    page.gauge(
        "kubelet_container_log_filesystem_used_bytes",
        "Disk space that a container's logs take.",
    );
    for view in views {
        let meta = &view.pod.metadata;
        let Some(own) = disks.pods.get(&meta.uid) else {
            continue;
        };
        for (container, usage) in &own.logs {
            let labels = [
                ("container", container.as_str()),
                ("namespace", &meta.namespace),
                ("pod", &meta.name),
                ("uid", &meta.uid),
            ];
            page.sample(&labels, usage.used_bytes);
        }
        for volume in &own.volumes {
            if let Some(claim) = &volume.claim {
                claims.insert((meta.namespace.as_str(), claim.as_str()), volume.usage);
            }
        }
    }
    for (name, help, figure) in VOLUME_FAMILIES {
        page.gauge(name, help);
        for ((namespace, claim), usage) in &claims {
            let labels = [("namespace", *namespace), ("persistentvolumeclaim", *claim)];
            page.sample(&labels, figure(usage));
        }
    }
}

fn process(page: &mut Page, own: &Process) {
    page.counter(
        "process_cpu_seconds_total",
        "CPU time that the agent has used.",
    )
    .sample(&[], seconds(own.cpu_ns));
    for (name, help, value) in own.gauges() {
        page.gauge(name, help).sample(&[], value);
    }
}
