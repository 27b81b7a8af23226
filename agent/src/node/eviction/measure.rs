//! Reads the eviction signals, and each pod's use of the resource that is short.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use types::pod::Pod;

use super::monitor::Levels;
use super::rank::Candidate;
use crate::pods::storage;
use crate::pods::worker::NodeContext;
use crate::resources::host::{self, Level};
use crate::resources::pressure::Pressure;
use crate::resources::thresholds::Signal;
use crate::runtime::ContainerStats;
use crate::storage::volumes::DiskUsage;

const STATS_TIMEOUT: Duration = Duration::from_secs(3);

/// A directory on each of the node's file systems, which may be one.
#[derive(Debug, Clone)]
pub struct Disks {
    /// Volumes and logs.
    node: PathBuf,
    /// Images and writable layers.
    image: PathBuf,
    separate: bool,
}

impl Disks {
    pub fn new(node: PathBuf, image: PathBuf) -> Self {
        let [node_id, image_id] =
            [&node, &image].map(|dir| host::filesystem(dir).map(|found| found.id));
        Disks {
            separate: node_id != image_id,
            node,
            image,
        }
    }

    /// A directory on the file system that a disk signal is about.
    pub(super) fn directory(&self, signal: Signal) -> &Path {
        if is_image_signal(signal) {
            &self.image
        } else {
            &self.node
        }
    }

    /// Whether images and writable layers count towards the signal.
    pub(super) fn holds_images(&self, signal: Signal) -> bool {
        signal.pressure() == Pressure::Disk && (is_image_signal(signal) || !self.separate)
    }

    pub(super) fn holds_volumes(&self, signal: Signal) -> bool {
        !is_image_signal(signal) || !self.separate
    }
}

fn is_image_signal(signal: Signal) -> bool {
    matches!(signal, Signal::ImageFs | Signal::ImageFsInodes)
}

pub(super) fn levels(context: &NodeContext, disks: &Disks) -> Levels {
    let resources = &context.facts.resources;
    let limit = resources
        .limits_of_all_pods()
        .memory_bytes
        .map(i64::unsigned_abs);
    let of_pods = limit
        .zip(resources.cgroups.root_usage())
        .map(|(limit, used)| Level {
            available: limit.saturating_sub(used.memory_working_set_bytes),
            capacity: limit,
        });
    let (node, image) = (
        host::filesystem(&disks.node),
        host::filesystem(&disks.image),
    );
    let all = [
        (Signal::Memory, host::memory()),
        (Signal::AllocatableMemory, of_pods),
        (Signal::Pids, host::pids()),
        (Signal::NodeFs, node.map(|found| found.bytes)),
        (Signal::NodeFsInodes, node.and_then(|found| found.inodes)),
        (Signal::ImageFs, image.map(|found| found.bytes)),
        (Signal::ImageFsInodes, image.and_then(|found| found.inodes)),
    ];
    let known = all
        .into_iter()
        .filter_map(|(signal, level)| Some((signal, level?)));
    known.collect()
}

/// The `nodefs` signals of the built-in volumes' directory. Empty unless it has a file system of its own.
pub(super) fn volume_disk_levels(context: &NodeContext, disks: &Disks) -> Levels {
    let node_id = host::filesystem(&disks.node).map(|found| found.id);
    let found = host::filesystem(&context.local_volumes.root);
    let Some(own) = found.filter(|found| Some(found.id) != node_id) else {
        return Levels::new();
    };
    let mut levels = Levels::from([(Signal::NodeFs, own.bytes)]);
    levels.extend(own.inodes.map(|level| (Signal::NodeFsInodes, level)));
    levels
}

pub(super) async fn candidates(
    context: &Arc<NodeContext>,
    disks: &Disks,
    signal: Signal,
    pods: Vec<Arc<Pod>>,
) -> Vec<Candidate> {
    // A runtime that is starved must not hold up the eviction that would relieve it.
    let stats = tokio::time::timeout(STATS_TIMEOUT, context.runtime.container_stats()).await;
    let stats = stats.ok().and_then(Result::ok).unwrap_or_else(|| {
        tracing::warn!("failed to read the containers' statistics; ranking pods without them");
        Vec::new()
    });
    let (context, disks) = (context.clone(), disks.clone());
    let measured = tokio::task::spawn_blocking(move || {
        let measure = |pod: Arc<Pod>| {
            let own = Vec::from_iter(stats.iter().filter(|one| one.pod_uid == pod.metadata.uid));
            let cgroup = context.facts.resources.cgroups.pod_usage(&pod);
            let (used, containers) = match signal.pressure() {
                Pressure::Pid => (cgroup.map(|usage| usage.processes), BTreeMap::new()),
                Pressure::Memory => (
                    cgroup.map(|usage| usage.memory_working_set_bytes),
                    own.iter()
                        .map(|one| (one.name.clone(), one.working_set_bytes))
                        .collect(),
                ),
                Pressure::Disk => on_disk(&context, &disks, signal, &pod, &own),
            };
            Candidate {
                pod,
                used,
                containers,
            }
        };
        Vec::from_iter(pods.into_iter().map(measure))
    });
    measured.await.unwrap_or_default()
}

/// The pod's total, and for bytes each container's part.
fn on_disk(
    context: &NodeContext,
    disks: &Disks,
    signal: Signal,
    pod: &Pod,
    stats: &[&ContainerStats],
) -> (Option<u64>, BTreeMap<String, u64>) {
    let inodes = matches!(signal, Signal::NodeFsInodes | Signal::ImageFsInodes);
    let amount = |usage: DiskUsage| if inodes { usage.inodes } else { usage.bytes };
    let files = if disks.holds_volumes(signal) {
        storage::measure(pod, &context.pods_dir, &context.logs_dir)
    } else {
        storage::PodStorage::default()
    };
    let logs = files.logs.into_iter();
    let mut containers = BTreeMap::from_iter(logs.map(|(name, usage)| (name, amount(usage))));
    for one in stats.iter().filter(|_| disks.holds_images(signal)) {
        let layer = if inodes {
            one.rootfs_inodes
        } else {
            one.rootfs_bytes
        };
        let used = containers.entry(one.name.clone()).or_default();
        *used = used.saturating_add(layer);
    }
    let volumes = files.empty_dirs.into_values().map(amount);
    let total = volumes
        .chain(containers.values().copied())
        .fold(0, u64::saturating_add);
    containers.retain(|_, _| !inodes);
    (Some(total), containers)
}
