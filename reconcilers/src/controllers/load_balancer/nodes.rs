//! The node addresses that a LoadBalancer Service is published at.

use super::services::{keeps_traffic_local, ports, slices_of};
use crate::controllers::endpoint_slice::selection::{Family, protocol};
use crate::world::{CachedObject, World};
use eventstore::{Key, Text};
use std::collections::BTreeSet;
use std::net::IpAddr;
use types::k8s_openapi::api::core::v1::Service;

const EXCLUDE_LABEL: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
const SIMULATED_LABEL: &str = "reckon.dev/simulated";

/// Addresses in one status. Every agent has rules for each, and every change is kept in history.
const MAX_ADDRESSES: usize = 16;

/// The nodes that may receive traffic and their addresses, in the order of names. Computed once a round.
#[derive(Debug)]
pub struct IngressNodes(Vec<(Text, IpAddr)>);

impl IngressNodes {
    pub fn read(world: &World) -> Self {
        // Nothing answers at a simulated node's address, so it is listed only in a cluster without real nodes.
        let all_simulated = world.nodes().all(|(cached, _)| is_simulated(cached));
        let nodes = world
            .nodes()
            .filter(|(cached, _)| all_simulated || !is_simulated(cached))
            .flat_map(|(cached, _)| {
                let addresses = node_addresses(cached).into_iter().flatten();
                addresses.map(move |address| (cached.object.key.name.clone(), address))
            });
        Self(nodes.collect())
    }

    /// Nodes whose hosts listen on one of the Service's ports are left out. If that leaves none, the error describes the conflict.
    pub fn addresses(
        &self,
        world: &World,
        key: &Key,
        service: &Service,
    ) -> Result<BTreeSet<IpAddr>, String> {
        let wanted = BTreeSet::from_iter(
            ports(service).map(|port| format!("{}/{}", port.port, protocol(port))),
        );
        let mut conflict = None;
        let local = keeps_traffic_local(service).then(|| nodes_with_endpoints(world, key));
        let families = service.spec.as_ref().map_or_default(Family::all_of);
        let mut addresses = BTreeSet::new();
        for (node, address) in &self.0 {
            let family = if address.is_ipv6() {
                Family::V6
            } else {
                Family::V4
            };
            if families.contains(&family)
                && local.as_ref().is_none_or(|local| local.contains(&**node))
            {
                let mut in_use = world
                    .node(node)
                    .into_iter()
                    .flat_map(|(_, node)| &node.ports_in_use);
                match in_use.find(|port| wanted.contains(port.as_str())) {
                    Some(port) => conflict = conflict.or(Some((port, node))),
                    None => {
                        addresses.insert(*address);
                    }
                }
            }
            if addresses.len() == MAX_ADDRESSES {
                break;
            }
        }
        match conflict.filter(|_| addresses.is_empty()) {
            Some((port, node)) => Err(format!(
                "port {port} is used by a program on node {node}; choose another port"
            )),
            None => Ok(addresses),
        }
    }
}

/// Everything that `IngressNodes` reads of a Node.
pub fn inputs(cached: &CachedObject) -> ([Option<IpAddr>; 2], bool, Option<&[Text]>) {
    let ports_in_use = cached.node().map(|node| &*node.ports_in_use);
    (node_addresses(cached), is_simulated(cached), ports_in_use)
}

fn is_simulated(cached: &CachedObject) -> bool {
    cached.meta.labels.contains_key(SIMULATED_LABEL)
}

/// The IPv4 and the IPv6 address at which the node receives traffic.
fn node_addresses(cached: &CachedObject) -> [Option<IpAddr>; 2] {
    [false, true].map(|ipv6| address(cached, ipv6))
}

fn address(cached: &CachedObject, ipv6: bool) -> Option<IpAddr> {
    let node = cached.node()?;
    let eligible = node.ready.as_deref() == Some("True")
        && !cached.object.is_terminating()
        && !cached.meta.labels.contains_key(EXCLUDE_LABEL);
    let mut addresses = node.external_ips.iter().chain(&node.internal_ips).copied();
    addresses
        .find(|address| {
            address.is_ipv6() == ipv6 && !address.is_loopback() && !address.is_unspecified()
        })
        .filter(|_| eligible)
}

fn nodes_with_endpoints(world: &World, service: &Key) -> BTreeSet<String> {
    slices_of(world, service)
        .flat_map(|slice| slice.endpoints)
        .flatten()
        // A missing condition means ready.
        .filter(|endpoint| {
            endpoint
                .conditions
                .as_ref()
                .and_then(|conditions| conditions.ready)
                != Some(false)
        })
        .filter_map(|endpoint| endpoint.node_name)
        .collect()
}
