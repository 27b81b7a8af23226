//! The mounts that one attempt of a container gets: its volumes, `/etc/hosts` and the termination message.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use k8s_cri::v1 as cri;
use types::pod::{Container, Pod};

use super::{PodDirs, VolumeError, at, claims, hosts, remove_tree, sub_path};

/// The mount options that this node supports.
#[derive(Debug, Clone, Copy, Default)]
pub struct MountSupport {
    pub recursive_read_only_mounts: bool,
    pub se_linux: bool,
}

/// `expand` resolves `subPathExpr`.
pub fn mounts(
    pod: &Pod,
    container: &Container,
    attempt: u32,
    dirs: &PodDirs,
    node: &MountSupport,
    expand: &dyn Fn(&str) -> String,
) -> Result<Vec<cri::Mount>, VolumeError> {
    let sub_paths = dirs.root().join("subpaths").join(&container.name);
    if sub_paths.exists() {
        remove_tree(&sub_paths)?;
    }
    let mut mounts = Vec::new();
    for (index, mount) in container.volume_mounts.iter().enumerate() {
        let volume = pod
            .spec
            .volumes
            .iter()
            .find(|volume| volume.name == mount.name);
        let volume = volume.ok_or_else(|| VolumeError::NoVolume(mount.name.clone()))?;
        let (mut source, is_writable, may_relabel) = if let Some(host) = &volume.host_path {
            (PathBuf::from(&host.path), true, false)
        } else if volume.claim_name(&pod.metadata.name).is_some() {
            let claim = claims::prepared(dirs, volume)?;
            (claim.path, !claims::is_read_only(volume), claim.is_managed)
        } else {
            // What a container writes into a ConfigMap would be lost at the next change, so it can't.
            (dirs.volume(&volume.name), volume.empty_dir.is_some(), true)
        };
        let sub_path = if mount.sub_path_expr.is_empty() {
            mount.sub_path.clone()
        } else {
            expand(&mount.sub_path_expr)
        };
        if !sub_path.is_empty() {
            fs::create_dir_all(&sub_paths).map_err(at(&sub_paths))?;
            let target = sub_paths.join(index.to_string());
            sub_path::bind(&source, &sub_path, &target)?;
            source = target;
        }
        let propagation = match mount.mount_propagation.as_str() {
            "HostToContainer" => cri::MountPropagation::PropagationHostToContainer,
            "Bidirectional" => cri::MountPropagation::PropagationBidirectional,
            _ => cri::MountPropagation::PropagationPrivate,
        };
        let recursive = matches!(mount.recursive_read_only.as_str(), "Enabled" | "IfPossible");
        mounts.push(cri::Mount {
            container_path: mount.mount_path.clone(),
            host_path: source.to_string_lossy().into_owned(),
            readonly: mount.read_only || !is_writable,
            recursive_read_only: recursive && node.recursive_read_only_mounts,
            selinux_relabel: node.se_linux && may_relabel,
            propagation: propagation.into(),
            ..Default::default()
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
            fs::create_dir_all(dirs.root().join("containers")).map_err(at(&file))?;
            fs::File::create(&file).map_err(at(&file))?;
            // Any user of the container writes to it, as the kubelet has it.
            fs::set_permissions(&file, fs::Permissions::from_mode(0o666)).map_err(at(&file))?;
        }
        mounts.push(file_mount(message_path, &file, node));
    }
    Ok(mounts)
}

fn file_mount(container_path: &str, host_path: &Path, node: &MountSupport) -> cri::Mount {
    cri::Mount {
        container_path: container_path.to_owned(),
        host_path: host_path.to_string_lossy().into_owned(),
        selinux_relabel: node.se_linux,
        ..Default::default()
    }
}
