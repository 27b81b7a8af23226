//! Removes everything that the agent has in the kernel: pods, containerd, the bridge, rules, cgroups and mounts. Files stay, so that
//! the next start need not pull images again.

use std::path::Path;
use std::time::Duration;

use tokio::time::timeout;

use super::{AgentError, Pods};
use crate::network::NodeNetwork;
use crate::pods::worker::NodeContext;
use crate::runtime::containerd::Containerd;
use crate::storage::volumes;

/// How long all pods together may take to stop, their graces included.
const HALT_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn remove_all(
    context: &NodeContext,
    containerd: Option<&Containerd>,
    network: &NodeNetwork,
    data_dir: &Path,
    pods: Pods,
) -> Result<(), AgentError> {
    let halted = timeout(
        HALT_TIMEOUT,
        futures::future::join_all(pods.into_values().map(|(_, task)| task)),
    )
    .await;
    if halted.is_err() {
        tracing::warn!("pods did not stop in time; removing their containers by force");
    }
    remove_what_is_left(context).await;
    context.plugins.unmount_all();
    if let Some(containerd) = containerd {
        containerd.stop().await?;
    }
    network.remove().await;
    if let Err(error) = crate::data_lock::abandon(data_dir) {
        tracing::warn!(%error, "failed to delete the saved view");
    }

    let (cgroups, data_dir) = (context.facts.resources.cgroups.clone(), data_dir.to_owned());
    // A disk at `volumes/` is the administrator's. Without it, the next start would report every volume as lost.
    let disk = context.local_volumes.root.canonicalize().ok();
    let removed = tokio::task::spawn_blocking(move || {
        if let Err(error) = volumes::unmount_below_except(&data_dir, disk.as_deref()) {
            tracing::warn!(%error, "failed to remove the pods' mounts");
        }
        cgroups.remove_all();
    });
    if let Err(error) = removed.await {
        tracing::warn!(%error, "failed to remove the pods' mounts and cgroups");
    }
    Ok(())
}

/// Sandboxes that no worker took down.
async fn remove_what_is_left(context: &NodeContext) {
    let Ok(held) = context.runtime.list().await else {
        return;
    };
    for uid in held.keys() {
        let Ok(observed) = context.runtime.observe(uid).await else {
            continue;
        };
        for sandbox in observed.sandboxes {
            let stopped = context.runtime.stop_sandbox(&sandbox.id).await;
            if let Err(error) = stopped.and(context.runtime.remove_sandbox(&sandbox.id).await) {
                tracing::warn!(sandbox = sandbox.id, %error, "failed to remove a sandbox");
            }
        }
    }
}
