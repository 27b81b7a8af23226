//! Stops the sandboxes whose pod CIDR now belongs to another node. The node then switches to its new range, and the pods' workers
//! create new sandboxes, as they do after a reboot.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::pods::worker::NodeContext;
use crate::runtime::observed::State;
use crate::runtime::{ContainerRuntime, RuntimeError};

const RETRY: Duration = Duration::from_secs(2);

/// `displaced` has the ids of the sandboxes. Runs until its sender is dropped.
pub(super) async fn run(
    context: Arc<NodeContext>,
    mut displaced: watch::Receiver<BTreeSet<String>>,
) {
    loop {
        let Ok(ids) = displaced
            .wait_for(|ids| !ids.is_empty())
            .await
            .map(|ids| ids.clone())
        else {
            return;
        };

        let mut stops = Vec::new();
        for view in context.pod_views() {
            // The worker of a pod that is ending stops it, with its hooks. A resumed pod may turn out to be one.
            if view.pod.is_deleted() || view.handle.is_removed() || view.handle.is_resumed() {
                continue;
            }
            let sandboxes = view.observed.sandboxes.iter();
            for sandbox in sandboxes.filter(|sandbox| ids.contains(&sandbox.id)) {
                let (runtime, pod, id) = (&*context.runtime, view.pod.clone(), sandbox.id.clone());
                stops.push(async move {
                    tracing::info!(pod = pod.path(), "stopping a sandbox whose pod CIDR belongs to another node");
                    if let Err(error) = stop(runtime, &pod.metadata.uid, &id, pod.grace_s()).await {
                        tracing::warn!(pod = pod.path(), %error, "failed to stop a sandbox; retrying");
                    }
                });
            }
        }
        join_all(stops).await;

        sleep(RETRY).await;
    }
}

/// The containers go first, because stopping a sandbox kills them at once.
async fn stop(
    runtime: &dyn ContainerRuntime,
    uid: &str,
    sandbox: &str,
    grace_s: u32,
) -> Result<(), RuntimeError> {
    let containers = runtime.observe(uid).await?.containers;
    let running = containers
        .iter()
        .filter(|container| container.sandbox_id == sandbox && container.state == State::Running);
    try_join_all(running.map(|container| runtime.stop_container(&container.id, grace_s))).await?;

    runtime.stop_sandbox(sandbox).await
}
