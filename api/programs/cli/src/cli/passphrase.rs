//! The passphrase of the CA in a backup. It is never an argument, because other users can read a process's arguments.

use std::os::unix::ffi::OsStringExt;
use std::path::Path;

use anyhow::{Context, Result, bail};

pub const VARIABLE: &str = "RECKON_BACKUP_PASSPHRASE";

/// From the file if one is named, otherwise from the environment. Trailing line ends are not part of it.
pub fn read(file: Option<&Path>) -> Result<Option<Vec<u8>>> {
    let (mut passphrase, source) = match (file, std::env::var_os(VARIABLE)) {
        (Some(file), _) => {
            let shown = file.display().to_string();
            let bytes = std::fs::read(file)
                .with_context(|| format!("failed to read the passphrase from {shown}"))?;
            (bytes, shown)
        }
        (None, Some(value)) => (value.into_vec(), format!("${VARIABLE}")),
        (None, None) => return Ok(None),
    };
    let last = passphrase.iter().rposition(|byte| !b"\r\n".contains(byte));
    let Some(last) = last else {
        bail!("the passphrase in {source} is empty");
    };
    passphrase.truncate(last + 1);
    Ok(Some(passphrase))
}
