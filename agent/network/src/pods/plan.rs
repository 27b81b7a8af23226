//! Which pod CIDR is routed to which node: a pure function of the Nodes.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use ipnet::IpNet;

use super::{Backend, wireguard};
use crate::cluster::{Cluster, Node};
use crate::family::Family;

/// A shorter prefix would take a large part of the host's traffic; a longer one has no room for a gateway and a pod.
fn prefix_lengths(cidr: IpNet) -> RangeInclusive<u8> {
    match cidr {
        IpNet::V4(_) => 16..=30,
        IpNet::V6(_) => 48..=126,
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// This node's pod CIDRs, at most one of each family, also if another node's overlap them.
    pub own: Vec<IpNet>,
    /// The pod CIDRs of other hosts, and those hosts' addresses.
    pub remote: BTreeMap<IpNet, IpAddr>,
    /// Those of other agents on this host, whose bridges route them.
    pub local: Vec<IpNet>,
    /// With WireGuard: the remote nodes, by their public keys.
    pub peers: BTreeMap<String, Peer>,
    /// Pod CIDRs to which nothing is sent, because it must be encrypted and cannot be.
    pub refused: Vec<IpNet>,
    /// Nodes whose pods cannot be reached from here, and why.
    pub problems: Vec<String>,
}

impl Plan {
    /// Whether any part of `range` belongs to another node.
    pub fn is_taken(&self, range: IpNet) -> bool {
        let mut others = self.remote.keys().chain(&self.local).chain(&self.refused);
        others.any(|other| overlap(*other, range))
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    pub host: IpAddr,
    pub cidrs: Vec<IpNet>,
}

/// Of two overlapping pod CIDRs, that of the older Node is routed, then that of the lower name, so that all nodes agree.
///
/// A tunnel carries both families to a node's address in the family of `node_ip`. Without one, each family needs a next hop of its own.
pub fn plan(cluster: &Cluster, node_name: &str, node_ip: IpAddr, backend: Backend) -> Plan {
    let real = cluster.nodes.iter().filter(|(_, node)| !node.simulated);
    let mut nodes: Vec<_> = real.collect();
    nodes.sort_by_key(|(name, node)| (&node.created, *name));
    let hosts = nodes
        .iter()
        .flat_map(|(_, node)| Family::ALL.map(|family| address(node, family)));
    let mut hosts: Vec<IpAddr> = hosts.flatten().collect();
    hosts.sort_unstable();

    let mut plan = Plan::default();
    let mut taken: BTreeMap<IpNet, &str> = BTreeMap::new();
    let own = cluster.nodes.get(node_name).into_iter();
    plan.own = own.flat_map(|node| pod_cidrs(node)).collect();
    plan.own
        .retain(|cidr| prefix_lengths(*cidr).contains(&cidr.prefix_len()));
    let cidrs = nodes
        .into_iter()
        .flat_map(|(name, node)| pod_cidrs(node).map(move |cidr| (name, node, cidr)));
    for (name, node, cidr) in cidrs {
        if let Some(problem) = unroutable(cidr, &hosts, &taken) {
            plan.problems
                .push(format!("pod CIDR {cidr} of node {name} {problem}"));
            continue;
        }
        taken.insert(cidr, name);
        // A node that lost its own range still delivers it locally.
        if plan.own.iter().any(|own| overlap(*own, cidr)) {
            continue;
        }
        if backend == Backend::WireGuard || node.wireguard_key.is_some() {
            match peer(
                node,
                cluster.nodes.get(node_name).map(|own| &**own),
                Family::of(node_ip),
                backend,
            ) {
                Ok((key, host)) => {
                    plan.remote.insert(cidr, host);
                    let peer = plan.peers.entry(key).or_insert(Peer {
                        host,
                        cidrs: Vec::new(),
                    });
                    peer.cidrs.push(cidr);
                    if peer.host != host {
                        plan.problems.push(format!(
                            "node {name} has the WireGuard key of an older node"
                        ));
                    }
                }
                Err(why) => {
                    plan.refused.push(cidr);
                    plan.problems
                        .push(format!("node {name} {why}, so nothing is sent to {cidr}"));
                }
            }
            continue;
        }
        let family = match backend {
            Backend::Routes => Family::of(cidr.addr()),
            Backend::Vxlan | Backend::WireGuard | Backend::Cloud => Family::of(node_ip),
        };
        match address(node, family) {
            _ if address(node, Family::of(node_ip)) == Some(node_ip) => plan.local.push(cidr),
            Some(host) if !host.is_loopback() => drop(plan.remote.insert(cidr, host)),
            _ => plan.problems.push(format!(
                "node {name} has no reachable {} address",
                family.name()
            )),
        }
    }
    plan
}

/// A node's WireGuard key and address. That is its external address, unless this node is behind the same one.
fn peer(
    node: &Node,
    own: Option<&Node>,
    family: Family,
    backend: Backend,
) -> Result<(String, IpAddr), &'static str> {
    if backend != Backend::WireGuard {
        return Err("uses WireGuard and this node does not");
    }
    let key = node
        .wireguard_key
        .clone()
        .filter(|key| wireguard::decode(key).is_some());
    let key = key.ok_or("has no valid WireGuard key")?;
    let external = node
        .external_ips
        .iter()
        .filter(|ip| own.is_none_or(|own| !own.external_ips.contains(ip)));
    let host = external
        .chain(&node.internal_ips)
        .find(|ip| family.has(**ip) && !ip.is_loopback());
    Ok((key, *host.ok_or("has no reachable address")?))
}

fn unroutable(cidr: IpNet, hosts: &[IpAddr], taken: &BTreeMap<IpNet, &str>) -> Option<String> {
    let lengths = prefix_lengths(cidr);
    if !lengths.contains(&cidr.prefix_len()) {
        let (shortest, longest) = lengths.into_inner();
        return Some(format!("is not between a /{shortest} and a /{longest}"));
    }
    let first = hosts.partition_point(|host| *host < cidr.network());
    if let Some(host) = hosts.get(first).filter(|host| cidr.contains(*host)) {
        return Some(format!("contains the node address {host}"));
    }
    // The ranges in `taken` are disjoint, so only the last one that starts before the end of this one can overlap it.
    let (other, owner) = taken.range(..=IpNet::from(cidr.broadcast())).next_back()?;
    overlap(*other, cidr).then(|| format!("overlaps {other} of the older node {owner}"))
}

fn overlap(a: IpNet, b: IpNet) -> bool {
    a.contains(&b) || b.contains(&a)
}

/// IPv4 comes first.
fn pod_cidrs(node: &Node) -> impl Iterator<Item = IpNet> {
    Family::ALL.into_iter().filter_map(move |family| {
        let mut cidrs = node.pod_cidrs.iter().map(IpNet::trunc);
        cidrs.find(|cidr| family.has(cidr.addr()))
    })
}

fn address(node: &Node, family: Family) -> Option<IpAddr> {
    let addresses = node.internal_ips.iter().chain(&node.external_ips);
    addresses.copied().find(|address| family.has(*address))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    /// Each node is `name cidrs addresses`, oldest first. The plan is that of node `me` at 192.0.2.1.
    fn planned(nodes: &[&str], backend: Backend) -> String {
        let mut cluster = Cluster::default();
        for (age, node) in nodes.iter().enumerate() {
            let words: Vec<&str> = node.split(' ').collect();
            let node = Node {
                created: age.to_string(),
                pod_cidrs: words[1].split(',').flat_map(str::parse).collect(),
                internal_ips: words[2].split(',').flat_map(str::parse).collect(),
                wireguard_key: words
                    .get(3)
                    .map(|letter| format!("{}A=", letter.repeat(42))),
                external_ips: words.get(4).into_iter().flat_map(|ip| ip.parse()).collect(),
                simulated: words[0] == "simulated",
                ..Node::default()
            };
            cluster.nodes.insert(words[0].to_owned(), Arc::new(node));
        }
        let plan = plan(&cluster, "me", IpAddr::from([192, 0, 2, 1]), backend);
        let Plan {
            own,
            remote,
            local,
            problems,
            peers,
            refused,
        } = plan;
        let encrypted = peers.values().flat_map(|peer| &peer.cidrs).count();
        assert_eq!(
            encrypted,
            if backend == Backend::WireGuard {
                remote.len()
            } else {
                0
            }
        );
        assert_eq!(
            refused.len(),
            problems
                .iter()
                .filter(|it| it.contains("nothing is sent"))
                .count()
        );
        format!("{own:?} {remote:?} {local:?} {problems:?}")
    }

    #[test]
    fn routes_follow_the_nodes() {
        let me = "me 10.44.0.0/24 192.0.2.1";
        for (nodes, expected) in [
            (&["me - 192.0.2.1"][..], "[] {} [] []"),
            (
                &[me, "b 10.200.7.0/24 192.0.2.2", "c - 192.0.2.3"],
                "[10.44.0.0/24] {10.200.7.0/24: 192.0.2.2} [] []",
            ),
            (
                &[me, "b 10.44.1.0/24 192.0.2.1"],
                "[10.44.0.0/24] {} [10.44.1.0/24] []",
            ),
            (
                &[me, "simulated 100.64.0.0/24 100.64.0.1"],
                "[10.44.0.0/24] {} [] []",
            ),
            (
                &[me, "z 10.44.2.0/23 192.0.2.2", "a 10.44.3.0/24 192.0.2.3"],
                r#"[10.44.0.0/24] {10.44.2.0/23: 192.0.2.2} [] ["pod CIDR 10.44.3.0/24 of node a overlaps 10.44.2.0/23 of the older node z"]"#,
            ),
            (
                &[me, "z 10.44.3.0/24 192.0.2.2", "a 10.44.2.0/23 192.0.2.3"],
                r#"[10.44.0.0/24] {10.44.3.0/24: 192.0.2.2} [] ["pod CIDR 10.44.2.0/23 of node a overlaps 10.44.3.0/24 of the older node z"]"#,
            ),
            (
                &["b 10.44.0.0/24 192.0.2.2", me],
                r#"[10.44.0.0/24] {} [] ["pod CIDR 10.44.0.0/24 of node me overlaps 10.44.0.0/24 of the older node b"]"#,
            ),
            (
                &[me, "b 0.0.0.0/1 192.0.2.2", "c 192.0.2.0/24 192.0.2.3"],
                r#"[10.44.0.0/24] {} [] ["pod CIDR 0.0.0.0/1 of node b is not between a /16 and a /30", "pod CIDR 192.0.2.0/24 of node c contains the node address 192.0.2.1"]"#,
            ),
            (
                &[me, "b 10.44.1.0/24 127.0.0.1"],
                r#"[10.44.0.0/24] {} [] ["node b has no reachable IPv4 address"]"#,
            ),
        ] {
            assert_eq!(planned(nodes, Backend::Vxlan), expected, "{nodes:?}");
        }
    }

    #[test]
    fn wireguard_needs_a_key_at_both_ends() {
        let me = "me 10.44.0.0/24 192.0.2.1 a 203.0.113.1";
        for (other, backend, expected) in [
            (
                "192.0.2.2 b",
                Backend::WireGuard,
                "{10.44.1.0/24: 192.0.2.2} [] []",
            ),
            (
                "192.0.2.1 b 203.0.113.2",
                Backend::WireGuard,
                "{10.44.1.0/24: 203.0.113.2} [] []",
            ),
            (
                "192.0.2.2 b 203.0.113.1",
                Backend::WireGuard,
                "{10.44.1.0/24: 192.0.2.2} [] []",
            ),
            (
                "192.0.2.2",
                Backend::WireGuard,
                r#"{} [] ["node b has no valid WireGuard key"#,
            ),
            (
                "192.0.2.2 !",
                Backend::WireGuard,
                r#"{} [] ["node b has no valid WireGuard key"#,
            ),
            (
                "127.0.0.1 b",
                Backend::WireGuard,
                r#"{} [] ["node b has no reachable address"#,
            ),
            (
                "192.0.2.2 b",
                Backend::Vxlan,
                r#"{} [] ["node b uses WireGuard and this node does not"#,
            ),
        ] {
            let plan = planned(&[me, &format!("b 10.44.1.0/24 {other}")], backend);
            assert!(plan.contains(expected), "{other}: {plan}");
        }
    }

    #[test]
    fn ipv6_needs_a_next_hop_of_its_own_only_without_a_tunnel() {
        let nodes = [
            "me fd00:0:0:1::/64,10.44.1.0/24 192.0.2.1",
            "b fd00:0:0:2::/64 192.0.2.2,2001:db8::2",
            "c fd00:0:0:3::/64 192.0.2.3",
            "d fd00:0:0:4::/64 192.0.2.1",
        ];
        let own = "[10.44.1.0/24, fd00:0:0:1::/64]";
        assert_eq!(
            planned(&nodes, Backend::Vxlan),
            format!(
                "{own} {{fd00:0:0:2::/64: 192.0.2.2, fd00:0:0:3::/64: 192.0.2.3}} [fd00:0:0:4::/64] []"
            )
        );
        assert_eq!(
            planned(&nodes, Backend::Routes),
            format!(
                r#"{own} {{fd00:0:0:2::/64: 2001:db8::2}} [fd00:0:0:4::/64] ["node c has no reachable IPv6 address"]"#
            )
        );
    }
}
