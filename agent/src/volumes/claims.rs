//! Finds the host directory behind each claim of a pod: a built-in volume, or a `local` or `hostPath` PersistentVolume.
//!
//! The result is recorded in a file of the pod's, and containers mount the directory itself. Nothing of a persistent volume is therefore
//! below the pod's directory, apart from a subPath's bind mount, and a running pod needs no server to restart a container.

#[cfg(test)]
mod tests;

use std::fs;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use types::json::{entries, items, text};
use types::local_volume::{LocalVolume, State};
use types::pod::{HostPath, Pod, Volume};

use super::{LocalVolumes, PodDirs, VolumeError, at, host_path, ownership};
use crate::objects::{Missing, Objects};

/// The fields of a PersistentVolume's spec that are objects and are not its source.
const NOT_SOURCES: [&str; 3] = ["capacity", "claimRef", "nodeAffinity"];

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ClaimMount {
    pub path: PathBuf,
    /// False for a `hostPath`, whose files keep their owner and their SELinux label.
    pub is_managed: bool,
}

fn record(dirs: &PodDirs, volume: &Volume) -> PathBuf {
    dirs.root().join("claims").join(&volume.name)
}

pub(super) fn is_read_only(volume: &Volume) -> bool {
    let claim = volume.persistent_volume_claim.as_ref();
    claim.is_some_and(|claim| claim.read_only)
}

fn read(record: &Path) -> Option<ClaimMount> {
    serde_json::from_slice(&fs::read(record).ok()?).ok()
}

/// What `prepare_claims` found. It fails if the directory has gone since, because the runtime would create an empty one.
pub(super) fn prepared(dirs: &PodDirs, volume: &Volume) -> Result<ClaimMount, VolumeError> {
    let mount = read(&record(dirs, volume));
    let mount = mount.ok_or_else(|| VolumeError::NoVolume(volume.name.clone()))?;
    fs::metadata(&mount.path).map_err(at(&mount.path))?;
    Ok(mount)
}

/// Prepares each claim of the pod once. Call it after `prepare`.
pub fn prepare_claims(
    dirs: &PodDirs,
    pod: &Pod,
    objects: &Objects,
    local: &LocalVolumes,
) -> Result<(), VolumeError> {
    for volume in &pod.spec.volumes {
        let record = record(dirs, volume);
        let name = volume.claim_name(&pod.metadata.name);
        let Some(name) = name.filter(|_| read(&record).is_none()) else {
            continue;
        };
        let refuse = |why: String| VolumeError::Claim(name.clone(), why);
        let claim = objects.claim(&pod.metadata.namespace, &name)?;
        check_claim(&claim, pod, volume).map_err(|why| refuse(why.to_owned()))?;
        let bound = objects.persistent_volume(text(&claim["spec"]["volumeName"]))?;
        if bound["spec"]["claimRef"]["uid"] != claim["metadata"]["uid"] {
            return Err(refuse("its volume is not bound to it".to_owned()));
        }
        let mount = locate(&bound, local, &refuse)?;
        let context = &pod.spec.security_context;
        let group = context.fs_group.and_then(|group| u32::try_from(group).ok());
        if let Some(group) = group.filter(|_| mount.is_managed && !is_read_only(volume)) {
            let only_on_mismatch = context.fs_group_change_policy == "OnRootMismatch";
            ownership::apply(&mount.path, group, only_on_mismatch).map_err(at(&mount.path))?;
        }
        let json = serde_json::to_vec(&mount).map_err(|error| refuse(error.to_string()))?;
        let written = fs::create_dir_all(dirs.root().join("claims"));
        written
            .and_then(|()| fs::write(&record, json))
            .map_err(at(&record))?;
    }
    Ok(())
}

fn check_claim(claim: &Value, pod: &Pod, volume: &Volume) -> Result<(), &'static str> {
    let mut owners = items(&claim["metadata"]["ownerReferences"]).iter();
    let is_pods = |owner: &Value| owner["controller"] == true && owner["uid"] == *pod.metadata.uid;
    if volume.ephemeral.is_some() && !owners.any(is_pods) {
        return Err("it was not created for this pod");
    }
    if !claim["metadata"]["deletionTimestamp"].is_null() {
        return Err("it is being deleted");
    }
    match text(&claim["status"]["phase"]) {
        "Bound" => Ok(()),
        "Lost" => Err("it has lost its volume"),
        _ => Err("it is not bound"),
    }
}

fn locate(
    volume: &Value,
    local: &LocalVolumes,
    refuse: &dyn Fn(String) -> VolumeError,
) -> Result<ClaimMount, VolumeError> {
    let (name, spec) = (text(&volume["metadata"]["name"]), &volume["spec"]);
    let unsupported = |what: &str| refuse(format!("volume {name}: {what}"));
    let (path, is_managed) = if let Some(built_in) = LocalVolume::read(volume) {
        let path = local.path(&built_in.id)?;
        if built_in.state == State::Requested {
            return Err(Missing::NotYet("the directory of volume", name.to_owned()).into());
        }
        if !path.is_dir() {
            let (node, path) = (built_in.node, path.display());
            return Err(unsupported(&format!(
                "its data is not here; it was in {path} on node {node}"
            )));
        }
        (path, true)
    } else if let Some(path) = spec["local"]["path"].as_str() {
        if !Path::new(path).is_dir() {
            return Err(unsupported(&format!(
                "{path} is not a directory on this node"
            )));
        }
        (path.into(), true)
    } else if let Some(path) = spec["hostPath"]["path"].as_str() {
        (path.into(), false)
    } else {
        let is_source = |(field, value): &(&String, &Value)| {
            value.is_object() && !NOT_SOURCES.contains(&field.as_str())
        };
        let source = entries(spec).find(is_source).map_or("", |(field, _)| field);
        return Err(unsupported(&format!(
            "the source {source} is not supported; only the built-in class, local and hostPath are"
        )));
    };
    if spec["volumeMode"] == "Block" {
        return Err(unsupported("volumeMode Block is not supported"));
    }
    if !items(&spec["mountOptions"]).is_empty() {
        return Err(unsupported("mountOptions are not supported"));
    }
    if !is_managed {
        host_path(&HostPath {
            path: text(&spec["hostPath"]["path"]).to_owned(),
            kind: text(&spec["hostPath"]["type"]).to_owned(),
        })?;
    }
    Ok(ClaimMount { path, is_managed })
}
