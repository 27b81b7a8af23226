//! The record of where a claim, an NFS volume or a CSI volume is on this node. With it, a running pod needs no server to restart a
//! container.

use std::fs;
use std::io;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::{PodDirs, VolumeError, at, is_mount_point};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Prepared {
    pub path: PathBuf,
    /// Whether its files may get the pod's group and SELinux label.
    pub is_managed: bool,
    pub is_read_only: bool,
    /// `path` is a block device.
    pub is_block: bool,
    /// `path` was mounted for the pod, and must be mounted again after a reboot.
    pub is_mount: bool,
}

fn file(dirs: &PodDirs, volume_name: &str) -> PathBuf {
    dirs.root().join("claims").join(volume_name)
}

pub fn record_prepared(
    dirs: &PodDirs,
    volume_name: &str,
    prepared: &Prepared,
) -> Result<(), VolumeError> {
    let file = file(dirs, volume_name);
    fs::create_dir_all(dirs.root().join("claims"))
        .and_then(|()| serde_json::to_vec(prepared).map_err(io::Error::other))
        .and_then(|json| fs::write(&file, json))
        .map_err(at(&file))
}

pub(super) fn read(dirs: &PodDirs, volume_name: &str) -> Option<Prepared> {
    let json = fs::read(file(dirs, volume_name)).ok()?;
    let prepared: Prepared = serde_json::from_slice(&json).ok()?;
    (!prepared.is_mount || is_mount_point(&prepared.path).unwrap_or(false)).then_some(prepared)
}

/// The host directory of a prepared volume. None for a block device.
pub fn prepared_dir(dirs: &PodDirs, volume_name: &str) -> Option<PathBuf> {
    let prepared = read(dirs, volume_name)?;
    (!prepared.is_block).then_some(prepared.path)
}

/// Whether any such volume was prepared for the pod.
pub fn has_prepared(dirs: &PodDirs) -> bool {
    file(dirs, "").exists()
}

pub fn is_prepared(dirs: &PodDirs, volume_name: &str) -> bool {
    read(dirs, volume_name).is_some()
}

/// Fails if the path has gone since it was recorded, because the runtime would create an empty directory there.
pub(super) fn find(dirs: &PodDirs, volume_name: &str) -> Result<Prepared, VolumeError> {
    let prepared = read(dirs, volume_name);
    let prepared = prepared.ok_or_else(|| VolumeError::NotMounted(volume_name.to_owned()))?;
    fs::metadata(&prepared.path).map_err(at(&prepared.path))?;
    Ok(prepared)
}
