//! The file with the private half of the recovery key: reading it, writing it, and creating a new cluster's.

use std::io::Write;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;

use anyhow::{Context, Result, anyhow};
use archive::recovery_key::RecoveryKey;

use crate::files;

pub fn read(path: &Path) -> Result<RecoveryKey> {
    let shown = path.display();
    let text = text_file::read_to_string(path)
        .with_context(|| format!("failed to read the recovery key from {shown}"))?;
    RecoveryKey::parse(&text).map_err(|why| anyhow!("{shown} is not a recovery key: {why}"))
}

/// Writes a new key durably, for its owner alone. It never replaces a file, which may be the only copy of another key.
pub fn generate(path: &Path) -> Result<RecoveryKey> {
    let key = RecoveryKey::generate();
    let write = || {
        let path = std::path::absolute(path)?;
        let directory = path.parent().unwrap_or(&path);
        let mut file = tempfile::NamedTempFile::new_in(directory)?;
        file.write_all(key.to_file().as_bytes())?;
        file.as_file().sync_all()?;
        file.persist_noclobber(&path)?;
        private_files::ignore_file(&path);
        atomic_file::sync_directory(directory)
    };
    write().with_context(|| format!("failed to create {}", path.display()))?;
    Ok(key)
}

/// Creates a new cluster's key in `pki`, and returns what to tell the operator. None: a public key is there already.
pub fn create_first(pki: &Path) -> Result<Option<String>> {
    let (private, public) = (
        pki.join(RecoveryKey::FILE),
        pki.join(RecoveryKey::PUBLIC_FILE),
    );
    if public.exists() {
        return Ok(None);
    }
    let key = if private.exists() {
        read(&private)?
    } else {
        generate(&private)?
    };
    let (owner, line) = (pki.metadata()?, key.public_key() + "\n");
    files::replace(&public, line.as_bytes(), 0o644, |public| {
        if nix::unistd::geteuid().is_root() {
            for path in [public, private.as_path()] {
                chown(path, Some(owner.uid()), Some(owner.gid()))?;
            }
        }
        Ok(())
    })?;
    Ok(Some(format!(
        "created the recovery key {}; the cluster is not recoverable until you move it to a safe place apart from the servers and the backups",
        private.display()
    )))
}
