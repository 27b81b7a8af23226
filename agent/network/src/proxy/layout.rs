//! The chains and sets that the table has whatever Services exist.
//!
//! The first packet of a connection is looked up in `addresses` or `node-ports`. A plain cluster IP leads to a chain shared by all
//! Services with that many endpoints, which picks one from an `endpoints` map: such a Service adds no chain or set, each of which `nft`
//! would read again on every call. A packet that no table has translated is then checked against the `unserved` maps.

use super::host::Host;
use crate::cluster::Protocol;
use crate::family::Family;

pub const ADDRESSES: &str = "addresses";
pub const NODE_PORTS: &str = "node-ports";
pub const UNSERVED_ADDRESSES: &str = "unserved-addresses";
pub const UNSERVED_NODE_PORTS: &str = "unserved-node-ports";
pub const CLUSTER_IPS: &str = "cluster-ips";
pub const HAIRPIN: &str = "hairpin";

/// The chain that looks up the destination of a new connection.
pub const SERVICES: &str = "services";
/// Marks a connection to a cluster IP for masquerading, unless it comes from a pod.
pub const MARK_NON_POD: &str = "mark-non-pod";
pub const REFUSE: &str = "refuse";
/// The bit is kube-proxy's, which CNI plugins leave alone.
pub const MARK_FOR_MASQUERADE: &str = "meta mark set meta mark | 0x4000";

pub const PROTOCOLS: [Protocol; 3] = [Protocol::Tcp, Protocol::Udp, Protocol::Sctp];

/// The keyword, name and type of each.
pub fn sets(family: Family) -> [(&'static str, &'static str, String); 6] {
    let address = family.address_type();
    let address_map = format!("type {address} . inet_proto . inet_service : verdict");
    let port_map = "type inet_proto . inet_service : verdict".to_owned();
    [
        ("map", ADDRESSES, address_map.clone()),
        ("map", NODE_PORTS, port_map.clone()),
        ("map", UNSERVED_ADDRESSES, address_map),
        ("map", UNSERVED_NODE_PORTS, port_map),
        ("set", CLUSTER_IPS, format!("type {address}")),
        ("set", HAIRPIN, format!("type {address} . {address}")),
    ]
}

/// The map from cluster IP, port and slot to an endpoint. A full rewrite fills maps of a new generation before it switches to them.
///
/// There is one per protocol, because `nft` 1.0.6 cannot add a rule for an existing map whose type contains `th dport`.
pub fn endpoints_map(protocol: Protocol, generation: u32) -> String {
    format!("endpoints-{}-{generation}", protocol.lowercase())
}

pub fn is_endpoints_map(set: &str) -> bool {
    set.starts_with("endpoints-")
}

pub fn endpoints_map_type(family: Family, protocol: Protocol) -> String {
    let destination = format!(
        "{} daddr . {} dport",
        family.keyword(),
        protocol.lowercase()
    );
    format!("typeof {destination} . numgen random mod 1 : {destination}")
}

pub fn picker_name(protocol: Protocol, endpoints: usize) -> String {
    format!("pick-{}-{endpoints}", protocol.lowercase())
}

pub fn picker_rules(
    family: Family,
    protocol: Protocol,
    endpoints: usize,
    generation: u32,
) -> Vec<String> {
    let map = endpoints_map(protocol, generation);
    let (ip, protocol) = (family.keyword(), protocol.lowercase());
    vec![
        format!("jump {MARK_NON_POD}"),
        format!(
            "meta l4proto {protocol} dnat {ip} to {ip} daddr . {protocol} dport . numgen random mod {endpoints} map @{map}"
        ),
    ]
}

pub struct FixedChain {
    pub name: &'static str,
    /// The declaration of a base chain.
    pub hook: Option<&'static str>,
    pub rules: Vec<String>,
}

pub fn fixed_chains(host: &Host) -> Vec<FixedChain> {
    let chain = |name, rules| FixedChain {
        name,
        hook: None,
        rules,
    };
    let base = |name, hook, rules: &[&str]| FixedChain {
        name,
        hook: Some(hook),
        rules: rules.iter().map(|rule| (*rule).to_owned()).collect(),
    };
    let ip = host.family.keyword();
    let translate = ["jump services"];
    let check = ["ct state new ct status & dnat == 0 jump unserved"];
    let masquerade = [
        // The mark is cleared, or the VXLAN packet that carries this one would be masqueraded too.
        "meta mark & 0x4000 != 0 meta mark set meta mark ^ 0x4000 masquerade fully-random",
        &format!("ct status dnat {ip} saddr . {ip} daddr @{HAIRPIN} masquerade fully-random"),
    ];
    let mut unserved = dispatch(host, UNSERVED_ADDRESSES, UNSERVED_NODE_PORTS);
    unserved.push(format!(
        "{ip} daddr @{CLUSTER_IPS} fib daddr type != local goto {REFUSE}"
    ));
    // A reset, because the kernel limits the rate of ICMP errors.
    let refuse = ["meta l4proto tcp reject with tcp reset", "reject"];
    // Each priority is 10 below the standard one, so that these chains come before those of host ports and the pod network.
    vec![
        base(
            "nat-prerouting",
            "nat hook prerouting priority -110",
            &translate,
        ),
        base("nat-output", "nat hook output priority -110", &translate),
        base(
            "nat-postrouting",
            "nat hook postrouting priority 90",
            &masquerade,
        ),
        base("filter-input", "filter hook input priority -10", &check),
        base(
            "filter-forward",
            "filter hook forward priority -10",
            &[
                "meta l4proto tcp ct state invalid jump invalid-tcp",
                check[0],
            ],
        ),
        base("filter-output", "filter hook output priority -10", &check),
        chain(SERVICES, dispatch(host, ADDRESSES, NODE_PORTS)),
        chain("unserved", unserved),
        chain("invalid-tcp", drop_for_pods(host)),
        chain(MARK_NON_POD, mark_non_pod(host)),
        chain(REFUSE, refuse.map(str::to_owned).to_vec()),
    ]
}

/// Conntrack does not translate an invalid segment, so its receiver would answer with a reset that ends the real connection. Other
/// forwarded traffic is left alone, because it is also invalid if the host sees only one direction of it.
fn drop_for_pods(host: &Host) -> Vec<String> {
    let ip = host.family.keyword();
    host.pod_cidrs
        .iter()
        .flat_map(|cidr| ["saddr", "daddr"].map(|end| format!("{ip} {end} {cidr} drop")))
        .collect()
}

/// A sibling's pods are left to the sibling's table, which knows which endpoints are local to them.
fn dispatch(host: &Host, addresses: &str, node_ports: &str) -> Vec<String> {
    let ip = host.family.keyword();
    let loopback = match host.family {
        Family::V4 => "127.0.0.0/8",
        Family::V6 => "::1",
    };
    let siblings = host.sibling_pod_cidrs.iter();
    let mut rules: Vec<_> = siblings
        .map(|cidr| format!("{ip} saddr {cidr} return"))
        .collect();
    rules.push(format!(
        "{ip} daddr . meta l4proto . th dport vmap @{addresses}"
    ));
    rules.push(format!(
        "{ip} daddr != {loopback} fib daddr type local meta l4proto . th dport vmap @{node_ports}"
    ));
    rules
}

/// An external CNI may give pods addresses outside the pod CIDR. So a packet is taken for a pod's unless it comes from the host itself
/// or arrives on the interface with the node's address.
fn mark_non_pod(host: &Host) -> Vec<String> {
    let (ip, pods) = (host.family.keyword(), host.pod_cidrs.iter());
    let mut rules: Vec<_> = pods
        .map(|cidr| format!("{ip} saddr {cidr} return"))
        .collect();
    rules.push(format!("fib saddr type local {MARK_FOR_MASQUERADE}"));
    let action = if host.distrusts_uplink {
        "drop"
    } else {
        MARK_FOR_MASQUERADE
    };
    rules.extend(host.uplink.map(|index| format!("iif {index} {action}")));
    rules
}
