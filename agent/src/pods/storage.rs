//! Measures a pod's ephemeral storage outside the runtime: its `emptyDir` volumes on disk and its logs.

use std::collections::BTreeMap;
use std::path::Path;

use types::pod::{EmptyDir, Pod};

use crate::runtime::logs;
use crate::storage::volumes::{DiskUsage, PodDirs};

#[derive(Debug, Default)]
pub struct PodStorage {
    /// By volume name.
    pub empty_dirs: BTreeMap<String, DiskUsage>,
    /// By container name.
    pub logs: BTreeMap<String, DiskUsage>,
}

/// The kernel enforces the size of the other media, and counts them as memory or huge pages.
pub fn disk_volumes(pod: &Pod) -> impl Iterator<Item = (&String, &EmptyDir)> {
    let volumes = pod.spec.volumes.iter();
    volumes
        .filter_map(|volume| Some((&volume.name, volume.empty_dir.as_ref()?)))
        .filter(|(_, dir)| dir.medium.is_empty())
}

/// Walks the directories, and so blocks.
pub fn measure(pod: &Pod, pods_dir: &Path, logs_dir: &Path) -> PodStorage {
    let meta = &pod.metadata;
    let dirs = PodDirs::new(pods_dir, &meta.uid);
    let logs = logs::pod_dir(logs_dir, &meta.namespace, &meta.name, &meta.uid);
    let containers = pod.spec.all_containers();
    PodStorage {
        empty_dirs: disk_volumes(pod)
            .map(|(name, _)| (name.clone(), DiskUsage::of(&dirs.volume(name))))
            .collect(),
        logs: containers
            .map(|spec| (spec.name.clone(), DiskUsage::of(&logs.join(&spec.name))))
            .collect(),
    }
}
