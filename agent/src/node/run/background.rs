//! Periodic tasks beside the main loop: polling the runtime (and restarting containerd), importing image archives, rotating logs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::service::RuntimeService;
use crate::node::status::Health;
use crate::pods::worker::NodeContext;
use crate::runtime::PodSummary;
use crate::runtime::logs;
use crate::runtime::observed::State;

/// How often the runtime is looked at for what changed by itself.
const LIST_INTERVAL: Duration = Duration::from_secs(1);
const ROTATE_INTERVAL: Duration = Duration::from_secs(10);
const IMPORT_INTERVAL: Duration = Duration::from_secs(2);

/// The runtime's pods and whether it can take more, or why it does not answer.
pub(super) type RuntimeSnapshot = Result<(BTreeMap<String, PodSummary>, Health), String>;

async fn look(context: &NodeContext, service: &RuntimeService) -> RuntimeSnapshot {
    if let Some(containerd) = service.own() {
        let running = containerd.ensure_running().await;
        running.map_err(|error| error.to_string())?;
    }
    let held = context
        .runtime
        .list()
        .await
        .map_err(|error| error.to_string())?;
    Ok((held, health(context).await?))
}

/// The node is ready only while the runtime reports itself and its network as ready. The outer error: it does not answer.
pub(super) async fn health(context: &NodeContext) -> Result<Health, String> {
    let status = context
        .runtime
        .status()
        .await
        .map_err(|error| error.to_string())?;
    Ok(status.not_ready.map_or(Ok(()), Err))
}

/// Until nobody looks any more.
pub(super) async fn list(
    context: Arc<NodeContext>,
    service: Arc<RuntimeService>,
    looks: mpsc::Sender<RuntimeSnapshot>,
) {
    loop {
        let begin = Instant::now();
        let snapshot = look(&context, &service).await;
        context
            .instruments
            .lock()
            .list_durations
            .observe(begin.elapsed().as_secs_f64());
        if looks.send(snapshot).await.is_err() {
            return;
        }
        sleep(LIST_INTERVAL).await;
        context
            .instruments
            .lock()
            .list_intervals
            .observe(begin.elapsed().as_secs_f64());
    }
}

/// Imports archives as they appear.
pub(super) async fn import(context: Arc<NodeContext>) {
    loop {
        sleep(IMPORT_INTERVAL).await;
        context.archives.lock().await.scan().await;
    }
}

/// Rotates the logs of running containers that have grown too large, and prunes those of removed ones.
pub(super) async fn rotate_logs(context: Arc<NodeContext>, config: logs::LogConfig) {
    loop {
        sleep(ROTATE_INTERVAL).await;
        let (kept, limits) = (context.kept_logs_dir.clone(), config.clone());
        let _ = tokio::task::spawn_blocking(move || {
            logs::kept::prune(&kept, &limits, logs::kept::file_time())
        })
        .await;
        let views: Vec<_> = {
            let views = context
                .views
                .lock()
                .expect("no holder of this lock can panic: it only moves values");
            views.values().cloned().collect()
        };
        for view in views {
            let meta = &view.pod.metadata;
            let dir = logs::pod_dir(&context.logs_dir, &meta.namespace, &meta.name, &meta.uid);
            for container in view
                .observed
                .containers
                .iter()
                .filter(|one| one.state == State::Running)
            {
                let file = logs::file(&dir, &container.name, container.attempt);
                let runtime = context.runtime.as_ref();
                let rotated =
                    logs::rotate::rotate(runtime, &container.id, &file, context.now(), &config);
                if let Err(error) = rotated.await {
                    tracing::warn!(file = %file.display(), %error, "failed to rotate a container log");
                }
            }
        }
    }
}
