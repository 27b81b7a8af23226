//! The nftables rules that give traffic from this node's pods the node's address, unless it goes to another pod.

use ipnet::IpNet;

use super::plan::Plan;
use crate::family::Family;

pub(super) const CHAIN: &str = "postrouting";
/// How many rules [`CHAIN`] has.
pub(super) const RULES: usize = 1;

/// For the table of the subnet's family. Without a plan, the set of pod CIDRs keeps its elements.
pub(super) fn script(table: &str, subnet: IpNet, plan: Option<&Plan>) -> String {
    let family = Family::of(subnet.addr());
    let (ip, address) = (family.keyword(), family.address_type());
    let multicast = match family {
        Family::V4 => "224.0.0.0/4",
        Family::V6 => "ff00::/8",
    };
    let mut script = format!(
        "add table {ip} {table}\n\
         add set {ip} {table} pod-cidrs {{ type {address}; flags interval; }}\n\
         add chain {ip} {table} {CHAIN} {{ type nat hook postrouting priority 100; }}\n\
         flush chain {ip} {table} {CHAIN}\n\
         add rule {ip} {table} {CHAIN} {ip} saddr {subnet} {ip} daddr != {subnet} {ip} daddr != {multicast} \
         {ip} daddr != @pod-cidrs masquerade fully-random\n"
    );
    if let Some(plan) = plan {
        script += &format!("flush set {ip} {table} pod-cidrs\n");
        let cidrs = plan.remote.keys().chain(&plan.local);
        let cidrs = cidrs.filter(|cidr| family.has(cidr.addr()));
        let cidrs: Vec<String> = cidrs.map(IpNet::to_string).collect();
        if !cidrs.is_empty() {
            let cidrs = cidrs.join(", ");
            script += &format!("add element {ip} {table} pod-cidrs {{ {cidrs} }}\n");
        }
    }
    script
}
