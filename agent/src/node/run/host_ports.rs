//! Writes the rules of pods' host ports again after a flush of the firewall. The runtime calls the plugin only for a new sandbox.

use crate::network::cni::portmap::{Mapping, Portmap, Rules};
use crate::pods::worker::NodeContext;
use crate::runtime::configs::port_mappings;

/// Does nothing unless the pod network is the built-in one, which has a `portmap`, and the runtime is containerd. CRI-O maps host
/// ports itself, and would leave the rules of the plugin behind when their pod ends.
pub(super) async fn repair(context: &NodeContext, portmap: Option<&Portmap>) {
    let Some(portmap) = portmap.filter(|_| uses_portmap(&context.runtime_name)) else {
        return;
    };

    let mut rules = Rules::default();
    for view in context.pod_views() {
        let ports = port_mappings(&view.pod);
        let sandbox = view.observed.sandboxes.iter().find(|it| it.ready);
        let Some(sandbox) = sandbox.filter(|_| !ports.is_empty() && !view.pod.spec.host_network)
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

pub(super) fn uses_portmap(runtime: &str) -> bool {
    runtime == "containerd"
}

#[cfg(test)]
mod tests {
    #[test]
    fn host_ports_are_repaired_only_for_containerd() {
        assert_eq!(
            ["containerd", "cri-o"].map(super::uses_portmap),
            [true, false]
        );
    }
}
