//! Reckon's command line: `reckon server` as `reckon up` starts it, with nothing tuned.

use super::MemberConfig;
use crate::pki::Pki;
use anyhow::{Context, Result, ensure};
use std::path::Path;
use std::process::Command;

/// A new cluster does not start without that key.
pub(super) fn create_secrets_key(program: &Path, pki: &Pki) -> Result<()> {
    let output = Command::new(program)
        .args(["secrets", "new-key"])
        .arg(pki.ca_file().with_file_name("secrets.key"))
        .output()
        .with_context(|| format!("cannot run {}", program.display()))?;
    ensure!(
        output.status.success(),
        "cannot create the key of the Secrets: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

pub(super) fn arguments(own: &MemberConfig, all: &[MemberConfig], pki: &Pki) -> Vec<String> {
    let cluster: Vec<String> = all
        .iter()
        .map(|config| format!("{}={}", config.name, config.client))
        .collect();
    let flags = [
        ("name", own.name.clone()),
        ("data-dir", own.directory.display().to_string()),
        ("listen", own.client.clone()),
        ("initial-cluster", cluster.join(",")),
        ("ca", pki.ca_file().display().to_string()),
        (
            "cert",
            pki.certificate_file(&own.name).display().to_string(),
        ),
        ("key", pki.key_file(&own.name).display().to_string()),
        ("follow-parent", std::process::id().to_string()),
    ];
    let flags = flags
        .into_iter()
        .map(|(flag, value)| format!("--{flag}={value}"));
    ["server".to_owned()].into_iter().chain(flags).collect()
}
