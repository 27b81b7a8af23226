//! Sets up a pod's volumes (emptyDir, hostPath, configMap, secret, projected, downwardAPI, image, NFS, claims), /etc/hosts and the termination message.
//!
//! Each pod has one directory, under a parent that only root can enter; cleanup unmounts and removes it. These functions block on the
//! disk, so call them off the async threads.

pub mod atomic;
mod claims;
mod command;
mod container_mounts;
mod disk_usage;
mod empty_dir;
mod env_file;
mod file_budget;
mod file_system;
pub mod hosts;
mod image;
mod kept;
mod kubelet_layout;
mod local;
pub mod memory;
mod mount_table;
mod ownership;
mod prepared;
mod sources;
mod sub_path;
mod token_files;
mod usage;

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};

use thiserror::Error;
use types::pod::{HostPath, Volume};

use crate::env::{Downward, EnvError};
use crate::session::objects::{Missing, Objects};
use crate::session::tokens::PodTokens;
pub use claims::{bound_volume, prepare_claims};
pub use container_mounts::{MountSupport, devices, mounts};
pub use disk_usage::{DiskUsage, disk_usage};
pub use env_file::env_file_value;
use file_budget::FileBudget;
pub use image::{Ctr, ImageSupport};
pub use kubelet_layout::publish;
pub use local::{LocalVolumes, Orders};
pub use mount_table::{
    enclosing_mount, is_mount_point, mounts_below, unmount_below, unmount_below_except,
};
pub use ownership::apply_fs_group;
pub use prepared::{Prepared, has_prepared, is_prepared, prepared_dir, record_prepared};
pub use usage::without_unused;

#[derive(Debug, Error)]
pub enum VolumeError {
    #[error(transparent)]
    Missing(#[from] Missing),
    #[error(transparent)]
    Downward(#[from] EnvError),
    #[error("hostPath type check failed: {0}")]
    HostPath(String),
    #[error("volume {0:?}: this kind of volume is not supported")]
    Unsupported(String),
    #[error("PersistentVolumeClaim {0:?}: {1}")]
    Claim(String, String),
    #[error("volume {0:?}: failed to fetch {1}: {2}")]
    Fetch(String, &'static str, String),
    #[error("volume mount {0:?} does not match any volume of the pod")]
    NoVolume(String),
    #[error("volume {0:?} is not mounted")]
    NotMounted(String),
    /// The pod asks for something that cannot be done.
    #[error("{0}")]
    Invalid(String),
    #[error("{0} failed: {1}")]
    Program(String, String),
    #[error(
        "failed to resize volume {name}: its files take {used} bytes, more than the new size of {size}"
    )]
    TooFull { name: String, used: u64, size: u64 },
    #[error("path {0:?} is outside its volume")]
    Escapes(String),
    #[error("{path}: {error}")]
    Io { path: PathBuf, error: io::Error },
}

/// Adds the path to an I/O error.
fn at(path: &Path) -> impl FnOnce(io::Error) -> VolumeError + '_ {
    move |error| VolumeError::Io {
        path: path.to_owned(),
        error,
    }
}

/// Where a pod's files are.
#[derive(Debug, Clone)]
pub struct PodDirs {
    root: PathBuf,
}

impl PodDirs {
    pub fn new(pods: &Path, uid: &str) -> Self {
        PodDirs {
            root: pods.join(uid),
        }
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    pub fn volume(&self, name: &str) -> PathBuf {
        self.root.join("volumes").join(name)
    }

    pub fn etc_hosts(&self) -> PathBuf {
        self.root.join("etc-hosts")
    }

    /// Exists if the pod's storage and pod-level limits are enforced. They are not for a pod that an earlier release started without them,
    /// so that an upgrade kills nothing.
    pub fn limits_marker(&self) -> PathBuf {
        self.root.join("limits-enforced")
    }

    /// Whether an earlier release set up the pod, and ignored the fields that Kubernetes 1.38 has enabled.
    pub fn predates_new_fields(&self) -> bool {
        self.containers().exists() && !self.new_fields_marker().exists()
    }

    fn new_fields_marker(&self) -> PathBuf {
        self.root.join("fields-1.38")
    }

    /// Every release creates it before the pod's first volume.
    fn containers(&self) -> PathBuf {
        self.root.join("containers")
    }

    fn create(&self) -> io::Result<()> {
        if self.containers().exists() {
            return Ok(());
        }

        fs::create_dir_all(&self.root)?;
        fs::write(self.new_fields_marker(), "")?;
        fs::create_dir_all(self.containers())
    }

    pub fn termination(&self, container: &str, attempt: u32) -> PathBuf {
        self.containers()
            .join(format!("{container}-{attempt}.termination"))
    }
}

/// Creates a directory that only its owner can enter, or restricts an existing one.
pub fn create_private_dir(dir: &Path) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    fs::set_permissions(dir, fs::Permissions::from_mode(0o700))
}

/// Makes the volumes that need no other program, or brings them up to date. A volume that fails does not hold up the others; the first error is returned.
/// `in_use`: containers may have the volumes mounted.
pub fn prepare(
    dirs: &PodDirs,
    objects: &Objects,
    tokens: &PodTokens,
    downward: &Downward<'_>,
    in_use: bool,
) -> Result<(), VolumeError> {
    if let Some(pods) = dirs.root.parent() {
        create_private_dir(pods).map_err(at(pods))?;
    }
    dirs.create().map_err(at(&dirs.root))?;
    let (mut outcome, mut budget) = (Ok(()), FileBudget::default());
    let mut inner = usage::inner_mount_points(downward.pod);
    for volume in &downward.pod.spec.volumes {
        outcome = outcome.and(prepare_one(
            (
                volume,
                inner.remove(volume.name.as_str()).unwrap_or_default(),
            ),
            dirs,
            objects,
            tokens,
            downward,
            in_use,
            &mut budget,
        ));
    }
    outcome
}

fn prepare_one(
    (volume, mount_points): (&Volume, BTreeSet<PathBuf>),
    dirs: &PodDirs,
    objects: &Objects,
    tokens: &PodTokens,
    downward: &Downward<'_>,
    in_use: bool,
    budget: &mut FileBudget,
) -> Result<(), VolumeError> {
    let dir = dirs.volume(&volume.name);
    let fs_group = ownership::fs_group(downward.pod);
    if let Some(empty) = &volume.empty_dir {
        return empty_dir::prepare(empty, &dir, fs_group, downward);
    }
    if let Some(host) = &volume.host_path {
        return host_path(host);
    }
    if volume.claim_name(&downward.pod.metadata.name).is_some()
        || volume.nfs.is_some()
        || volume.image.is_some()
        || volume.csi.is_some()
    {
        return Ok(());
    }
    let mut files = sources::files(volume, objects, downward, budget)?
        .ok_or_else(|| VolumeError::Unsupported(volume.name.clone()))?;
    let added = token_files::add(volume, downward.pod, tokens, &dir, in_use, &mut files)?;
    if added == token_files::Outcome::KeepVolume {
        return Ok(());
    }
    fs::create_dir_all(&dir).map_err(at(&dir))?;
    if volume.config_map.is_none() {
        keep_in_memory(&dir, in_use).map_err(at(&dir))?;
    }
    // The runtime cannot create them, because it mounts this volume read-only. A file that exists can be mounted over.
    for point in mount_points.iter().filter(|it| {
        !it.ancestors()
            .any(|path| files.contains_key(&*path.to_string_lossy()))
    }) {
        budget.charge(&point.to_string_lossy(), &[])?;
        atomic::create_mount_point(&dir, point, fs_group).map_err(at(&dir))?;
    }
    atomic::write(&dir, &files, fs_group).map_err(at(&dir))
}

/// Mounts a tmpfs on `dir`, so that Secrets never reach the disk.
fn keep_in_memory(dir: &Path, in_use: bool) -> io::Result<()> {
    // An earlier release kept these files on disk. Running containers would not see a tmpfs mounted over them, and so no update.
    if mount_table::is_own_file_system(dir)? || (in_use && dir.join("..data").exists()) {
        return Ok(());
    }
    fs::remove_dir_all(dir)?;
    fs::create_dir(dir)?;
    mount_table::mount_tmpfs(dir, "mode=0755")
}

fn host_path(host: &HostPath) -> Result<(), VolumeError> {
    let path = Path::new(&host.path);
    let kind = fs::metadata(path).ok().map(|metadata| metadata.file_type());
    let refuse = |what: &str| {
        Err(VolumeError::HostPath(format!(
            "{} is not {what}",
            host.path
        )))
    };
    match (host.kind.as_str(), kind) {
        ("DirectoryOrCreate", None) => fs::create_dir_all(path).map_err(at(path)),
        ("FileOrCreate", None) => fs::File::create(path).map(drop).map_err(at(path)),
        ("Directory" | "DirectoryOrCreate", Some(kind)) if kind.is_dir() => Ok(()),
        ("File" | "FileOrCreate", Some(kind)) if kind.is_file() => Ok(()),
        ("Socket", Some(kind)) if kind.is_socket() => Ok(()),
        ("CharDevice", Some(kind)) if kind.is_char_device() => Ok(()),
        ("BlockDevice", Some(kind)) if kind.is_block_device() => Ok(()),
        ("Directory" | "DirectoryOrCreate", _) => refuse("a directory"),
        ("File" | "FileOrCreate", _) => refuse("a file"),
        ("Socket", _) => refuse("a socket file"),
        ("CharDevice", _) => refuse("a character device"),
        ("BlockDevice", _) => refuse("a block device"),
        // Unset: no check, as in Kubernetes; a path that is not there becomes a directory.
        (_, Some(_)) => Ok(()),
        (_, None) => fs::create_dir_all(path).map_err(at(path)),
    }
}

/// Unmounts and removes all of the pod's files. Nothing there is fine.
pub fn clean_up(dirs: &PodDirs) -> Result<(), VolumeError> {
    kubelet_layout::withdraw(dirs).map_err(at(&dirs.root))?;
    remove_tree(&dirs.root)
}

fn remove_tree(dir: &Path) -> Result<(), VolumeError> {
    unmount_below(dir).map_err(at(dir))?;
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(at(dir)(error)),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
