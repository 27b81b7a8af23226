//! Mounts an NFS export, a local disk, or a directory with options, using the host's `mount`.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use types::pod::NfsVolume;

use super::{VolumeError, at, command, is_mount_point};

/// The exit code of `blkid` for a device without a signature.
const BLKID_NOTHING_FOUND: i32 = 2;

/// Two pods must not both find a disk blank.
static FORMATTING: Mutex<()> = Mutex::new(());

pub(super) struct FileSystem {
    /// The type, as `mount -t` takes it.
    kind: String,
    source: String,
    options: Vec<String>,
}

impl FileSystem {
    pub fn nfs(nfs: &NfsVolume, mut options: Vec<String>) -> Self {
        let source = match nfs.server.parse::<std::net::Ipv6Addr>() {
            Ok(_) => format!("[{}]:{}", nfs.server, nfs.path),
            Err(_) => format!("{}:{}", nfs.server, nfs.path),
        };
        options.extend(nfs.read_only.then(|| "ro".to_owned()));
        let kind = "nfs".to_owned();
        FileSystem {
            kind,
            source,
            options,
        }
    }

    pub fn disk(device: &str, kind: &str, options: Vec<String>) -> Self {
        FileSystem {
            kind: kind.to_owned(),
            source: device.to_owned(),
            options,
        }
    }

    pub fn bind(dir: &Path, mut options: Vec<String>) -> Self {
        options.insert(0, "bind".to_owned());
        FileSystem {
            kind: "none".to_owned(),
            source: dir.to_string_lossy().into_owned(),
            options,
        }
    }

    /// Does nothing if `target` is a mount point already.
    pub fn mount(&self, target: &Path) -> Result<(), VolumeError> {
        if is_mount_point(target).map_err(at(target))? {
            return Ok(());
        }
        fs::create_dir_all(target).map_err(at(target))?;
        command::run(&mut self.command(target))
    }

    fn command(&self, target: &Path) -> Command {
        let mut command = Command::new("mount");
        command.args(["-t", &self.kind]);
        if !self.options.is_empty() {
            command.args(["-o", &self.options.join(",")]);
        }
        command.args(["--", &self.source]).arg(target);
        command
    }
}

/// Creates a file system on a device that has no signature of any kind, not even a partition table.
pub(super) fn format_if_blank(device: &Path, kind: &str) -> Result<(), VolumeError> {
    let _alone = FORMATTING.lock().unwrap_or_else(PoisonError::into_inner);
    let mut probe = Command::new("blkid");
    let (status, output) = command::status(probe.args(["-p", "--"]).arg(device))?;
    if status.success() {
        return Ok(());
    }
    // It has the same exit code for a device that it cannot read, but then says so.
    if status.code() != Some(BLKID_NOTHING_FOUND) || !output.is_empty() {
        return Err(command::failure(&probe, format!("{status}: {output}")));
    }
    if !kind.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        let why = format!("invalid fsType {kind:?}");
        return Err(VolumeError::Program("mkfs".to_owned(), why));
    }
    let mut mkfs = Command::new(format!("mkfs.{kind}"));
    if kind.starts_with("ext") {
        // No question about a whole disk, and no blocks reserved for root.
        mkfs.args(["-F", "-m0"]);
    }
    command::run(mkfs.arg("--").arg(device))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_that_mounts_an_nfs_export() {
        for (server, read_only, options, expected) in [
            ("files", false, vec![], "-t nfs -- files:/a /t"),
            ("-x", true, vec![], "-t nfs -o ro -- -x:/a /t"),
            (
                "2001:db8::1",
                true,
                vec!["hard".to_owned(), "nfsvers=4.1".to_owned()],
                "-t nfs -o hard,nfsvers=4.1,ro -- [2001:db8::1]:/a /t",
            ),
        ] {
            let nfs = NfsVolume {
                server: server.to_owned(),
                path: "/a".to_owned(),
                read_only,
            };
            let command = FileSystem::nfs(&nfs, options).command(Path::new("/t"));
            let words: Vec<_> = command.get_args().map(|it| it.to_string_lossy()).collect();
            assert_eq!(words.join(" "), expected);
        }
    }

    #[test]
    #[ignore = "system"]
    fn only_a_blank_disk_is_formatted() {
        let disk = tempfile::NamedTempFile::new().unwrap();
        disk.as_file().set_len(2 << 20).unwrap();
        let refused = format_if_blank(disk.path(), "d/../x").unwrap_err();
        assert!(refused.to_string().contains("invalid fsType"), "{refused}");
        format_if_blank(disk.path(), "ext4").unwrap();
        let formatted = fs::read(disk.path()).unwrap();
        assert_eq!(formatted[1080..1082], [0x53, 0xef], "the magic number");
        format_if_blank(disk.path(), "ext4").unwrap();
        assert!(fs::read(disk.path()).unwrap() == formatted);
        assert!(format_if_blank(&disk.path().with_extension("gone"), "ext4").is_err());
    }
}
