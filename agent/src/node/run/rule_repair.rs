//! Repairs all of the node's firewall rules when another program removes some, as the reload of a firewall does.

use std::sync::Arc;

use agent_network::rule_monitor::RuleMonitor;

use super::host_ports;
use crate::network::NodeNetwork;
use crate::pods::worker::NodeContext;

/// Never returns.
pub(super) async fn run(context: Arc<NodeContext>, network: Arc<NodeNetwork>) {
    let mut monitor = RuleMonitor::open();
    let portmap = network.portmap();
    loop {
        let cause = monitor.next().await;
        network.repair_rules(cause).await;
        host_ports::repair(&context, portmap.as_ref()).await;
    }
}
