//! Creates the kubelet's root directory, on a shared mount, so that what a driver mounts in its container appears on the host.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use nix::mount::{MsFlags, mount};

pub(super) fn prepare(root: &Path, subdirectories: &[&str]) -> io::Result<()> {
    for name in subdirectories {
        let mut builder = DirBuilder::new();
        builder
            .recursive(true)
            .mode(0o750)
            .create(root.join(name))?;
    }
    let root = root.canonicalize()?;
    let table = fs::read("/proc/self/mountinfo")?;
    let (is_mount_point, is_shared) = enclosing_mount(&String::from_utf8_lossy(&table), &root);
    if !is_shared && let Err(error) = share(&root, is_mount_point) {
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

/// Whether the mount that has `dir` is at `dir` itself, and whether it is shared.
fn enclosing_mount(table: &str, dir: &Path) -> (bool, bool) {
    let mounts = table.lines().filter_map(|line| {
        let mut fields = line.split(' ').take_while(|field| *field != "-");
        let point = fields.nth(4)?.replace("\\040", " ");
        let is_shared = fields.any(|field| field.starts_with("shared:"));
        dir.starts_with(&point).then_some((point, is_shared))
    });
    // Of several at one path, the last is on top.
    let innermost = mounts.max_by_key(|(point, _)| point.len());
    innermost.map_or((false, false), |(point, is_shared)| {
        (dir == Path::new(&point), is_shared)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_mount_counts() {
        let table = "1 0 8:1 / / rw shared:1 - ext4 /dev/a rw\n\
                     2 1 8:2 / /var rw master:2 - ext4 /dev/b rw\n\
                     3 2 8:2 /k /var/k rw - ext4 /dev/b rw\n\
                     4 3 8:2 /k /var/k rw shared:3 - ext4 /dev/b rw\n";
        for (dir, expected) in [
            ("/srv/k", (false, true)),
            ("/var/kubelet", (false, false)),
            ("/var", (true, false)),
            ("/var/k", (true, true)),
        ] {
            assert_eq!(enclosing_mount(table, Path::new(dir)), expected, "{dir}");
        }
    }
}
