//! Starts resource management: the node's cgroups and their upkeep, eviction, garbage collection, and admission under pressure.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep};
use types::pod::QosClass;

use super::{AgentConfig, AgentError};
use crate::node::eviction::{Disks, Manager};
use crate::node::garbage::Collector;
use crate::pods::worker::NodeContext;
use crate::resources::admission::{Rejection, is_critical};
use crate::resources::config::CgroupDriver;
use crate::resources::{NodeResources, host, pod, pressure};
use crate::runtime::ContainerRuntime;

const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);
/// The wait after a failure to limit all pods together. cgroup v1 refuses a memory limit below the present use.
const NODE_LIMITS_RETRY: Duration = Duration::from_secs(60);

/// The agent must use the runtime's cgroup driver. Only newer runtimes report theirs.
pub(super) async fn open(
    config: &AgentConfig,
    runtime: &dyn ContainerRuntime,
    cgroup_root: &str,
) -> Result<NodeResources, AgentError> {
    let driver = choose_driver(
        config.resources.cgroup_driver,
        runtime.cgroup_driver().await?,
    );
    driver
        .and_then(|driver| {
            NodeResources::open(&config.resources, driver, cgroup_root, &config.data_dir)
        })
        .map_err(AgentError::Resources)
}

/// A cgroup cannot move, so another driver takes effect at the first start without pods.
pub(super) fn keep_driver_of_pods(config: &mut AgentConfig, cgroup_root: &str) {
    let wanted = config.resources.cgroup_driver.unwrap_or_default();
    if let Some(used) = crate::resources::driver_in_use(cgroup_root).filter(|used| *used != wanted)
    {
        tracing::warn!(
            ?used,
            ?wanted,
            "keeping the cgroup driver of the running pods; reboot the machine to change it"
        );
        config.resources.cgroup_driver = Some(used);
    }
}

fn choose_driver(
    flag: Option<CgroupDriver>,
    reported: Option<CgroupDriver>,
) -> Result<CgroupDriver, String> {
    match (flag, reported) {
        (Some(flag), Some(reported)) if flag != reported => Err(format!(
            "the container runtime uses the {} cgroup driver; remove --cgroup-driver",
            format!("{reported:?}").to_lowercase()
        )),
        _ => Ok(flag.or(reported).unwrap_or_default()),
    }
}

pub(super) async fn start(
    config: &AgentConfig,
    context: &Arc<NodeContext>,
    tasks: &mut JoinSet<()>,
) {
    let limited = limit_all_pods(context).await;
    tasks.spawn(tasks::endless(
        "cgroups",
        keep_cgroups(context.clone(), limited),
    ));
    let pressures = context.facts.resources.pressures.subscribe();
    context.admission.add_check(Box::new(move |pod| {
        match pressure::refusal(&pressures.borrow(), pod) {
            Some(message) if !is_critical(pod) => Err(Rejection::new("Evicted", message)),
            _ => Ok(()),
        }
    }));
    let image_dir = image_dir(context, &config.data_dir).await;
    let (collector, reclaimer) = Collector::new(
        context.clone(),
        config.resources.image_gc,
        image_dir.clone(),
    );
    let mut manager = Manager::new(
        context.clone(),
        &config.node_name,
        &config.resources.eviction,
        Disks::new(config.data_dir.clone(), image_dir),
        reclaimer,
    );
    manager.set_conditions();
    tasks.spawn(tasks::endless("garbage-collection", collector.run()));
    tasks.spawn(tasks::endless("eviction", manager.run()));
}

/// A directory on the images' file system. The runtime may not have created its own yet.
async fn image_dir(context: &NodeContext, data_dir: &Path) -> PathBuf {
    let reported = context.runtime.image_filesystem().await.unwrap_or_else(|error| {
        tracing::warn!(%error, "failed to find the image file system; assuming that of the data directory");
        None
    });
    let reported = reported.map_or_default(|found| found.mountpoint);
    let existing = reported
        .ancestors()
        .find(|dir| host::filesystem(dir).is_some());
    existing.unwrap_or(data_dir).to_owned()
}

async fn limit_all_pods(context: &NodeContext) -> bool {
    let node = context.facts.resources.clone();
    let applied =
        spawn_blocking(move || node.cgroups.apply_to_node(node.limits_of_all_pods())).await;
    let Err(error) = applied.unwrap_or_else(|panic| Err(panic.to_string())) else {
        return true;
    };
    tracing::warn!(error, "failed to limit the cgroup of all pods; retrying");
    let message = format!("Failed to update Node Allocatable Limits: {error}");
    context.node_event("Warning", "FailedNodeAllocatableEnforcement", message);
    false
}

/// Follows the Burstable pods' requests, and removes the cgroups of pods that have ended or are gone.
async fn keep_cgroups(context: Arc<NodeContext>, mut limited: bool) {
    let (mut retry_at, mut shares) = (Instant::now() + NODE_LIMITS_RETRY, None);
    loop {
        sleep(UPKEEP_INTERVAL).await;
        if !limited && Instant::now() >= retry_at {
            limited = limit_all_pods(&context).await;
            retry_at = Instant::now() + NODE_LIMITS_RETRY;
        }
        let context = context.clone();
        shares = spawn_blocking(move || upkeep(&context, shares))
            .await
            .unwrap_or_default();
    }
}

/// Takes and returns the shares that the Burstable class was last given.
fn upkeep(context: &NodeContext, shares: Option<i64>) -> Option<i64> {
    let cgroups = &context.facts.resources.cgroups;
    // Listed before the pods, so that a pod that starts in between does not lose its cgroup.
    let mut unowned = cgroups.pods();
    let views = context.pod_views();
    let mut requested = 0i64;
    for view in views.iter().filter(|view| !view.handle.is_terminated()) {
        unowned.remove(&view.pod.metadata.uid);
        if view.pod.spec.qos_class() == QosClass::Burstable {
            requested = requested.saturating_add(view.pod.spec.requests().get("cpu"));
        }
    }
    unowned
        .iter()
        .for_each(|uid| cgroups.remove_pod_if_empty(uid));
    let wanted = pod::cpu_shares(requested);
    // A restarted agent knows no pods until a server has answered, but they run.
    if views.is_empty() || shares == Some(wanted) {
        return shares;
    }
    let applied = cgroups.set_burstable_shares(wanted);
    if let Err(error) = &applied {
        tracing::warn!(error, "failed to set the CPU shares of Burstable pods");
    }
    applied.ok().map(|()| wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flag_must_agree_with_the_runtime() {
        let (cgroupfs, systemd) = (CgroupDriver::Cgroupfs, CgroupDriver::Systemd);
        assert_eq!(choose_driver(None, None), Ok(cgroupfs));
        assert_eq!(choose_driver(None, Some(systemd)), Ok(systemd));
        assert_eq!(choose_driver(Some(systemd), None), Ok(systemd));
        let error = choose_driver(Some(cgroupfs), Some(systemd)).unwrap_err();
        assert!(error.contains("uses the systemd cgroup driver"), "{error}");
    }
}
