//! Writes the rules of pods' host ports again after a flush of the firewall. The runtime calls the plugin only for a new sandbox.

use std::sync::Arc;
use std::time::Duration;

use crate::network::NodeNetwork;
use crate::network::cni::portmap::{Mapping, Rules};
use crate::pods::worker::NodeContext;
use crate::runtime::configs::port_mappings;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Returns at once unless the pod network is the built-in one.
pub(super) async fn run(context: Arc<NodeContext>, network: Arc<NodeNetwork>) {
    let Some(portmap) = network.portmap() else {
        return;
    };
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let mut rules = Rules::default();
        for view in context.pod_views() {
            let ports = port_mappings(&view.pod);
            let sandbox = view.observed.sandboxes.iter().find(|it| it.ready);
            let Some(sandbox) =
                sandbox.filter(|_| !ports.is_empty() && !view.pod.spec.host_network)
            else {
                continue;
            };
            let mapping = Mapping {
                sandbox: &sandbox.id,
                ips: &sandbox.ips,
                ports,
            };
            // None if the runtime does not answer.
            let is_ready = || async {
                let observed = context.runtime.observe(&view.pod.metadata.uid).await.ok()?;
                Some(
                    observed
                        .sandboxes
                        .iter()
                        .any(|it| it.ready && it.id == sandbox.id),
                )
            };
            if rules.cover(&mapping).await || is_ready().await != Some(true) {
                continue;
            }
            tracing::warn!(
                pod = view.pod.path(),
                "another program removed the rules of a host port; rewriting them"
            );
            let mut outcome = portmap.call("ADD", &mapping).await;
            // Rules that outlived their sandbox would take the port from the next pod.
            if is_ready().await == Some(false) {
                outcome = portmap.call("DEL", &mapping).await;
            }
            if let Err(error) = outcome {
                tracing::warn!(pod = view.pod.path(), %error, "failed to write the rules of a host port");
            }
        }
    }
}
