//! What the rules need to know about this node, and about other nodes that share its network namespace.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::{IpNet, Ipv4Net};

use super::ProxyConfig;
use crate::cluster::{Cluster, Node};

/// A sibling is another node with the same address: its agent runs on this host and has a table of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Host {
    pub node_name: String,
    pub node_ip: Ipv4Addr,
    pub zone: Option<String>,
    pub pod_cidrs: Vec<Ipv4Net>,
    pub siblings: BTreeSet<String>,
    pub sibling_pod_cidrs: Vec<Ipv4Net>,
    /// The index of the interface that has `node_ip`.
    pub uplink: Option<u32>,
}

impl Host {
    pub fn new(config: &ProxyConfig, cluster: &Cluster, uplink: Option<u32>) -> Self {
        let node = cluster.nodes.get(&config.node_name);
        let pod_cidrs: Vec<_> = node.into_iter().flat_map(|node| cidrs(node)).collect();
        let siblings = cluster.nodes.iter().filter(|(name, node)| {
            node.internal_ips.contains(&IpAddr::V4(config.node_ip))
                && !node.simulated
                && **name != config.node_name
        });
        let siblings: Vec<_> = siblings.collect();
        let overlaps = |cidr: &Ipv4Net| {
            let mut own = pod_cidrs.iter();
            own.any(|own| own.contains(cidr) || cidr.contains(own))
        };
        let sibling_cidrs = siblings.iter().flat_map(|(_, node)| cidrs(node));
        Self {
            node_name: config.node_name.clone(),
            node_ip: config.node_ip,
            zone: node.and_then(|node| node.zone.clone()),
            sibling_pod_cidrs: sibling_cidrs.filter(|cidr| !overlaps(cidr)).collect(),
            siblings: siblings.iter().map(|(name, _)| (*name).clone()).collect(),
            pod_cidrs,
            uplink,
        }
    }

    /// Whether a node is this one or a sibling. Clients outside cannot tell them apart.
    pub fn runs(&self, node_name: &str) -> bool {
        node_name == self.node_name || self.siblings.contains(node_name)
    }
}

fn cidrs(node: &Node) -> impl Iterator<Item = Ipv4Net> {
    node.pod_cidrs.iter().filter_map(|cidr| match cidr {
        IpNet::V4(cidr) => Some(cidr.trunc()),
        IpNet::V6(_) => None,
    })
}

/// The host's IPv4 addresses other than loopback, each with the name of its interface.
pub fn local_addresses() -> io::Result<Vec<(Ipv4Addr, String)>> {
    let addresses = nix::ifaddrs::getifaddrs()?.filter_map(|entry| {
        let address = entry.address?.as_sockaddr_in()?.ip();
        (!address.is_loopback()).then_some((address, entry.interface_name))
    });
    Ok(addresses.collect())
}

/// The index of the interface that has an address.
pub fn interface_with(address: Ipv4Addr) -> io::Result<Option<u32>> {
    let mut addresses = local_addresses()?.into_iter();
    let found = addresses.find(|(local, _)| *local == address);
    Ok(found.and_then(|(_, name)| nix::net::if_::if_nametoindex(name.as_str()).ok()))
}
