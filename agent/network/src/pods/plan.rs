//! Which pod CIDR is routed to which node: a pure function of the Nodes.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;

use ipnet::{IpNet, Ipv4Net};

use crate::cluster::{Cluster, Node};

/// A shorter prefix would take a large part of the host's traffic; a longer one has no room for a gateway and a pod.
const PREFIX_LENGTHS: RangeInclusive<u8> = 16..=30;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// This node's pod CIDR, also if another node's overlaps it.
    pub own: Option<Ipv4Net>,
    /// The pod CIDRs of other hosts, and those hosts' addresses.
    pub remote: BTreeMap<Ipv4Net, Ipv4Addr>,
    /// Those of other agents on this host, whose bridges route them.
    pub local: Vec<Ipv4Net>,
    /// Nodes whose pods cannot be reached from here, and why.
    pub problems: Vec<String>,
}

/// Of two overlapping pod CIDRs, that of the older Node is routed, then that of the lower name, so that all nodes agree.
pub fn plan(cluster: &Cluster, node_name: &str, node_ip: Ipv4Addr) -> Plan {
    let real = cluster.nodes.iter().filter(|(_, node)| !node.simulated);
    let mut nodes: Vec<_> = real.collect();
    nodes.sort_by_key(|(name, node)| (&node.created, *name));
    let mut hosts: Vec<Ipv4Addr> = nodes.iter().filter_map(|(_, node)| address(node)).collect();
    hosts.sort_unstable();

    let mut plan = Plan::default();
    let mut taken: BTreeMap<Ipv4Net, &str> = BTreeMap::new();
    let own = cluster.nodes.get(node_name).and_then(|node| pod_cidr(node));
    plan.own = own.filter(|cidr| PREFIX_LENGTHS.contains(&cidr.prefix_len()));
    for (name, node) in nodes {
        let Some(cidr) = pod_cidr(node) else { continue };
        if let Some(problem) = unroutable(cidr, &hosts, &taken) {
            plan.problems
                .push(format!("pod CIDR {cidr} of node {name} {problem}"));
            continue;
        }
        taken.insert(cidr, name);
        // A node that lost its own range still delivers it locally.
        if plan.own.is_some_and(|own| overlap(own, cidr)) {
            continue;
        }
        match address(node) {
            Some(host) if host == node_ip => plan.local.push(cidr),
            Some(host) if !host.is_loopback() => drop(plan.remote.insert(cidr, host)),
            _ => plan
                .problems
                .push(format!("node {name} has no reachable IPv4 address")),
        }
    }
    plan
}

fn unroutable(
    cidr: Ipv4Net,
    hosts: &[Ipv4Addr],
    taken: &BTreeMap<Ipv4Net, &str>,
) -> Option<String> {
    if !PREFIX_LENGTHS.contains(&cidr.prefix_len()) {
        return Some("is not between a /16 and a /30".to_owned());
    }
    let first = hosts.partition_point(|host| *host < cidr.network());
    if let Some(host) = hosts.get(first).filter(|host| cidr.contains(*host)) {
        return Some(format!("contains the node address {host}"));
    }
    // The ranges in `taken` are disjoint, so only the last one that starts before the end of this one can overlap it.
    let (other, owner) = taken
        .range(..=Ipv4Net::from(cidr.broadcast()))
        .next_back()?;
    overlap(*other, cidr).then(|| format!("overlaps {other} of the older node {owner}"))
}

fn overlap(a: Ipv4Net, b: Ipv4Net) -> bool {
    a.contains(&b) || b.contains(&a)
}

fn pod_cidr(node: &Node) -> Option<Ipv4Net> {
    node.pod_cidrs.iter().find_map(|cidr| match cidr {
        IpNet::V4(cidr) => Some(cidr.trunc()),
        IpNet::V6(_) => None,
    })
}

fn address(node: &Node) -> Option<Ipv4Addr> {
    let mut addresses = node.internal_ips.iter().chain(&node.external_ips);
    addresses.find_map(|address| match address {
        IpAddr::V4(address) => Some(*address),
        IpAddr::V6(_) => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    /// Each node is `name cidr address`, oldest first. The plan is that of node `me` at 192.0.2.1.
    fn planned(nodes: &[&str]) -> String {
        let mut cluster = Cluster::default();
        for (age, node) in nodes.iter().enumerate() {
            let words: Vec<&str> = node.split(' ').collect();
            let node = Node {
                created: age.to_string(),
                pod_cidrs: words[1].parse().into_iter().collect(),
                internal_ips: words[2].parse().into_iter().collect(),
                simulated: words[0] == "simulated",
                ..Node::default()
            };
            cluster.nodes.insert(words[0].to_owned(), Arc::new(node));
        }
        let plan = plan(&cluster, "me", Ipv4Addr::new(192, 0, 2, 1));
        let Plan {
            own,
            remote,
            local,
            problems,
        } = plan;
        format!("{own:?} {remote:?} {local:?} {problems:?}")
    }

    #[test]
    fn routes_follow_the_nodes() {
        let me = "me 10.44.0.0/24 192.0.2.1";
        for (nodes, expected) in [
            (&["me - 192.0.2.1"][..], "None {} [] []"),
            (
                &[me, "b 10.200.7.0/24 192.0.2.2", "c - 192.0.2.3"],
                "Some(10.44.0.0/24) {10.200.7.0/24: 192.0.2.2} [] []",
            ),
            (
                &[me, "b 10.44.1.0/24 192.0.2.1"],
                "Some(10.44.0.0/24) {} [10.44.1.0/24] []",
            ),
            (
                &[me, "simulated 100.64.0.0/24 100.64.0.1"],
                "Some(10.44.0.0/24) {} [] []",
            ),
            (
                &[me, "z 10.44.2.0/23 192.0.2.2", "a 10.44.3.0/24 192.0.2.3"],
                r#"Some(10.44.0.0/24) {10.44.2.0/23: 192.0.2.2} [] ["pod CIDR 10.44.3.0/24 of node a overlaps 10.44.2.0/23 of the older node z"]"#,
            ),
            (
                &[me, "z 10.44.3.0/24 192.0.2.2", "a 10.44.2.0/23 192.0.2.3"],
                r#"Some(10.44.0.0/24) {10.44.3.0/24: 192.0.2.2} [] ["pod CIDR 10.44.2.0/23 of node a overlaps 10.44.3.0/24 of the older node z"]"#,
            ),
            (
                &["b 10.44.0.0/24 192.0.2.2", me],
                r#"Some(10.44.0.0/24) {} [] ["pod CIDR 10.44.0.0/24 of node me overlaps 10.44.0.0/24 of the older node b"]"#,
            ),
            (
                &[me, "b 0.0.0.0/1 192.0.2.2", "c 192.0.2.0/24 192.0.2.3"],
                r#"Some(10.44.0.0/24) {} [] ["pod CIDR 0.0.0.0/1 of node b is not between a /16 and a /30", "pod CIDR 192.0.2.0/24 of node c contains the node address 192.0.2.1"]"#,
            ),
            (
                &[me, "b 10.44.1.0/24 127.0.0.1"],
                r#"Some(10.44.0.0/24) {} [] ["node b has no reachable IPv4 address"]"#,
            ),
        ] {
            assert_eq!(planned(nodes), expected, "{nodes:?}");
        }
    }
}
