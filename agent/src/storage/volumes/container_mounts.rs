//! The mounts and devices that one attempt of a container gets: its volumes, `/etc/hosts` and the termination message.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use agent_protocol::cri;
use serde_json::{Value, json};
use types::pod::{Container, Pod, Volume, VolumeMount};

use super::sub_path::{self, IfMissing};
use super::{PodDirs, Prepared, VolumeError, at, hosts, image, mount_table, prepared, remove_tree};

/// The mount options that this node supports.
#[derive(Debug, Clone, Copy, Default)]
pub struct MountSupport {
    pub recursive_read_only_mounts: bool,
    pub se_linux: bool,
    /// The runtime mounts image volumes, not the agent.
    pub runtime_mounts_images: bool,
}

impl MountSupport {
    fn is_recursive(&self, mount: &VolumeMount) -> bool {
        let is_wanted = matches!(mount.recursive_read_only.as_str(), "Enabled" | "IfPossible");
        is_wanted && mount.read_only && self.recursive_read_only_mounts
    }

    /// `volumeMounts` of the container's status.
    pub fn statuses(&self, container: &Container) -> Vec<Value> {
        let status = |mount: &VolumeMount| {
            let mut status = json!({"name": mount.name, "mountPath": mount.mount_path});
            if mount.read_only {
                status["readOnly"] = json!(true);
                status["recursiveReadOnly"] = if self.is_recursive(mount) {
                    json!("Enabled")
                } else {
                    json!("Disabled")
                };
            }
            status
        };
        container.volume_mounts.iter().map(status).collect()
    }
}

/// `env` is the container's environment, for `subPathExpr`.
pub fn mounts(
    pod: &Pod,
    container: &Container,
    attempt: u32,
    dirs: &PodDirs,
    node: &MountSupport,
    env: &[(String, String)],
) -> Result<Vec<cri::Mount>, VolumeError> {
    let sub_paths = dirs.root().join("subpaths").join(&container.name);
    if sub_paths.exists() {
        remove_tree(&sub_paths)?;
    }
    let mut mounts = Vec::new();
    for (index, mount) in container.volume_mounts.iter().enumerate() {
        let volume = pod.spec.volumes.iter().find(|it| it.name == mount.name);
        let volume = volume.ok_or_else(|| VolumeError::NoVolume(mount.name.clone()))?;
        let sub_path = sub_path_of(mount, env)?;
        let container_path = Path::new("/").join(&mount.mount_path);
        let mut config = cri::Mount {
            container_path: container_path.to_string_lossy().into_owned(),
            ..Default::default()
        };
        if volume.image.is_some() && node.runtime_mounts_images {
            config.image = Some(runtime_image(dirs, volume, &sub_path)?);
            config.readonly = true;
            mounts.push(config);
            continue;
        }
        let mut source = source(dirs, volume)?;
        config.set_propagation(match mount.mount_propagation.as_str() {
            "HostToContainer" => cri::MountPropagation::PropagationHostToContainer,
            "Bidirectional" => cri::MountPropagation::PropagationBidirectional,
            _ => cri::MountPropagation::PropagationPrivate,
        });
        // The runtime propagates only from a shared mount. The host's own directories are left as they are.
        if config.propagation() != cri::MountPropagation::PropagationPrivate
            && source.path.starts_with(dirs.root())
        {
            mount_table::make_shared(&source.path).map_err(at(&source.path))?;
        }
        if !sub_path.is_empty() {
            fs::create_dir_all(&sub_paths).map_err(at(&sub_paths))?;
            let target = sub_paths.join(index.to_string());
            let if_missing = match volume.image {
                Some(_) => IfMissing::Fail,
                None => IfMissing::Create,
            };
            sub_path::bind(&source.path, &sub_path, &target, if_missing)?;
            source.path = target;
        }
        mounts.push(cri::Mount {
            host_path: source.path.to_string_lossy().into_owned(),
            readonly: mount.read_only || source.is_read_only,
            recursive_read_only: node.is_recursive(mount),
            selinux_relabel: node.se_linux && source.is_managed,
            ..config
        });
    }
    let mounted =
        |path: &str, mounts: &[cri::Mount]| mounts.iter().any(|mount| mount.container_path == path);
    if hosts::is_managed(pod) && !mounted("/etc/hosts", &mounts) {
        mounts.push(file_mount("/etc/hosts", &dirs.etc_hosts(), node));
    }
    let message_path = container
        .termination_message_path
        .as_deref()
        .unwrap_or("/dev/termination-log");
    if !message_path.is_empty() && !mounted(message_path, &mounts) {
        let file = dirs.termination(&container.name, attempt);
        if !file.exists() {
            fs::create_dir_all(dirs.containers()).map_err(at(&file))?;
            fs::File::create(&file).map_err(at(&file))?;
            // Any user of the container writes to it, as the kubelet has it.
            fs::set_permissions(&file, fs::Permissions::from_mode(0o666)).map_err(at(&file))?;
        }
        mounts.push(file_mount(message_path, &file, node));
    }
    Ok(mounts)
}

/// The container's `volumeDevices`.
pub fn devices(container: &Container, dirs: &PodDirs) -> Result<Vec<cri::Device>, VolumeError> {
    let mut devices = Vec::new();
    for device in &container.volume_devices {
        let source = prepared::find(dirs, &device.name)?;
        if !source.is_block {
            return Err(VolumeError::Invalid(format!(
                "volume {} has volumeMode Filesystem, but is specified in volumeDevices",
                device.name
            )));
        }
        devices.push(cri::Device {
            container_path: device.device_path.clone(),
            host_path: source.path.to_string_lossy().into_owned(),
            permissions: if source.is_read_only { "r" } else { "mrw" }.to_owned(),
        });
    }
    Ok(devices)
}

fn source(dirs: &PodDirs, volume: &Volume) -> Result<Prepared, VolumeError> {
    let at = |path: PathBuf, is_read_only, is_managed| Prepared {
        path,
        is_managed,
        is_read_only,
        ..Prepared::default()
    };
    let own = dirs.volume(&volume.name);
    if let Some(host) = &volume.host_path {
        return Ok(at(PathBuf::from(&host.path), false, false));
    }
    if volume.empty_dir.is_some() {
        return Ok(at(own, false, true));
    }
    if volume.image.is_some() {
        return Ok(at(own, true, false));
    }
    // What a container wrote into these would be lost at the next change.
    if volume.config_map.is_some()
        || volume.secret.is_some()
        || volume.downward_api.is_some()
        || volume.projected.is_some()
    {
        return Ok(at(own, true, true));
    }
    let source = prepared::find(dirs, &volume.name)?;
    if source.is_block {
        return Err(VolumeError::Invalid(format!(
            "volume {} has volumeMode Block, but is specified in volumeMounts",
            volume.name
        )));
    }
    Ok(source)
}

fn runtime_image(
    dirs: &PodDirs,
    volume: &Volume,
    sub_path: &str,
) -> Result<cri::ImageSpec, VolumeError> {
    if !sub_path.is_empty() {
        return Err(VolumeError::Invalid(format!(
            "volume {:?}: a subPath of an image needs the agent's own containerd",
            volume.name
        )));
    }
    let reference = volume.image.as_ref().map(|it| it.reference.clone());
    Ok(cri::ImageSpec {
        image: image::provided(dirs, &volume.name)?,
        user_specified_image: reference.unwrap_or_default(),
        ..Default::default()
    })
}

/// Every variable in a `subPathExpr` must have a value, or pods would share a directory that is meant for one.
fn sub_path_of(mount: &VolumeMount, env: &[(String, String)]) -> Result<String, VolumeError> {
    if mount.sub_path_expr.is_empty() {
        return Ok(mount.sub_path.clone());
    }
    let missing = RefCell::new(BTreeSet::new());
    let expanded = crate::env::expand(&mount.sub_path_expr, &|name| {
        let found = env.iter().find(|it| it.0 == name && !it.1.is_empty());
        if found.is_none() {
            missing.borrow_mut().insert(name.to_owned());
        }
        found.map(|it| it.1.clone())
    })?;
    if expanded.len() > nix::libc::PATH_MAX as usize {
        return Err(VolumeError::Invalid(
            "subPathExpr expands to more than a path may have".to_owned(),
        ));
    }
    let missing = Vec::from_iter(missing.into_inner());
    if !missing.is_empty() {
        let why = format!("missing value for {}", missing.join(", "));
        return Err(VolumeError::Invalid(why));
    }
    Ok(expanded)
}

fn file_mount(container_path: &str, host_path: &Path, node: &MountSupport) -> cri::Mount {
    cri::Mount {
        container_path: container_path.to_owned(),
        host_path: host_path.to_string_lossy().into_owned(),
        selinux_relabel: node.se_linux,
        ..Default::default()
    }
}
