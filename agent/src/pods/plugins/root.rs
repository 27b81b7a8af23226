//! Creates the kubelet's root directory, on a shared mount, so that what a driver mounts in its container appears on the host.

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use nix::mount::{MsFlags, mount};

use crate::storage::volumes::enclosing_mount;

pub(super) fn prepare(root: &Path, subdirectories: &[&str]) -> io::Result<()> {
    for name in subdirectories {
        let mut builder = DirBuilder::new();
        builder
            .recursive(true)
            .mode(0o750)
            .create(root.join(name))?;
    }
    let root = root.canonicalize()?;
    let (point, is_shared) = enclosing_mount(&root)?;
    if !is_shared && let Err(error) = share(&root, point == root) {
        tracing::warn!(dir = %root.display(), %error, "failed to make a mount shared; CSI drivers in pods cannot mount volumes");
    }
    Ok(())
}

fn share(dir: &Path, is_mount_point: bool) -> nix::Result<()> {
    let none = None::<&str>;
    if !is_mount_point {
        mount(
            Some(dir),
            dir,
            none,
            MsFlags::MS_BIND | MsFlags::MS_REC,
            none,
        )?;
    }
    mount(none, dir, none, MsFlags::MS_SHARED | MsFlags::MS_REC, none)
}
