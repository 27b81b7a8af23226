//! The directories of the built-in provisioner's volumes, in `volumes/` of the agent's data directory.
//!
//! A directory is created or deleted only on a server's order, and never because a volume is unknown. A deletion first renames the
//! directory, so that no pod can mount a part of the data.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio_util::task::AbortOnDropHandle;
use types::local_volume::is_id;

use super::kept::KeptVolumes;
use super::{VolumeError, at, create_private_dir, remove_tree};
use crate::proto::{VolumeAction, VolumeOrder, VolumeReport};
use crate::session::outbox::Outbox;

const DIRECTORY: &str = "volumes";
const RETRY: Duration = Duration::from_secs(30);
/// After so many failures an order waits for the next session, which repeats it.
const MAX_ATTEMPTS: usize = 120;

#[derive(Debug, Clone)]
pub struct LocalVolumes {
    pub root: PathBuf,
    pub kept: KeptVolumes,
}

impl LocalVolumes {
    pub fn new(data_dir: &Path) -> Self {
        let root = data_dir.join(DIRECTORY);
        let kept = KeptVolumes::default();
        Self { root, kept }
    }

    pub(super) fn path(&self, id: &str) -> Result<PathBuf, VolumeError> {
        if is_id(id) {
            Ok(self.root.join(id))
        } else {
            Err(VolumeError::Escapes(id.to_owned()))
        }
    }

    /// The present place of a volume whose `earlier` one is in another data directory.
    pub(super) fn moved_from(&self, earlier: &Path) -> Option<PathBuf> {
        let path = self.path(earlier.file_name()?.to_str()?).ok()?;
        let has_moved = path != earlier && earlier.parent()?.ends_with(DIRECTORY);
        (has_moved && path.is_dir()).then_some(path)
    }

    /// Where a directory is while it is being deleted.
    fn condemned(&self, id: &str) -> Result<PathBuf, VolumeError> {
        Ok(self.path(id)?.with_extension("deleting"))
    }

    fn condemn(&self, id: &str) -> Result<(), VolumeError> {
        let path = self.path(id)?;
        match fs::rename(&path, self.condemned(id)?) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(at(&path)(error)),
            _ => Ok(()),
        }
    }

    /// Returns whether the directory exists afterwards. Blocks on the disk.
    pub(super) fn carry_out(&self, order: &VolumeOrder) -> Result<bool, VolumeError> {
        let (path, condemned) = (self.path(&order.id)?, self.condemned(&order.id)?);
        let exists = || path.try_exists().map_err(at(&path));
        // An earlier deletion may have been interrupted.
        remove_tree(&condemned)?;
        match order.action() {
            VolumeAction::Check => return exists(),
            VolumeAction::Create if exists()? => {}
            VolumeAction::Create => {
                create_private_dir(&self.root).map_err(at(&self.root))?;
                // Any user of a container may write to it. On the host, the parent keeps other users out.
                let open = fs::Permissions::from_mode(0o777);
                let created = fs::create_dir(&path).and_then(|()| fs::set_permissions(&path, open));
                created.map_err(at(&path))?;
            }
            VolumeAction::Delete => {
                self.condemn(&order.id)?;
                remove_tree(&condemned)?;
            }
        }
        // The report must still be true after a power failure.
        if self.root.exists() {
            for dir in self.root.ancestors().take(2) {
                let synced = fs::File::open(dir).and_then(|dir| dir.sync_all());
                synced.map_err(at(dir))?;
            }
        }
        exists()
    }
}

/// The orders that are being carried out, by volume id. A newer order for a volume takes the place of the older.
#[derive(Default)]
pub struct Orders(BTreeMap<String, AbortOnDropHandle<()>>);

impl Orders {
    pub fn start(&mut self, volumes: &LocalVolumes, order: VolumeOrder, outbox: &Outbox) {
        // This happens before the next message is read, which may withdraw the order and assign a pod. The task reports a failure.
        if order.action() == VolumeAction::Delete {
            tracing::info!(volume = order.id, "deleting a volume's directory");
            let _ = volumes.condemn(&order.id);
        }
        volumes.kept.ordered(&order);
        self.0.retain(|_, task| !task.is_finished());
        let id = order.id.clone();
        let task = tokio::spawn(tasks::finite(
            "local-volume",
            run(volumes.clone(), order, outbox.clone()),
        ));
        self.0.insert(id, AbortOnDropHandle::new(task));
    }
}

async fn run(volumes: LocalVolumes, order: VolumeOrder, outbox: Outbox) {
    for _ in 0..MAX_ATTEMPTS {
        let (local, own) = (volumes.clone(), order.clone());
        let done = tokio::task::spawn_blocking(move || local.carry_out(&own)).await;
        volumes.kept.attempted(&order);
        let done = match done {
            Ok(done) => done.map_err(|error| error.to_string()),
            Err(panic) => Err(panic.to_string()),
        };
        outbox.volume_report(VolumeReport {
            order: Some(order.clone()),
            exists: done == Ok(true),
            error: done.clone().err().unwrap_or_default(),
            needs_space: false,
        });
        let Err(error) = done else {
            return;
        };
        let action = order.action().as_str_name();
        tracing::warn!(
            volume = order.id,
            action,
            error,
            "failed to carry out a volume order; retrying"
        );
        tokio::time::sleep(RETRY).await;
    }
}
