//! The defaults that depend on a node's first start, so that an upgrade changes none: its ports, and the kubelet's directories.
//!
//! One agent of a machine can have those directories. It claims them with a link to its data directory.

use std::fs;
use std::io;
use std::path::Path;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

pub const ROOT_DIR: &str = "/var/lib/kubelet";
pub const CNI_CONFIG_DIR: &str = "/etc/cni/net.d";
const FILE: &str = "defaults.json";
const CLAIM: &str = "reckon-agent";

/// All are false for a node that an earlier release started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Defaults {
    pub listens: bool,
    pub has_root_dir: bool,
    pub has_cni_dir: bool,
}

/// `root_dir` is the flag's value.
pub fn of_node(data_dir: &Path, root_dir: Option<&Path>) -> Result<Defaults> {
    let root = Some(Path::new(ROOT_DIR)).filter(|usual| root_dir.is_none_or(|dir| dir == *usual));
    choose(data_dir, root, Path::new(CNI_CONFIG_DIR))
        .with_context(|| format!("failed to use {}", data_dir.join(FILE).display()))
}

fn choose(data_dir: &Path, root: Option<&Path>, cni_dir: &Path) -> Result<Defaults> {
    fs::create_dir_all(data_dir)?;
    let (file, data_dir) = (data_dir.join(FILE), data_dir.canonicalize()?);
    let claims = || {
        root.is_some_and(|root| {
        let warn = |error: &io::Error| tracing::warn!(%error, "failed to claim {ROOT_DIR}; add-ons will not find this node there");
        claim(root, &data_dir).inspect_err(warn).is_ok()
    })
    };
    if file.exists() {
        let mut defaults: Defaults = serde_json::from_slice(&fs::read(&file)?)?;
        defaults.has_root_dir = defaults.has_root_dir && claims();
        defaults.has_cni_dir &= defaults.has_root_dir;
        return Ok(defaults);
    }
    if data_dir.join("agent.lock").exists() {
        return Ok(Defaults::default());
    }
    let has_root_dir = claims();
    // The runtime would take another network's configuration for ours.
    let defaults = Defaults {
        listens: true,
        has_root_dir,
        has_cni_dir: has_root_dir && is_empty(cni_dir),
    };
    crate::files::replace(&file, &serde_json::to_vec(&defaults)?, 0o644, |_| Ok(()))?;
    Ok(defaults)
}

fn claim(root: &Path, data_dir: &Path) -> io::Result<()> {
    let link = root.join(CLAIM);
    match link.canonicalize() {
        Ok(holder) if holder == data_dir => return Ok(()),
        Ok(holder) if !is_copy(data_dir, &holder) => {
            let why = format!("the agent in {} has it", holder.display());
            return Err(io::Error::other(why));
        }
        _ => {}
    }

    let is_served =
        std::os::unix::net::UnixStream::connect(root.join("device-plugins/kubelet.sock")).is_ok();
    if is_served || root.join("cpu_manager_state").exists() {
        return Err(io::Error::other("a kubelet or another agent uses it"));
    }
    fs::create_dir_all(root)?;
    if link.is_symlink() {
        fs::remove_file(&link)?;
    }
    std::os::unix::fs::symlink(data_dir, link)
}

/// Whether two data directories are of one node, because they have the same private key.
fn is_copy(one: &Path, other: &Path) -> bool {
    let key = |dir: &Path| fs::read(dir.join(super::serving::FILE)).ok();
    key(one).is_some_and(|own| key(other) == Some(own))
}

/// For an agent that has removed its pods.
pub fn release(defaults: Defaults) {
    if defaults.has_root_dir {
        let _ = fs::remove_file(Path::new(ROOT_DIR).join(CLAIM));
    }
}

fn is_empty(dir: &Path) -> bool {
    fs::read_dir(dir).into_iter().flatten().next().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_new_node_gets_the_kubelets_directories() {
        let machine = tempfile::tempdir().unwrap();
        let path = |name: &str| machine.path().join(name);
        let start = |name: &str| {
            let found = choose(&path(name), Some(&path("kubelet")), &path("cni")).unwrap();
            fs::write(path(name).join("agent.lock"), "").unwrap();
            [found.listens, found.has_root_dir, found.has_cni_dir]
        };
        fs::create_dir_all(path("upgraded")).unwrap();
        fs::write(path("upgraded/agent.lock"), "").unwrap();
        for _ in 0..2 {
            assert_eq!(
                ["upgraded", "first", "second"].map(start),
                [[false; 3], [true; 3], [true, false, false]]
            );
            fs::create_dir_all(path("cni/other.conflist")).unwrap();
        }
        fs::remove_dir_all(path("first")).unwrap();
        assert_eq!(
            ["second", "third"].map(start),
            [[true, false, false], [true, true, false]]
        );
    }

    #[test]
    fn a_moved_directory_keeps_the_kubelets_directory() {
        let machine = tempfile::tempdir().unwrap();
        let path = |name: &str| machine.path().canonicalize().unwrap().join(name);
        for (name, key) in [("old", "one"), ("other", "two"), ("moved", "one")] {
            fs::create_dir(path(name)).unwrap();
            fs::write(path(name).join(super::super::serving::FILE), key).unwrap();
        }

        let claims =
            ["old", "other", "moved"].map(|name| claim(&path("kubelet"), &path(name)).is_ok());

        assert_eq!(claims, [true, false, true]);
        assert_eq!(
            fs::read_link(path("kubelet").join(CLAIM)).unwrap(),
            path("moved")
        );
    }
}
