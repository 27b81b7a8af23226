//! Images without a registry: archives in a directory are imported at start and as they appear (as k3s does), the pause image is made
//! here, and so are small images from static binaries (`build_archive`).
//!
//! It imports into containerd by its own `ctr`, for CRI has no call to import. It never deletes an archive.

mod archive;
pub mod credentials;
mod import;
pub mod private;
pub mod providers;
pub(crate) mod report;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;

pub use archive::{File, ImageSpec, build_archive, busybox_image};
pub use import::Importer;

/// What sandboxes are made of. No registry has it: it is built on the node.
pub const PAUSE_IMAGE: &str = "reckon.local/pause:1";

#[derive(Debug, Error)]
pub enum ImageError {
    #[error("a static busybox is needed to build the pause image: apt-get install busybox-static")]
    NoBusybox,
    #[error("{path}: {error}")]
    Io { path: PathBuf, error: io::Error },
    #[error("failed to import {path}: {reason}")]
    Import { path: PathBuf, reason: String },
}

/// Makes what the runtime has unpacked survive a power cut. Older versions of containerd cannot do so themselves.
pub async fn sync(dir: &Path) -> io::Result<()> {
    // The runtime may not have created it yet.
    let dir = fs::File::open(dir.ancestors().find(|dir| dir.exists()).unwrap_or(dir))?;
    Ok(tokio::task::spawn_blocking(move || nix::unistd::syncfs(&dir)).await??)
}

/// Builds the pause image's archive at `path`: a static busybox whose shell sleeps, and reaps what a shared process namespace
/// leaves it.
pub fn build_pause(path: &Path) -> Result<(), ImageError> {
    let busybox = static_busybox().ok_or(ImageError::NoBusybox)?;
    let content = fs::read(&busybox).map_err(|error| ImageError::Io {
        path: busybox,
        error,
    })?;
    let script = "trap 'exit 0' TERM INT; while :; do sleep 2147483647 & wait; done";
    let spec = ImageSpec {
        reference: PAUSE_IMAGE.to_owned(),
        entrypoint: ["/bin/busybox", "sh", "-c", script]
            .map(str::to_owned)
            .to_vec(),
        files: vec![File {
            path: "bin/busybox".to_owned(),
            content,
            mode: 0o755,
        }],
        links: vec![("bin/sleep".to_owned(), "/bin/busybox".to_owned())],
        env: vec![("PATH".to_owned(), "/bin".to_owned())],
        ..ImageSpec::default()
    };
    build_archive(&spec, path).map_err(|error| ImageError::Io {
        path: path.to_owned(),
        error,
    })
}

/// Debian's busybox-static, if that is what is installed: `busybox` alone needs the C library, which no image of ours has.
pub fn static_busybox() -> Option<PathBuf> {
    ["/bin/busybox", "/usr/bin/busybox"]
        .map(PathBuf::from)
        .into_iter()
        .find(|path| fs::read(path).is_ok_and(|content| is_static_elf(&content)))
}

/// No program header asks for an interpreter (PT_INTERP, type 3). ELF64 little endian.
fn is_static_elf(content: &[u8]) -> bool {
    let number = |at: usize, bytes: usize| {
        content.get(at..at + bytes).map(|field| {
            field
                .iter()
                .rev()
                .fold(0usize, |sum, byte| sum << 8 | usize::from(*byte))
        })
    };
    if content.get(..6) != Some(b"\x7fELF\x02\x01") {
        return false;
    }
    let (Some(start), Some(size), Some(count)) = (number(32, 8), number(54, 2), number(56, 2))
    else {
        return false;
    };
    (0..count).all(|index| number(start + index * size, 4).is_some_and(|kind| kind != 3))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_static_program_is_told() {
        assert!(!is_static_elf(b"#!/bin/sh"));
        assert!(
            !is_static_elf(&fs::read("/proc/self/exe").unwrap()),
            "tests are linked dynamically"
        );
    }
}
