//! emptyDir volumes: on disk, in memory, or in huge pages.

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;

use nix::mount::{MsFlags, mount};
use types::pod::{EmptyDir, Pod};
use types::quantity::Quantity;

use super::{VolumeError, at, memory, mount_table};
use crate::env::Downward;

pub(super) fn prepare(
    empty: &EmptyDir,
    dir: &Path,
    fs_group: Option<u32>,
    downward: &Downward<'_>,
) -> Result<(), VolumeError> {
    let mode = mode(empty, fs_group);
    let mut fresh = !dir.exists();
    fs::create_dir_all(dir).map_err(at(dir))?;
    if !empty.medium.is_empty() && !mount_table::is_own_file_system(dir).map_err(at(dir))? {
        if empty.is_in_memory() {
            let size = memory::size(empty, downward);
            let size = size.map_or("50%".to_owned(), |bytes| bytes.to_string());
            mount_table::mount_tmpfs(dir, &format!("mode={mode:o},size={size}"))
                .map_err(at(dir))?;
        } else {
            let options = format!("pagesize={}", page_size(&empty.medium, downward.pod)?);
            let (kind, flags) = (Some("hugetlbfs"), MsFlags::empty());
            mount(Some("nodev"), dir, kind, flags, Some(options.as_str()))
                .map_err(|error| at(dir)(error.into()))?;
        }
        fresh = true;
    }
    if fresh {
        if let Some(group) = fs_group {
            chown(dir, None, Some(group)).map_err(at(dir))?;
        }
        fs::set_permissions(dir, fs::Permissions::from_mode(mode)).map_err(at(dir))?;
    }
    Ok(())
}

/// As in Kubernetes, `fsGroup` adds to the mode: the group gets all rights, and new files get the group.
fn mode(empty: &EmptyDir, fs_group: Option<u32>) -> u32 {
    let default = if empty.is_in_memory() { 0o1777 } else { 0o777 };
    let own = empty.mode.map_or(default, |mode| (mode & 0o1777) as u32);
    own | if fs_group.is_some() { 0o2770 } else { 0 }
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
    fn the_directory_gets_its_mode_once() {
        let pod = Pod::default();
        for (mode, expected) in [(None, 0o777), (Some(0o750), 0o750), (Some(0o1777), 0o1777)] {
            let root = tempfile::tempdir().unwrap();
            let dir = root.path().join("v");
            let empty = EmptyDir {
                mode,
                ..EmptyDir::default()
            };
            let prepared = || {
                prepare(&empty, &dir, None, &Downward::for_tests(&pod)).unwrap();
                fs::metadata(&dir).unwrap().permissions().mode() & 0o7777
            };
            assert_eq!(prepared(), expected);

            fs::set_permissions(&dir, fs::Permissions::from_mode(0o711)).unwrap();
            assert_eq!(prepared(), 0o711, "a container's own change stays");
        }
    }

    #[test]
    fn the_group_of_the_pod_adds_to_the_mode() {
        for (medium, own, expected) in [
            ("", None, 0o2777),
            ("Memory", None, 0o3777),
            ("Memory", Some(0o500), 0o2770),
        ] {
            let empty = EmptyDir {
                medium: medium.to_owned(),
                mode: own,
                size_limit: None,
            };
            assert_eq!(mode(&empty, Some(7)), expected);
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
