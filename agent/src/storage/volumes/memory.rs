//! The size of an emptyDir in memory, and its in-place resize. The mounted size is read from the kernel, so no record of it is kept.

use std::io;
use std::path::Path;

use nix::sys::statvfs::statvfs;
use types::pod::{EmptyDir, Pod, ResourceRequirements};
use types::quantity::Quantity;

use super::{PodDirs, VolumeError, at, mount_table};
use crate::env::Downward;

/// The least of the volume's limit, the pod's memory limit and the node's allocatable memory, in bytes.
pub(super) fn size(empty: &EmptyDir, downward: &Downward<'_>) -> Option<u64> {
    let sizes = [
        empty.size_limit.as_ref().map(Quantity::value),
        memory_limit(downward.pod),
        Some(downward.allocatable_memory),
    ];
    let least = sizes.into_iter().flatten().filter(|size| *size > 0).min();
    least.map(i64::unsigned_abs)
}

/// A pod without a limit of its own has one only if every container has.
fn memory_limit(pod: &Pod) -> Option<i64> {
    let limit =
        |resources: &ResourceRequirements| resources.limits.get("memory").map(Quantity::value);
    limit(&pod.spec.resources).or_else(|| {
        let (mut running, mut peak) = (0i64, 0);
        for container in &pod.spec.init_containers {
            let together = running.saturating_add(limit(&container.resources)?);
            peak = peak.max(together);
            if container.is_sidecar() {
                running = together;
            }
        }
        for container in &pod.spec.containers {
            running = running.saturating_add(limit(&container.resources)?);
        }
        Some(peak.max(running))
    })
}

/// A mounted volume that has another size than its pod asks for. Sizes are in bytes, and whole pages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SizeChange {
    pub name: String,
    pub mounted: u64,
    wanted: u64,
    used: u64,
}

impl SizeChange {
    pub fn shrinks(&self) -> bool {
        self.wanted < self.mounted
    }

    /// Fails, and changes nothing, if the volume's files would not fit.
    pub fn apply(&self, dirs: &PodDirs) -> Result<(), VolumeError> {
        if self.used > self.wanted {
            return Err(VolumeError::TooFull {
                name: self.name.clone(),
                used: self.used,
                size: self.wanted,
            });
        }

        let dir = dirs.volume(&self.name);
        mount_table::resize_tmpfs(&dir, self.wanted).map_err(at(&dir))
    }
}

/// The changes that bring the pod's volumes to their sizes. A volume that is not mounted yet needs none.
pub fn size_changes(
    dirs: &PodDirs,
    downward: &Downward<'_>,
) -> Result<Vec<SizeChange>, VolumeError> {
    let mut changes = Vec::new();
    for (name, empty) in downward.pod.spec.memory_volumes() {
        let dir = dirs.volume(name);
        if let Some(wanted) = size(empty, downward) {
            changes.extend(size_change(name, &dir, wanted).map_err(at(&dir))?);
        }
    }
    Ok(changes)
}

fn size_change(name: &str, dir: &Path, wanted: u64) -> io::Result<Option<SizeChange>> {
    if !dir.exists() || !mount_table::is_own_file_system(dir)? {
        return Ok(None);
    }

    let stats = statvfs(dir)?;
    let page = stats.fragment_size();
    let change = SizeChange {
        name: name.to_owned(),
        mounted: stats.blocks() * page,
        wanted: wanted.next_multiple_of(page),
        used: (stats.blocks() - stats.blocks_free()) * page,
    };
    Ok((change.mounted != change.wanted).then_some(change))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_tmpfs_is_no_larger_than_the_pod_or_the_node() {
        let memory = |amount: &str| json!({"resources": {"limits": {"memory": amount}}});
        let mut sidecar = memory("5");
        sidecar["restartPolicy"] = json!("Always");
        for (spec, size_limit, expected) in [
            (json!({"containers": [memory("10"), {}]}), None, 100),
            (json!({"containers": [{}]}), Some("500"), 100),
            (json!({"containers": [memory("10")]}), Some("7"), 7),
            (
                json!({"containers": [memory("10"), memory("20")]}),
                None,
                30,
            ),
            (
                json!({"initContainers": [sidecar, memory("40")], "containers": [memory("10")]}),
                Some("50"),
                45,
            ),
            (memory("60"), None, 60),
        ] {
            let pod = Pod::parse(&json!({"spec": spec})).unwrap();
            let downward = Downward {
                allocatable_memory: 100,
                ..Downward::for_tests(&pod)
            };
            let empty = EmptyDir {
                medium: "Memory".to_owned(),
                size_limit: size_limit.map(|size| Quantity::parse(size).unwrap()),
                mode: None,
            };
            assert_eq!(size(&empty, &downward), Some(expected), "{spec}");
        }
    }
}
