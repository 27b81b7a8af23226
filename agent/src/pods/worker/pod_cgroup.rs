//! Creates, resizes and removes the pod's cgroup. The systemd driver waits for systemd, so the work runs on a blocking thread.

use types::pod::Pod;

use super::NodeContext;
pub(super) use crate::resources::cgroups::ResizeStep;

/// Creates the pod's cgroup with its limits. Idempotent.
pub(super) async fn create(context: &NodeContext, pod: &Pod) -> Result<(), String> {
    apply(context, pod, None).await
}

/// Gives the pod's cgroup the resources in `pod`. Idempotent.
pub(super) async fn resize(
    context: &NodeContext,
    pod: &Pod,
    step: ResizeStep,
) -> Result<(), String> {
    apply(context, pod, Some(step)).await
}

async fn apply(context: &NodeContext, pod: &Pod, step: Option<ResizeStep>) -> Result<(), String> {
    let resources = &context.facts.resources;
    let (cgroups, limits) = (resources.cgroups.clone(), resources.limits_of_pod(pod));
    let pod = pod.clone();
    let applied = tokio::task::spawn_blocking(move || match step {
        Some(step) => cgroups.resize_pod(&pod, limits, step),
        None => cgroups.create_pod(&pod, &limits),
    });
    applied.await.map_err(|panic| panic.to_string())?
}

/// Blocks.
pub(super) fn remove(context: &NodeContext, pod: &Pod) {
    let cgroups = &context.facts.resources.cgroups;
    cgroups.remove_pod(&pod.metadata.uid);
}
