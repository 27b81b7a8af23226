//! Shows a pod's volumes where the kubelet keeps them, in `ROOT/pods/UID/volumes/PLUGIN/NAME`, for backup tools and other add-ons.
//!
//! They are bind mounts, so the data stays on the data directory's disk. Removal never deletes a directory that has content.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use nix::mount::{MsFlags, mount};
use types::json::text;
use types::local_volume::LocalVolume;
use types::pod::{Pod, Volume};

use super::{PodDirs, VolumeError, at, bound_volume, mount_table, prepared_dir};
use crate::session::objects::Objects;

/// A link in the pod's own directory to its directory below the root.
const LINK: &str = "kubelet";
/// Lists the mount points, which may be among those of CSI drivers.
const MOUNTS: &str = "kubelet-mounts";

/// Call it when the volumes are prepared. Idempotent.
pub fn publish(
    root: &Path,
    dirs: &PodDirs,
    pod: &Pod,
    objects: &Objects,
) -> Result<(), VolumeError> {
    let shown = root.join("pods").join(&pod.metadata.uid);
    let wanted = Vec::from_iter(
        pod.spec
            .volumes
            .iter()
            .filter_map(|it| place(pod, it, dirs, objects)),
    );
    let bind_all = || -> io::Result<()> {
        if fs::read_link(dirs.root().join(LINK)).ok().as_ref() != Some(&shown) {
            withdraw(dirs)?;
            std::os::unix::fs::symlink(&shown, dirs.root().join(LINK))?;
        }
        let mut names = recorded(dirs);
        names.extend(wanted.iter().map(|(name, _)| name.clone()));
        fs::write(dirs.root().join(MOUNTS), Vec::from_iter(names).join("\n"))?;
        fs::create_dir_all(shown.join("volumes"))?;
        let volumes = shown.join("volumes").canonicalize()?;
        let mut mounted = BTreeSet::from_iter(mount_table::mounts_below(&volumes)?);
        for (name, source) in &wanted {
            let target = volumes.join(name);
            if source.is_dir() && mounted.insert(target.clone()) {
                fs::create_dir_all(&target)?;
                mount(
                    Some(source),
                    &target,
                    None::<&str>,
                    MsFlags::MS_BIND,
                    None::<&str>,
                )?;
            }
        }
        Ok(())
    };
    bind_all().map_err(at(&shown))
}

pub(super) fn withdraw(dirs: &PodDirs) -> io::Result<()> {
    let Ok(shown) = fs::read_link(dirs.root().join(LINK)) else {
        return Ok(());
    };
    let remove_empty = |from: &Path| {
        for dir in from.ancestors().take_while(|dir| dir.starts_with(&shown)) {
            let _ = fs::remove_dir(dir);
        }
    };
    for name in recorded(dirs) {
        let target = shown.join("volumes").join(name);
        mount_table::detach(&target);
        remove_empty(&target);
    }
    remove_empty(&shown.join("volumes"));
    fs::remove_file(dirs.root().join(LINK))
}

fn recorded(dirs: &PodDirs) -> BTreeSet<String> {
    let text = fs::read_to_string(dirs.root().join(MOUNTS)).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

/// The volume's path below `volumes`, and its directory. None if the kubelet has no directory for it, or a CSI driver mounts it there.
fn place(
    pod: &Pod,
    volume: &Volume,
    dirs: &PodDirs,
    objects: &Objects,
) -> Option<(String, PathBuf)> {
    let plugins = [
        ("empty-dir", volume.empty_dir.is_some()),
        ("configmap", volume.config_map.is_some()),
        ("secret", volume.secret.is_some()),
        ("projected", volume.projected.is_some()),
        ("downward-api", volume.downward_api.is_some()),
        ("nfs", volume.nfs.is_some()),
    ];
    if let Some((plugin, _)) = plugins.iter().find(|(_, is_used)| *is_used) {
        return Some((
            format!("kubernetes.io~{plugin}/{}", volume.name),
            dirs.volume(&volume.name),
        ));
    }
    let bound = bound_volume(pod, volume, objects).ok()??;
    let (name, has) = (text(&bound["metadata"]["name"]), |source: &str| {
        bound["spec"][source].is_object()
    });
    let below = match LocalVolume::read(&bound) {
        Some(_) if has("csi") => format!("csi/{name}/mount"),
        None if has("nfs") => format!("nfs/{name}"),
        None if !has("local") => return None,
        _ => format!("local-volume/{name}"),
    };
    Some((
        format!("kubernetes.io~{below}"),
        prepared_dir(dirs, &volume.name)?,
    ))
}
