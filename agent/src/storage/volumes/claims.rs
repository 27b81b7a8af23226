//! Makes the volume behind each claim of a pod available, and its NFS volumes. Volumes of CSI drivers are left to their drivers.
//!
//! A directory is recorded and containers mount it themselves. An export, a disk or a directory with `mountOptions` is first mounted
//! below the pod's directory.

#[cfg(test)]
mod tests;

use std::fs;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::Value;
use types::json::{entries, items, text};
use types::local_volume::{LocalVolume, State};
use types::pod::{HostPath, NfsVolume, Pod, Volume};

use super::file_system::{FileSystem, format_if_blank};
use super::{
    LocalVolumes, PodDirs, Prepared, VolumeError, apply_fs_group, host_path, prepared,
    record_prepared,
};
use crate::session::objects::{Missing, Objects};

/// The fields of a PersistentVolume's spec that are objects and are not its source.
const NOT_SOURCES: [&str; 3] = ["capacity", "claimRef", "nodeAffinity"];
const DEFAULT_FS_TYPE: &str = "ext4";

fn is_read_only(volume: &Volume) -> bool {
    let claim = volume.persistent_volume_claim.as_ref();
    claim.is_some_and(|claim| claim.read_only)
}

/// Prepares each claim and NFS volume of the pod once. Call it after `prepare`. It may block for minutes.
pub fn prepare_claims(
    dirs: &PodDirs,
    pod: &Pod,
    objects: &Objects,
    local: &LocalVolumes,
) -> Result<(), VolumeError> {
    for volume in &pod.spec.volumes {
        if let Some(record) = prepared::read(dirs, &volume.name) {
            if let Some(path) = local.moved_from(&record.path) {
                record_prepared(dirs, &volume.name, &Prepared { path, ..record })?;
            }
            continue;
        }

        let target = dirs.volume(&volume.name);
        let prepared = if let Some(nfs) = &volume.nfs {
            mount_nfs(nfs, Vec::new(), target)?
        } else if let Some(bound) = bound_volume(pod, volume, objects)? {
            if bound["spec"]["csi"].is_object() && LocalVolume::read(&bound).is_none() {
                continue;
            }
            let claim = Claim {
                name: volume.claim_name(&pod.metadata.name).unwrap_or_default(),
                volume: &bound,
                is_read_only: is_read_only(volume),
                target,
            };
            claim.prepare(local)?
        } else {
            continue;
        };
        if prepared.is_managed && !prepared.is_read_only {
            apply_fs_group(pod, &prepared.path)?;
        }
        record_prepared(dirs, &volume.name, &prepared)?;
    }
    Ok(())
}

/// The PersistentVolume of a claim that the pod may use. `None`: the volume has no claim.
pub fn bound_volume(
    pod: &Pod,
    volume: &Volume,
    objects: &Objects,
) -> Result<Option<Arc<Value>>, VolumeError> {
    let Some(name) = volume.claim_name(&pod.metadata.name) else {
        return Ok(None);
    };
    let refuse = |why: &str| VolumeError::Claim(name.clone(), why.to_owned());
    let claim = objects.claim(&pod.metadata.namespace, &name)?;
    check_claim(&claim, pod, volume).map_err(refuse)?;
    let bound = objects.persistent_volume(text(&claim["spec"]["volumeName"]))?;
    if bound["spec"]["claimRef"]["uid"] != claim["metadata"]["uid"] {
        return Err(refuse("its volume is not bound to it"));
    }
    Ok(Some(bound))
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

fn mount_nfs(
    nfs: &NfsVolume,
    options: Vec<String>,
    target: PathBuf,
) -> Result<Prepared, VolumeError> {
    FileSystem::nfs(nfs, options).mount(&target)?;
    Ok(Prepared {
        path: target,
        is_read_only: nfs.read_only,
        is_mount: true,
        ..Prepared::default()
    })
}

struct Claim<'a> {
    name: String,
    /// The PersistentVolume.
    volume: &'a Value,
    is_read_only: bool,
    /// Where to mount it, if that is needed.
    target: PathBuf,
}

impl Claim<'_> {
    fn refuse<T>(&self, why: &str) -> Result<T, VolumeError> {
        let why = format!("volume {}: {why}", text(&self.volume["metadata"]["name"]));
        Err(VolumeError::Claim(self.name.clone(), why))
    }

    fn options(&self) -> Vec<String> {
        let options = items(&self.volume["spec"]["mountOptions"]).iter();
        options.map(|option| text(option).to_owned()).collect()
    }

    fn at(&self, path: &Path, is_managed: bool) -> Prepared {
        Prepared {
            path: path.to_owned(),
            is_managed,
            is_read_only: self.is_read_only,
            is_mount: path == self.target,
            ..Prepared::default()
        }
    }

    fn prepare(&self, local: &LocalVolumes) -> Result<Prepared, VolumeError> {
        let spec = &self.volume["spec"];
        if let Some(path) = spec["local"]["path"].as_str() {
            return self.local(path);
        }
        if spec["volumeMode"] == "Block" {
            return self.refuse("volumeMode Block is not supported for this source");
        }
        if spec["nfs"].is_object() {
            let nfs = NfsVolume {
                server: text(&spec["nfs"]["server"]).to_owned(),
                path: text(&spec["nfs"]["path"]).to_owned(),
                read_only: self.is_read_only || spec["nfs"]["readOnly"] == true,
            };
            return mount_nfs(&nfs, self.options(), self.target.clone());
        }
        let built_in = LocalVolume::read(self.volume);
        if built_in.is_none() && !spec["hostPath"].is_object() {
            let is_source = |(field, value): &(&String, &Value)| {
                value.is_object() && !NOT_SOURCES.contains(&field.as_str())
            };
            let source = entries(spec).find(is_source).map_or("", |(field, _)| field);
            return self.refuse(&format!(
                "the source {source} is not supported; use a CSI driver"
            ));
        }
        if !self.options().is_empty() {
            return self.refuse("mountOptions are not supported for this source");
        }
        if let Some(built_in) = built_in {
            return self.built_in(&built_in, local);
        }
        let host = HostPath {
            path: text(&spec["hostPath"]["path"]).to_owned(),
            kind: text(&spec["hostPath"]["type"]).to_owned(),
        };
        host_path(&host)?;
        Ok(self.at(Path::new(&host.path), false))
    }

    fn built_in(
        &self,
        volume: &LocalVolume,
        local: &LocalVolumes,
    ) -> Result<Prepared, VolumeError> {
        let path = local.path(&volume.id)?;
        if volume.state == State::Requested {
            let name = text(&self.volume["metadata"]["name"]).to_owned();
            return Err(Missing::NotYet("the directory of volume", name).into());
        }
        if !path.is_dir() {
            let (node, path) = (&volume.node, path.display());
            return self.refuse(&format!(
                "its data is not here; it was in {path} on node {node}"
            ));
        }
        Ok(self.at(&path, true))
    }

    /// A directory or a block device.
    fn local(&self, name: &str) -> Result<Prepared, VolumeError> {
        let (spec, path) = (&self.volume["spec"], Path::new(name));
        let is_device = fs::metadata(path).is_ok_and(|it| it.file_type().is_block_device());
        if spec["volumeMode"] == "Block" {
            if !is_device {
                return self.refuse(&format!("{name} is not a block device on this node"));
            }
            return Ok(Prepared {
                is_block: true,
                ..self.at(path, false)
            });
        }
        let options = self.options();
        let is_read_only = self.is_read_only || options.iter().any(|option| option == "ro");
        let file_system = if is_device {
            let kind = spec["local"]["fsType"].as_str().filter(|it| !it.is_empty());
            let kind = kind.unwrap_or(DEFAULT_FS_TYPE);
            if !is_read_only {
                format_if_blank(path, kind)?;
            }
            FileSystem::disk(name, kind, options)
        } else if !path.is_dir() {
            return self.refuse(&format!(
                "{name} is not a directory on this node, nor a block device"
            ));
        } else if options.is_empty() {
            return Ok(self.at(path, true));
        } else {
            FileSystem::bind(path, options)
        };
        file_system.mount(&self.target)?;
        Ok(Prepared {
            is_read_only,
            ..self.at(&self.target, true)
        })
    }
}
