//! emptyDir volumes: on disk, in memory, or in huge pages.

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;

use nix::mount::{MsFlags, mount};
use types::pod::{EmptyDir, Pod, ResourceRequirements};
use types::quantity::Quantity;

use super::{VolumeError, at, mount_table};
use crate::env::Downward;

pub(super) fn prepare(
    empty: &EmptyDir,
    dir: &Path,
    fs_group: Option<u32>,
    downward: &Downward<'_>,
) -> Result<(), VolumeError> {
    let mut fresh = !dir.exists();
    fs::create_dir_all(dir).map_err(at(dir))?;
    if !empty.medium.is_empty() && !mount_table::is_own_file_system(dir).map_err(at(dir))? {
        if empty.medium == "Memory" {
            let size = memory_size(empty, downward);
            let size = size.map_or("50%".to_owned(), |bytes| bytes.to_string());
            mount_table::mount_tmpfs(dir, &format!("mode=1777,size={size}")).map_err(at(dir))?;
        } else {
            let options = format!("pagesize={}", page_size(&empty.medium, downward.pod)?);
            let (kind, flags) = (Some("hugetlbfs"), MsFlags::empty());
            mount(Some("nodev"), dir, kind, flags, Some(options.as_str()))
                .map_err(|error| at(dir)(error.into()))?;
        }
        fresh = true;
    }
    if fresh {
        let sticky = if empty.medium == "Memory" { 0o1000 } else { 0 };
        let mode = sticky | if fs_group.is_some() { 0o2777 } else { 0o777 };
        if let Some(group) = fs_group {
            chown(dir, None, Some(group)).map_err(at(dir))?;
        }
        fs::set_permissions(dir, fs::Permissions::from_mode(mode)).map_err(at(dir))?;
    }
    Ok(())
}

/// The least of the volume's limit, the pod's memory limit and the node's allocatable memory, in bytes.
fn memory_size(empty: &EmptyDir, downward: &Downward<'_>) -> Option<i64> {
    let sizes = [
        empty.size_limit.as_ref().map(Quantity::value),
        memory_limit(downward.pod),
        Some(downward.allocatable_memory),
    ];
    sizes.into_iter().flatten().filter(|size| *size > 0).min()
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

/// The size in bytes that the medium names, or the only one that the pod requests.
fn page_size(medium: &str, pod: &Pod) -> Result<i64, VolumeError> {
    let refuse = |why: &str| Err(VolumeError::Invalid(format!("medium {medium:?}: {why}")));
    let bytes = |size: &str| Quantity::parse(size).ok().map(|size| size.value());
    let resources = pod.spec.all_containers().map(|it| &it.resources);
    let resources = resources.chain([&pod.spec.resources]);
    let mut sizes: Vec<i64> = resources
        .flat_map(|it| it.limits.keys())
        .filter_map(|name| bytes(name.strip_prefix("hugepages-")?))
        .collect();
    sizes.sort_unstable();
    sizes.dedup();
    match medium.strip_prefix("HugePages-") {
        Some(named) => sizes.retain(|size| Some(*size) == bytes(named)),
        None if medium == "HugePages" => {}
        None => return refuse("unknown storage medium"),
    }
    match sizes[..] {
        [size] => Ok(size),
        [] => refuse("the pod requests no such huge pages"),
        _ => refuse("the pod requests several page sizes; name one, as in HugePages-2Mi"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn limited(resource: &str, amount: &str) -> Value {
        json!({"resources": {"limits": {resource: amount}}})
    }

    #[test]
    fn a_tmpfs_is_no_larger_than_the_pod_or_the_node() {
        let memory = |amount| limited("memory", amount);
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
            };
            assert_eq!(memory_size(&empty, &downward), Some(expected), "{spec}");
        }
    }

    #[test]
    fn huge_pages_must_be_requested() {
        let (small, large) = (
            limited("hugepages-2Mi", "4Mi"),
            limited("hugepages-1Gi", "1Gi"),
        );
        for (medium, containers, expected) in [
            ("HugePages", json!([small, small]), "2097152"),
            ("HugePages-1Gi", json!([small, large]), "1073741824"),
            ("HugePages", json!([small, large]), "several page sizes"),
            ("HugePages-1Gi", json!([small]), "no such huge pages"),
            ("Tape", json!([small]), "unknown storage medium"),
        ] {
            let pod = Pod::parse(&json!({"spec": {"containers": containers}})).unwrap();
            let found = page_size(medium, &pod).map_or_else(|e| e.to_string(), |it| it.to_string());
            assert!(found.contains(expected), "{medium}: {found}");
        }
    }
}
