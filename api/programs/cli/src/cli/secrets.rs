//! `reckon secrets new-key`: adds a key to a server's key file.

use std::path::Path;
use std::process::ExitCode;

use anyhow::Result;
use client::output;

use crate::secret_keys;

pub fn new_key(file: &Path) -> Result<ExitCode> {
    let id = secret_keys::add_key(file)?;
    output::write(&format!(
        "Added the key {id} to {}. Copy the file to every server. If the cluster has no recovery key, also keep a copy apart from your \
         backups.\nIf the cluster is running, then run 'reckon secrets enable', or 'reckon secrets rotate' if Secrets are encrypted already.\n",
        file.display()
    ))?;
    Ok(ExitCode::SUCCESS)
}
