//! Refuses to start while this node still runs from another data directory, because each of its pods would then run twice.
//!
//! The evidence is the running processes, so nothing has to be recorded, and a reboot ends the refusal.

use std::path::{Path, PathBuf};

use thiserror::Error;

use super::service::Choice;
use crate::network::cni::Names;
use crate::network::daemon;
use crate::runtime::containerd::{self, Shim};

#[derive(Debug, Error)]
pub enum OtherDirectory {
    #[error(
        "this node still runs from {0}, and a second containerd would start its pods again. Stop them with \
         'reckon agent --remove --data-dir {0}', and only then copy that directory, because an earlier copy lacks their last writes"
    )]
    Known(PathBuf),
    #[error(
        "this node's pods still run under another containerd ({0}), or from a data directory that has since been moved or replaced. \
         Put that directory back and run 'reckon agent --remove' with the earlier flags, or restart the machine. Only then copy the \
         directory, because an earlier copy lacks the pods' last writes"
    )]
    Unknown(PathBuf),
}

/// `data_dir` is canonical.
pub(super) fn check(
    data_dir: &Path,
    names: &Names,
    runtime: &Choice,
) -> Result<(), OtherDirectory> {
    if let Some(other) = daemon::data_dirs(&names.bridge()).find(|dir| dir != data_dir) {
        return Err(OtherDirectory::Known(other));
    }
    if let Choice::External(_) = runtime {
        return Ok(());
    }

    let dir = data_dir.join("containerd");
    // It may be a link to another disk.
    let dir = dir.canonicalize().unwrap_or(dir);
    let socket = containerd::run_dir(&dir, &names.id()).join("containerd.sock");
    let is_ours = |shim: &Shim| shim.socket == socket && shim.has_state_in(&dir.join("state"));
    let cgroup = names.cgroup_parent();
    let foreign = Shim::all().find(|shim| !is_ours(shim) && shim.has_child_in_cgroup(&cgroup));
    let Some(shim) = foreign else {
        return Ok(());
    };

    Err(match shim.data_dir().filter(|dir| dir != data_dir) {
        Some(other) => OtherDirectory::Known(other),
        None => OtherDirectory::Unknown(shim.socket),
    })
}
