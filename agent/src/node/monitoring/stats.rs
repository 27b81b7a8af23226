//! Joins the runtime's counters with the pods that the node runs, for `/stats/summary` and `/metrics/resource`.

use std::collections::BTreeMap;
use std::sync::Arc;

use types::pod::ResourceRequirements;

use super::host::{Host, Memory};
use super::{Monitor, lock};
use crate::Timestamp;
use crate::pods::worker::View;
use crate::proto::Usage;
use crate::runtime::ContainerStats;
use crate::runtime::observed::State;

pub(super) struct NodeStats {
    pub time: Timestamp,
    pub host: Host,
    /// The rate over the last reported window.
    pub nanocores: Option<u64>,
    /// Those with a running container.
    pub pods: Vec<PodStats>,
    /// Why there are no pods, if the runtime did not answer.
    pub runtime_error: Option<String>,
}

pub(super) struct PodStats {
    pub view: Arc<View>,
    pub containers: Vec<Container>,
    /// The sum of its running containers.
    pub used: Used,
}

pub(super) struct Container {
    pub name: String,
    pub started_at: Timestamp,
    pub used: Used,
    pub rootfs_bytes: u64,
    pub rootfs_inodes: u64,
}

#[derive(Clone, Copy)]
pub(super) struct Used {
    pub time: Timestamp,
    pub cpu_ns: u64,
    pub nanocores: Option<u64>,
    pub memory: Memory,
}

pub(super) async fn gather(monitor: &Monitor) -> Result<NodeStats, String> {
    let counters = monitor.context.runtime.container_stats().await;
    let host = Host::read().ok_or("failed to read /proc/stat or /proc/meminfo")?;
    let usage = lock(&monitor.usage).clone();
    let measured = counters.as_deref().unwrap_or_default();
    Ok(NodeStats {
        time: monitor.context.now(),
        host,
        nanocores: usage.as_ref().map(|usage| usage.cpu_nanocores),
        pods: pods(monitor.views(), measured, usage.as_ref()),
        runtime_error: counters.err().map(|error| error.to_string()),
    })
}

pub(super) fn pods(
    views: Vec<Arc<View>>,
    counters: &[ContainerStats],
    usage: Option<&Usage>,
) -> Vec<PodStats> {
    let counters = BTreeMap::from_iter(counters.iter().map(|one| (one.id.as_str(), one)));
    let pod = |view: Arc<View>| {
        let mut reported = usage.iter().flat_map(|usage| &usage.pods);
        let rates = reported.find(|pod| pod.uid == view.pod.metadata.uid);
        let running = view.observed.containers.iter();
        let running = running.filter(|container| container.state == State::Running);
        let mut containers = Vec::from_iter(running.filter_map(|container| {
            let counted = counters.get(container.id.as_str())?;
            let mut rates = rates.iter().flat_map(|pod| &pod.containers);
            let rate = rates.find(|rate| rate.name == container.name);
            let mut specs = view.pod.spec.all_containers();
            let spec = specs.find(|spec| spec.name == container.name);
            let limit = spec.and_then(|spec| memory_limit(&spec.resources));
            Some(Container {
                name: container.name.clone(),
                started_at: container.started_at?,
                used: used(counted, rate.map(|rate| rate.cpu_nanocores), limit),
                rootfs_bytes: counted.rootfs_bytes,
                rootfs_inodes: counted.rootfs_inodes,
            })
        }));
        containers.sort_by(|a, b| a.name.cmp(&b.name));
        let mut used = containers.iter().map(|one| one.used).reduce(add)?;
        let pod_limit = memory_limit(&view.pod.spec.resources);
        used.memory.limit_bytes = pod_limit.or(used.memory.limit_bytes);
        Some(PodStats {
            view,
            containers,
            used,
        })
    };
    views.into_iter().filter_map(pod).collect()
}

fn memory_limit(resources: &ResourceRequirements) -> Option<u64> {
    let limit = u64::try_from(resources.limits.get("memory")?.value());
    limit.ok().filter(|bytes| *bytes > 0)
}

fn used(counted: &ContainerStats, nanocores: Option<u64>, limit_bytes: Option<u64>) -> Used {
    Used {
        time: Timestamp::from_timestamp_nanos(counted.time_ns),
        cpu_ns: counted.cpu_ns,
        nanocores,
        memory: Memory {
            limit_bytes,
            usage_bytes: counted.memory_usage_bytes,
            working_set_bytes: counted.working_set_bytes,
            rss_bytes: counted.rss_bytes,
            page_faults: counted.page_faults,
            major_page_faults: counted.major_page_faults,
        },
    }
}

fn add(a: Used, b: Used) -> Used {
    let both = |a: Option<u64>, b: Option<u64>| Some(a?.saturating_add(b?));
    Used {
        time: a.time.max(b.time),
        cpu_ns: a.cpu_ns + b.cpu_ns,
        nanocores: both(a.nanocores, b.nanocores),
        memory: Memory {
            limit_bytes: both(a.memory.limit_bytes, b.memory.limit_bytes),
            usage_bytes: a.memory.usage_bytes + b.memory.usage_bytes,
            working_set_bytes: a.memory.working_set_bytes + b.memory.working_set_bytes,
            rss_bytes: a.memory.rss_bytes + b.memory.rss_bytes,
            page_faults: a.memory.page_faults + b.memory.page_faults,
            major_page_faults: a.memory.major_page_faults + b.memory.major_page_faults,
        },
    }
}
