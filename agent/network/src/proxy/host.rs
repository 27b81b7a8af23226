//! What the rules need to know about this node, and about other nodes that share its network namespace.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

use ipnet::IpNet;

use super::ProxyConfig;
use crate::cluster::{Cluster, Node, Protocol};
use crate::family::Family;

/// A sibling is another node with the same address: its agent runs on this host and has a table of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Host {
    /// The family of the table, and of every address here.
    pub family: Family,
    pub node_name: String,
    pub node_ip: Option<IpAddr>,
    /// A NAT may translate these to `node_ip`.
    pub external_ips: Vec<IpAddr>,
    /// The node uses WireGuard, so whatever arrives on the uplink is from outside the cluster.
    pub distrusts_uplink: bool,
    pub zone: Option<String>,
    pub pod_cidrs: Vec<IpNet>,
    pub siblings: BTreeSet<String>,
    pub sibling_pod_cidrs: Vec<IpNet>,
    /// The index of the interface that has the node's primary address.
    pub uplink: Option<u32>,
    /// Where a Service would take the place of one of the host's own programs.
    pub reserved: BTreeSet<(IpAddr, Protocol, u16)>,
}

impl Host {
    pub fn new(
        config: &ProxyConfig,
        family: Family,
        cluster: &Cluster,
        uplink: Option<u32>,
    ) -> Self {
        let node = cluster.nodes.get(&config.node_name);
        let pod_cidrs: Vec<_> = node
            .into_iter()
            .flat_map(|node| cidrs(node, family))
            .collect();
        let addresses = node.into_iter().flat_map(|node| &node.internal_ips);
        let mut addresses = std::iter::once(&config.node_ip).chain(addresses).copied();
        let siblings = cluster.nodes.iter().filter(|(name, node)| {
            node.internal_ips.contains(&config.node_ip)
                && !node.simulated
                && **name != config.node_name
        });
        let siblings: Vec<_> = siblings.collect();
        let overlaps = |cidr: &IpNet| {
            let mut own = pod_cidrs.iter();
            own.any(|own| own.contains(cidr) || cidr.contains(own))
        };
        let sibling_cidrs = siblings.iter().flat_map(|(_, node)| cidrs(node, family));
        Self {
            family,
            node_name: config.node_name.clone(),
            node_ip: addresses.find(|address| family.has(*address)),
            external_ips: node
                .into_iter()
                .flat_map(|node| node.external_ips.iter().copied())
                .filter(|ip| family.has(*ip))
                .collect(),
            distrusts_uplink: node.is_some_and(|node| node.wireguard_key.is_some()),
            zone: node.and_then(|node| node.zone.clone()),
            sibling_pod_cidrs: sibling_cidrs.filter(|cidr| !overlaps(cidr)).collect(),
            siblings: siblings.iter().map(|(name, _)| (*name).clone()).collect(),
            pod_cidrs,
            uplink,
            reserved: BTreeSet::new(),
        }
    }

    /// Whether a node is this one or a sibling. Clients outside cannot tell them apart.
    pub fn runs(&self, node_name: &str) -> bool {
        node_name == self.node_name || self.siblings.contains(node_name)
    }
}

fn cidrs(node: &Node, family: Family) -> impl Iterator<Item = IpNet> {
    let cidrs = node.pod_cidrs.iter().map(IpNet::trunc);
    cidrs.filter(move |cidr| family.has(cidr.addr()))
}

/// The host's addresses other than loopback, each with the name of its interface.
pub fn local_addresses() -> io::Result<Vec<(IpAddr, String)>> {
    let addresses = nix::ifaddrs::getifaddrs()?.filter_map(|entry| {
        let address = entry.address?;
        let address = match address.as_sockaddr_in() {
            Some(address) => IpAddr::V4(address.ip()),
            None => IpAddr::V6(address.as_sockaddr_in6()?.ip()),
        };
        (!address.is_loopback()).then_some((address, entry.interface_name))
    });
    Ok(addresses.collect())
}

/// The index of the interface that has an address.
pub fn interface_with(address: IpAddr) -> io::Result<Option<u32>> {
    let mut addresses = local_addresses()?.into_iter();
    let found = addresses.find(|(local, _)| *local == address);
    Ok(found.and_then(|(_, name)| nix::net::if_::if_nametoindex(name.as_str()).ok()))
}
