//! Atomic file replacement: other processes read these files, and the machine may crash at any moment.

use std::io;
use std::path::Path;

use anyhow::{Context, Result};

/// [`atomic_file::write_with`], with an error that names the file.
pub fn replace(
    path: &Path,
    bytes: &[u8],
    mode: u32,
    prepare: impl FnOnce(&Path) -> Result<()>,
) -> Result<()> {
    let prepare = |temporary: &Path| prepare(temporary).map_err(io::Error::other);
    atomic_file::write_with(path, bytes, mode, prepare)
        .with_context(|| format!("failed to write {}", path.display()))
}
