//! Takes up what `reckon recover` wrote into the data directory, or into its `server-1/`.
//!
//! A restored cluster starts with server 1 alone, and the others join it. Restored data that cannot be taken up is an error, because an
//! empty cluster beside it would look like a restore that lost everything.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use apiserver::secrets::KeyFile;
use recovery::new_cluster::{Stage, relocate, stage};

use super::directory::{ClusterLayout, Directory};
use super::specs::server_name;
use crate::pki::saved;
use crate::secret_keys;

/// How many entries of the data directory are searched for restored data.
const MAX_ENTRIES: usize = 1_000;

/// The directory with restored data on which no server has started yet.
pub fn pending(root: &Path) -> Option<PathBuf> {
    let places = [root.to_owned(), root.join(server_name(1))];
    places
        .into_iter()
        .find(|place| stage(place) == Stage::AwaitsFirstStart)
}

/// The lost cluster's layout, with its addresses kept and its servers numbered from 1 again.
pub fn renumbered(lost: ClusterLayout, servers: Option<u32>) -> ClusterLayout {
    ClusterLayout {
        servers: servers.unwrap_or(lost.members().count().max(1) as u32),
        removed: Vec::new(),
        first_members: None,
        ..lost
    }
}

/// Fails if starting these servers would ignore restored data, or mix it with another cluster's.
pub fn check(root: &Path, layout: &ClusterLayout) -> Result<()> {
    let mut servers = layout
        .members()
        .map(|number| root.join(server_name(number)));
    let Some(restored) = pending(root) else {
        return if servers.any(|server| has_started(&server)) {
            Ok(())
        } else {
            check_nothing_is_ignored(root)
        };
    };
    let is_taken = |server: &PathBuf| {
        has_started(server) || (*server != restored && stage(server) != Stage::NotRestored)
    };
    if let Some(server) = servers.find(is_taken) {
        bail!(
            "{} holds a restored cluster, but {} holds another cluster's data: move the old server directories away, or restore into \
             another directory",
            restored.display(),
            server.display()
        );
    }
    Ok(())
}

pub fn has_started(server: &Path) -> bool {
    server.join("node").exists()
}

fn check_nothing_is_ignored(root: &Path) -> Result<()> {
    let entries = std::fs::read_dir(root).into_iter().flatten().flatten();
    let places = entries.take(MAX_ENTRIES).map(|entry| entry.path());
    for place in std::iter::once(root.to_owned()).chain(places) {
        let shown = place.display();
        match stage(&place) {
            Stage::NotRestored => {}
            Stage::AwaitsFirstStart => bail!(
                "{shown} holds a restored cluster: start it with 'reckon up --data-dir {shown}', or use another --data-dir for a new cluster"
            ),
            Stage::Started => bail!(
                "{shown} holds a restored cluster that was started with 'reckon server': start it that way again, or use another \
                 --data-dir for a new cluster"
            ),
        }
    }
    Ok(())
}

/// Makes pending restored data the data of server 1.
pub fn take_up(directory: &Directory) -> Result<()> {
    let (root, first) = (directory.root(), directory.path(&server_name(1)));
    let Some(restored) = pending(root) else {
        return Ok(());
    };
    if restored == root {
        relocate(root, &first)
            .with_context(|| format!("failed to move the restored data to {}", first.display()))?;
    }
    // A restore puts the backup's CA beside the data.
    if first.join("pki/ca.key").exists() {
        saved::install(&saved::read(&first.join("pki"))?, &directory.path("pki"))?;
    }
    let key_file = first.join("pki").join(KeyFile::NAME);
    if key_file.exists() {
        secret_keys::copy(&KeyFile::Path(key_file.clone()), &directory.path("pki"))?;
        // The servers share the copy, and a rotation would leave this one behind.
        std::fs::remove_file(&key_file)
            .with_context(|| format!("failed to remove {}", key_file.display()))?;
    }
    // The restore made the directory private to the user who ran it, and the servers run as the owner.
    directory.owner().map_or(Ok(()), |owner| owner.chown(root))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restored_data_is_never_ignored_or_mixed() {
        let layout = ClusterLayout {
            servers: 3,
            removed: Vec::new(),
            first_members: None,
            api_port: 6443,
            host: "127.0.0.1".into(),
            cluster_cidr: None,
            service_cidr: None,
        };
        // The files in the data directory; a part of the error.
        for (files, expected) in [
            ("", None),
            ("restored", None),
            ("server-1/restored", None),
            ("server-1/restored server-1/node server-2/node", None),
            ("server-1/node drill/restored", None),
            (
                "restored server-1/node",
                Some("server-1 holds another cluster's"),
            ),
            (
                "restored server-1/restored",
                Some("server-1 holds another cluster's"),
            ),
            (
                "server-1/restored server-3/node",
                Some("server-3 holds another cluster's"),
            ),
            (
                "server-2/restored",
                Some("start it with 'reckon up --data-dir"),
            ),
            ("new/restored", Some("start it with 'reckon up --data-dir")),
            ("restored node", Some("was started with 'reckon server'")),
        ] {
            let root = tempfile::tempdir().unwrap();
            for file in files.split_whitespace().map(|file| root.path().join(file)) {
                std::fs::create_dir_all(file.parent().unwrap()).unwrap();
                std::fs::write(file, "").unwrap();
            }
            match (check(root.path(), &layout), expected) {
                (Ok(()), None) => {}
                (Err(error), Some(part)) => {
                    assert!(error.to_string().contains(part), "{files}: {error}")
                }
                (found, expected) => panic!("{files}: {found:?}, expected {expected:?}"),
            }
        }
    }
}
