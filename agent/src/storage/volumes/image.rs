//! Image volumes (KEP-4639). With its own containerd, the agent mounts a read-only view of the image with `ctr`, which works with
//! every version and with `subPath`. Any other runtime is asked through CRI.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{PodDirs, VolumeError, at, command, is_mount_point, unmount_below};

/// How this node mounts images.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum ImageSupport {
    #[default]
    Unsupported,
    Cri,
    Ctr(Ctr),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ctr {
    pub program: PathBuf,
    pub socket: PathBuf,
    pub snapshotter: String,
}

impl ImageSupport {
    /// For a runtime that the agent does not manage: `containerd://2.1.4`. CRI has no feature flag for it, and an older runtime
    /// ignores the request's field.
    pub fn of_version(runtime_version: &str) -> Self {
        let (name, version) = runtime_version.split_once("://").unwrap_or_default();
        let mut numbers = version.split('.').map(|it| it.parse().unwrap_or(0u32));
        let version = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
        match name {
            "containerd" if version >= (2, 1) => ImageSupport::Cri,
            "cri-o" if version >= (1, 31) => ImageSupport::Cri,
            _ => ImageSupport::Unsupported,
        }
    }

    /// Whether the volume has its image. It keeps that image until the pod is gone, whatever its tag names later.
    pub fn is_ready(&self, dirs: &PodDirs, volume_name: &str) -> bool {
        matches!(self, ImageSupport::Ctr(_))
            && is_mount_point(&dirs.volume(volume_name)).unwrap_or(false)
    }

    /// Gives the volume an image that is on the node. Blocks.
    pub fn provide(
        &self,
        dirs: &PodDirs,
        volume_name: &str,
        image_id: &str,
    ) -> Result<(), VolumeError> {
        if *self == ImageSupport::Unsupported {
            return Err(VolumeError::Invalid(format!(
                "volume {volume_name:?}: image volumes need containerd 2.1 or CRI-O 1.31, or the agent's own containerd"
            )));
        }
        // First, so that `release` finds what a crash leaves.
        let record = records(dirs).join(volume_name);
        fs::create_dir_all(records(dirs))
            .and_then(|()| fs::write(&record, image_id))
            .map_err(at(&record))?;
        match self {
            ImageSupport::Ctr(ctr) => ctr.mount(image_id, &dirs.volume(volume_name)),
            _ => Ok(()),
        }
    }

    /// Unmounts the pod's volumes and frees their images. Call it before `clean_up`. Blocks.
    pub fn release(&self, dirs: &PodDirs) -> Result<(), VolumeError> {
        let (ImageSupport::Ctr(ctr), Ok(records)) = (self, fs::read_dir(records(dirs))) else {
            return Ok(());
        };
        unmount_below(dirs.root()).map_err(at(dirs.root()))?;
        for record in records.flatten() {
            ctr.remove(&dirs.volume(&record.file_name().to_string_lossy()))?;
        }
        Ok(())
    }
}

fn records(dirs: &PodDirs) -> PathBuf {
    dirs.root().join("images")
}

/// The id of the image that `provide` gave the volume.
pub(super) fn provided(dirs: &PodDirs, volume_name: &str) -> Result<String, VolumeError> {
    let id = fs::read_to_string(records(dirs).join(volume_name));
    id.map_err(|_| VolumeError::NotMounted(volume_name.to_owned()))
}

impl Ctr {
    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.arg("--address").arg(&self.socket);
        command.args(["--namespace", "k8s.io"]).args(arguments);
        command
    }

    /// `ctr` names the view and its lease after the target.
    fn mount(&self, image_id: &str, target: &Path) -> Result<(), VolumeError> {
        // After a reboot, the view may be of an older image.
        self.remove(target)?;
        fs::create_dir_all(target).map_err(at(target))?;
        let (name, snapshotter) = (&*target.to_string_lossy(), self.snapshotter.as_str());
        let mount = ["images", "mount", "--snapshotter", snapshotter];
        command::run(self.command(&mount).args([image_id, name]))?;
        // The lease expires after a day. The label keeps the layers even if the image is removed.
        let label = ["snapshots", "--snapshotter", snapshotter, "label", name];
        command::run(self.command(&label).arg("containerd.io/gc.root=volume"))
    }

    fn remove(&self, target: &Path) -> Result<(), VolumeError> {
        let (name, snapshotter) = (&*target.to_string_lossy(), self.snapshotter.as_str());
        for noun in [
            &["snapshots", "--snapshotter", snapshotter][..],
            &["leases"],
        ] {
            // The exit status of `rm` does not tell a missing object from a failure.
            if is_listed(&command::output(self.command(noun).arg("ls"))?, name) {
                command::run(self.command(noun).args(["rm", name]))?;
            }
        }
        Ok(())
    }
}

/// Whether a table of `ctr` has `name`, which may contain spaces, in its first column.
fn is_listed(table: &str, name: &str) -> bool {
    let mut rests = table.lines().filter_map(|row| row.strip_prefix(name));
    rests.any(|rest| rest.starts_with([' ', '\t']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_newer_runtimes_mount_images() {
        for (version, expected) in [
            ("containerd://1.7.27", ImageSupport::Unsupported),
            ("containerd://2.0.5", ImageSupport::Unsupported),
            ("containerd://2.1.0", ImageSupport::Cri),
            ("cri-o://1.30.1", ImageSupport::Unsupported),
            ("cri-o://1.33.0", ImageSupport::Cri),
            ("other", ImageSupport::Unsupported),
        ] {
            assert_eq!(ImageSupport::of_version(version), expected, "{version}");
        }
    }

    #[test]
    fn a_view_is_found_by_its_whole_name_in_a_long_table() {
        let script = "echo KEY PARENT KIND; seq 5000; echo '/my pods/data  sha256:1 View'";
        let table = command::output(Command::new("sh").args(["-c", script])).unwrap();
        let names = ["/my pods/data", "/my pods/dat", "sha256:1"];
        assert_eq!(
            names.map(|name| is_listed(&table, name)),
            [true, false, false]
        );
    }
}
