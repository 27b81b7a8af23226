//! Keeps a server's or an agent's data directory out of git. The user names it, so it may have existed, and may have other uses.

use std::path::Path;

use anyhow::Result;

use super::uninstall::data::entries;
use crate::files;
use crate::installation::Role;

/// Creates the directory if necessary.
pub fn prepare(directory: &Path, role: Role) -> Result<()> {
    let mode = match role {
        Role::Server => private_files::PRIVATE,
        // Containers in user namespaces reach their root file systems through it. Its files with keys are private by themselves.
        Role::Agent => private_files::TRAVERSABLE,
    };
    files::named_directory(directory, mode)?;

    ignore(directory, role);
    Ok(())
}

/// Does nothing if the directory does not exist.
pub fn ignore(directory: &Path, role: Role) {
    // The user writes the manifests.
    let own = entries(role).filter(|name| *name != ::server::manifests::DIRECTORY);
    private_files::ignore(directory, own);
}
