//! Simulated nodes that take the place of existing Nodes, in a fork.
//!
//! A stand-in says nothing about its Node, so labels, taints and capacity stay. It leaves the status of the pods that it finds, so that
//! a pod that was crashing still shows that, and it runs new pods as any simulated node does.

use std::net::Ipv4Addr;
use std::sync::Arc;

use serde_json::{Value, json};
use types::json::{items, text};

use super::{Identity, SimulatedConfig, address, run_node};
use crate::WallClock;
use crate::session::dial::Dialer;
use crate::session::outbox::Outbox;

/// Runs a stand-in for each of these Nodes until the future is dropped. Of `config` it uses the servers, the delays and the seed.
pub async fn run_stand_ins(
    config: SimulatedConfig,
    nodes: Vec<Value>,
    dialer: Arc<dyn Dialer>,
    wall_clock: WallClock,
) {
    let mut tasks = tokio::task::JoinSet::new();
    for (node, index) in nodes.into_iter().zip(1..) {
        let (dialer, wall_clock) = (dialer.clone(), wall_clock.clone());
        let identity = identity(&node, index);
        tasks.spawn(tasks::finite(
            "simulated-node",
            run_node(
                config.clone(),
                identity,
                Outbox::default(),
                dialer,
                wall_clock,
            ),
        ));
    }
    std::future::pending::<()>().await;
}

fn identity(node: &Value, index: u32) -> Identity {
    let name = text(&node["metadata"]["name"]).to_owned();
    let mut addresses = items(&node["status"]["addresses"]).iter();
    let host_ip = addresses.find(|address| address["type"] == "InternalIP");
    let host_ip = host_ip.map(|address| text(&address["address"]).to_owned());
    let range = text(&node["spec"]["podCIDR"]).split_once('/');
    let network: Option<Ipv4Addr> = range.and_then(|(network, _)| network.parse().ok());
    let hello = json!({"metadata": {"name": name}});
    Identity {
        name,
        host_ip: host_ip.unwrap_or_else(|| address(index, 1).to_string()),
        pod_network: network.unwrap_or_else(|| address(index, 0)),
        describe: Arc::new(move || hello.clone()),
        is_stand_in: true,
    }
}
