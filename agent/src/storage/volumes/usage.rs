//! How a pod's containers use its volumes: which ones at all, and which have another mounted inside them. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use types::pod::Pod;

/// The kubelet does not set up a volume that no container uses, so charts declare volumes whose Secrets do not exist.
pub fn without_unused(mut pod: Pod) -> Pod {
    let mut used = BTreeSet::new();
    for container in pod.spec.all_containers() {
        used.extend(container.volume_mounts.iter().map(|it| it.name.clone()));
        used.extend(container.volume_devices.iter().map(|it| it.name.clone()));
        let files = container
            .env
            .iter()
            .filter_map(|it| it.value_from.as_ref()?.file_key_ref.as_ref());
        used.extend(files.map(|it| it.volume_name.clone()));
    }
    pod.spec
        .volumes
        .retain(|volume| used.contains(&volume.name));
    pod
}

/// By volume name: the paths in it at which a container mounts another volume.
pub(super) fn inner_mount_points(pod: &Pod) -> BTreeMap<&str, BTreeSet<PathBuf>> {
    let mut found: BTreeMap<&str, BTreeSet<PathBuf>> = BTreeMap::new();
    for container in pod.spec.all_containers() {
        let mounts = container
            .volume_mounts
            .iter()
            .filter(|it| it.mount_path.len() < nix::libc::PATH_MAX as usize);
        let mounts = BTreeMap::from_iter(mounts.map(|it| (normalized(&it.mount_path), it)));
        for path in mounts.keys() {
            let Some((outer_path, outer)) = path
                .ancestors()
                .skip(1)
                .find_map(|above| mounts.get_key_value(above))
            else {
                continue;
            };
            let inner = path.trim_prefix(outer_path).to_owned();
            // The volume's own versions have such names.
            if outer.sub_path.is_empty()
                && outer.sub_path_expr.is_empty()
                && !inner.to_string_lossy().starts_with("..")
            {
                found.entry(&outer.name).or_default().insert(inner);
            }
        }
    }
    found
}

/// Relative to the container's root, without `.` and `..`.
fn normalized(path: &str) -> PathBuf {
    let mut clean = PathBuf::new();
    for part in Path::new(path).components() {
        match part {
            Component::Normal(name) => clean.push(name),
            Component::ParentDir => drop(clean.pop()),
            Component::RootDir | Component::CurDir | Component::Prefix(_) => {}
        }
    }
    clean
}
