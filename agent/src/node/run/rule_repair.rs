//! Repairs all of the node's firewall rules when another program changes them, as the reload of a firewall does.

use std::sync::Arc;

use agent_network::family::Family;
use agent_network::rule_monitor::{Cause, RuleMonitor};

use super::host_ports;
use crate::network::NodeNetwork;
use crate::network::cni::iptables;
use crate::pods::worker::NodeContext;

/// Never returns.
pub(super) async fn run(context: Arc<NodeContext>, network: Arc<NodeNetwork>) {
    let mut monitor = RuleMonitor::open();
    let portmap = network.portmap();
    // The rules may have changed while no agent ran.
    let mut cause = Cause::Change;
    loop {
        network.repair_rules(cause).await;
        if cause == Cause::Change
            && portmap.is_some()
            && host_ports::uses_portmap(&context.runtime_name)
        {
            delete_unreadable_host_ports(&network).await;
        }
        host_ports::repair(&context, portmap.as_ref()).await;

        cause = monitor.next().await;
    }
}

async fn delete_unreadable_host_ports(network: &NodeNetwork) {
    for subnet in network.cni.subnets() {
        let family = Family::of(subnet.addr());
        let delete = move || iptables::delete_unreadable_host_ports(family);
        if matches!(tokio::task::spawn_blocking(delete).await, Ok(true)) {
            tracing::warn!(
                family = family.name(),
                "another program made the rules of host ports unreadable for iptables; rewriting them"
            );
        }
    }
}
