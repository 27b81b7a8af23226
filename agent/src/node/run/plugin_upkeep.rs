//! Follows each pod that has CSI volumes or devices: expands and republishes its volumes while it runs, and releases both when it has
//! ended. A pod's worker releases them only when the pod is deleted, and a pod that went while the agent was away may have no worker.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use crate::pods::worker::NodeContext;
use crate::storage::csi::PodContext;
use crate::storage::volumes::PodDirs;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The kubelet's sync frequency.
const REPUBLISH_INTERVAL: Duration = Duration::from_secs(60);
const RETRY_BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(CHECK_INTERVAL)
    .with_max_delay(Duration::from_secs(60))
    .without_max_times();

/// Never returns.
pub(super) async fn run(context: Arc<NodeContext>) {
    let mut tasks = BTreeMap::new();
    loop {
        let uids = context.plugins.pods();
        tasks.retain(|uid, _| uids.contains(uid));
        for uid in uids {
            let followed = follow(context.clone(), uid.clone());
            let start =
                || AbortOnDropHandle::new(tokio::spawn(tasks::finite("volume-refresh", followed)));
            tasks.entry(uid).or_insert_with(start);
        }
        sleep(CHECK_INTERVAL).await;
    }
}

async fn follow(context: Arc<NodeContext>, uid: String) {
    let (plugins, dirs) = (&context.plugins, PodDirs::new(&context.pods_dir, &uid));
    let (mut published, mut retry_at) = (Instant::now(), Instant::now());
    let mut backoff = RETRY_BACKOFF.build();
    let mut was_over = false;
    loop {
        sleep(CHECK_INTERVAL).await;
        let view = {
            let views = context.views.lock();
            let views = views.unwrap_or_else(PoisonError::into_inner);
            views.get(&uid).cloned()
        };
        let is_over = match &view {
            Some(view) => view.handle.is_terminated(),
            None => plugins.is_unassigned(&uid) && has_no_sandbox(&context, &uid).await,
        };
        if std::mem::replace(&mut was_over, is_over) == is_over && Instant::now() < retry_at {
            continue;
        }
        let is_done = match view {
            _ if is_over => {
                let released = plugins.release(&uid, &dirs).await;
                let warn = |error: &String| {
                    tracing::warn!(
                        uid,
                        error,
                        "failed to release a pod's CSI volumes or ResourceClaims; retrying"
                    )
                };
                released.inspect_err(warn).is_ok()
            }
            Some(view) => {
                let pod = &*view.pod;
                let event = |kind: &str, reason: &str, message: String| {
                    context.event(pod, kind, reason, message, "");
                };
                let at = PodContext {
                    pod,
                    dirs: &dirs,
                    objects: &context.objects,
                    event: &event,
                };
                let republish = published.elapsed() >= REPUBLISH_INTERVAL;
                if republish {
                    published = Instant::now();
                }
                plugins.csi.refresh(&at, republish).await
            }
            None => true,
        };
        if is_done {
            backoff = RETRY_BACKOFF.build();
        } else {
            retry_at = Instant::now() + backoff.next().expect("the back-off is endless");
        }
    }
}

async fn has_no_sandbox(context: &NodeContext, uid: &str) -> bool {
    let observed = context.runtime.observe(uid).await;
    observed.is_ok_and(|observed| observed.sandboxes.is_empty())
}
