//! Unpublishes a pod's CSI volumes, and unstages each with its last pod. It needs no server, and never deletes a directory that has content.

use std::io::ErrorKind;
use std::path::Path;

use agent_protocol::plugins::csi::{NodeUnpublishVolumeRequest, NodeUnstageVolumeRequest};
use tokio::fs;

use super::Csi;
use super::drivers::CALL_TIMEOUT;
use super::mount::DATA_FILE;
use super::records::{Phase, Record};
use super::requests::path_text;
use crate::unix_grpc::{describe, within};

/// The directories above a target that are the pod's own: `pods/UID/volumes/kubernetes.io~csi/NAME`.
const POD_LEVELS: usize = 4;

impl Csi {
    /// A volume that fails does not hold up the others; the first error is returned. No container may use them any more.
    pub async fn tear_down(&self, pod_uid: &str) -> Result<(), String> {
        let mut outcome = Ok(());
        for record in self.records.of_pod(pod_uid) {
            let name = &record.spec_name;
            let failed = |why| format!("UnmountVolume.TearDown failed for volume {name:?} : {why}");
            outcome = outcome.and(self.unmount(&record).await.map_err(failed));
        }
        outcome
    }

    async fn unmount(&self, record: &Record) -> Result<(), String> {
        let Some((mut record, _lock)) = self.records.lock(record).await else {
            return Ok(());
        };
        if record.phase != Phase::Unpublished {
            let mut node = self.drivers.client(&record.driver).await?.node;
            let request = NodeUnpublishVolumeRequest {
                volume_id: record.handle.clone(),
                target_path: path_text(Some(&record.target)),
            };
            record.phase = Phase::Uncertain;
            self.records.put(&record)?;
            let unpublished = node.node_unpublish_volume(within(request, CALL_TIMEOUT));
            unpublished.await.map_err(|status| describe(&status))?;
        }
        let is_below_pod = record.target.ends_with("mount");
        remove(&record.target, if is_below_pod { POD_LEVELS } else { 1 }).await?;
        record.phase = Phase::Unpublished;
        let name = record.volume_name();
        let users = self
            .records
            .matching(|other| other.staging.is_some() && other.volume_name() == name);
        if let Some(path) = record.staging.as_ref().filter(|_| users.len() == 1) {
            self.records.put(&record)?;
            let mut node = self.drivers.client(&record.driver).await?.node;
            let request = NodeUnstageVolumeRequest {
                volume_id: record.handle.clone(),
                staging_target_path: path_text(Some(path)),
            };
            self.records.set_staged(&record, false);
            let unstaged = node.node_unstage_volume(within(request, CALL_TIMEOUT));
            unstaged.await.map_err(|status| describe(&status))?;
            remove(path, usize::from(path.ends_with("globalmount"))).await?;
        }
        self.server.forget(&record.pod_uid);
        self.records.remove(&record)
    }
}

/// Removes a mount point, and up to `levels` empty directories above it. It fails if the driver has left something mounted there.
async fn remove(mount_point: &Path, levels: usize) -> Result<(), String> {
    let removed = match fs::remove_dir(mount_point).await {
        Err(error) if error.kind() == ErrorKind::NotADirectory => {
            fs::remove_file(mount_point).await
        }
        other => other,
    };
    if let Err(error) = removed
        && error.kind() != ErrorKind::NotFound
    {
        return Err(format!(
            "failed to remove {}: {error}",
            mount_point.display()
        ));
    }
    let _ = fs::remove_file(mount_point.with_file_name(DATA_FILE)).await;
    for dir in mount_point.ancestors().skip(1).take(levels) {
        // It stays while it has other volumes.
        let _ = fs::remove_dir(dir).await;
    }
    Ok(())
}
