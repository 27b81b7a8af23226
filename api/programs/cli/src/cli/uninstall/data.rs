//! Deletes a server's or an agent's data. Only the entries that Reckon creates go, because the directory may be a disk with other uses.

use std::fs;

use anyhow::{Context, Result, bail};
use archive::recovery_key::RecoveryKey;

use super::tree;
use crate::installation::{Part, Role, process_with_open};

/// `*` stands for a number or an id.
const OF_SERVER: &str = "access-unwritten admin.kubeconfig agent-token ballast cluster-settings.json damaged deciding fenced front-proxy.json living lock log \
    manifests moves node pki received-* received-snapshot-* recovery-bundles restored scrub secret-keyring server-token settings snapshot \
    snapshot-* snapshot-copy-* state state.current superseded token-signing.key";
const OF_AGENT: &str = "agent.lock claims.json cluster-name.json cni containerd containerd.d csi.json defaults.json devices.json images \
    imported.json kept-logs kubelet logs network-daemon pause.tar pki pods private-images.json registries rejoin seccomp serving.pem session.json set-aside.json setting-up view volumes";

/// The entries that Reckon creates in a data directory.
pub fn entries(role: Role) -> impl Iterator<Item = &'static str> {
    match role {
        Role::Server => OF_SERVER.split_whitespace(),
        Role::Agent => OF_AGENT.split_whitespace(),
    }
}

fn is_own(role: Role, name: &str) -> bool {
    let suffixes = [".removed", atomic_file::TEMPORARY_SUFFIX];
    let name = suffixes
        .iter()
        .fold(name, |name, it| name.trim_end_matches(it));
    let is_id = |id: &str| id.chars().all(|c| c.is_ascii_hexdigit() || c == '-');
    entries(role).any(|it| match it.strip_suffix('*') {
        Some(prefix) => name.strip_prefix(prefix).is_some_and(is_id),
        None => it == name,
    })
}

/// Returns a line for each thing that stays.
pub fn delete(part: &Part) -> Result<Vec<String>> {
    let shown = part.data_dir.display();
    let directory = part.data_dir.canonicalize();
    let directory = directory.with_context(|| format!("failed to read {shown}"))?;
    let (mut own, other): (Vec<_>, Vec<_>) =
        tree::names(&directory).into_iter().partition(|name| {
            is_own(part.role, name) || private_files::is_marker(&directory.join(name))
        });
    let is_inside =
        |file: &std::path::Path| own.iter().any(|it| file.starts_with(directory.join(it)));
    if let Some(process) = process_with_open(is_inside) {
        bail!("{process} has files in {shown} open: stop it, and run this command again");
    }
    // So that a second run still recognizes the directory after an interruption.
    own.sort_by_key(|name| part.role.markers().contains(&name.as_str()));

    // It may be the only key of the backups, which outlive this machine.
    let key = Some(directory.join("pki").join(RecoveryKey::FILE)).filter(|it| it.is_file());
    let mut stays = Vec::from_iter(key.iter().map(|it| {
        format!(
            "{}, the recovery key of the cluster's backups",
            it.display()
        )
    }));
    for name in &own {
        let mounts = tree::delete_except(&directory.join(name), key.as_deref())?;
        stays.extend(
            mounts
                .iter()
                .map(|it| format!("{} is a mount, and was not entered", it.display())),
        );
    }
    if !other.is_empty() {
        stays.push(format!(
            "{shown} has entries that are not Reckon's: {}",
            other.join(", ")
        ));
    }
    // It fails for a directory that is not empty or is a mount point, and for a link to one.
    let _ = fs::remove_dir(&part.data_dir);
    Ok(stays)
}
