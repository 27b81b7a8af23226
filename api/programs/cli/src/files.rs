//! Creates the commands' files and directories. A file is replaced atomically, because other processes read it and the machine may crash.

use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// [`atomic_file::write_with`], with an error that names the file. Git ignores a file whose `mode` keeps other users out.
pub fn replace(
    path: &Path,
    bytes: &[u8],
    mode: u32,
    prepare: impl FnOnce(&Path) -> Result<()>,
) -> Result<()> {
    if mode & 0o077 == 0 {
        private_files::ignore_file(path);
    }

    let prepare = |temporary: &Path| prepare(temporary).map_err(io::Error::other);
    atomic_file::write_with(path, bytes, mode, prepare)
        .with_context(|| format!("failed to write {}", path.display()))
}

/// [`private_files::own_directory`], with an error that names the directory.
pub fn own_directory(path: &Path) -> Result<()> {
    private_files::own_directory(path).with_context(|| not_created(path))
}

/// [`private_files::named_directory`], with an error that names the directory.
pub fn named_directory(path: &Path, mode: u32) -> Result<()> {
    private_files::named_directory(path, mode).with_context(|| not_created(path))
}

/// Creates `pki/` in a data directory, and that too if necessary.
pub fn pki_directory(data_dir: &Path) -> Result<PathBuf> {
    // A server restricts its data directory when it opens it.
    named_directory(data_dir, private_files::TRAVERSABLE)?;

    let pki = data_dir.join("pki");
    own_directory(&pki)?;
    Ok(pki)
}

fn not_created(path: &Path) -> String {
    format!("failed to create the directory {}", path.display())
}
