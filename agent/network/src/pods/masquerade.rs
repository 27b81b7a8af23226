//! The nftables rules that give traffic from this node's pods the node's address, unless it goes to another pod.

use ipnet::Ipv4Net;

use super::plan::Plan;

/// Without a plan, the set of pod CIDRs keeps its elements.
pub(super) fn script(table: &str, subnet: Ipv4Net, plan: Option<&Plan>) -> String {
    let mut script = format!(
        "add table ip {table}\n\
         add set ip {table} pod-cidrs {{ type ipv4_addr; flags interval; }}\n\
         add chain ip {table} postrouting {{ type nat hook postrouting priority 100; }}\n\
         flush chain ip {table} postrouting\n\
         add rule ip {table} postrouting ip saddr {subnet} ip daddr != {subnet} ip daddr != 224.0.0.0/4 \
         ip daddr != @pod-cidrs masquerade fully-random\n"
    );
    if let Some(plan) = plan {
        script += &format!("flush set ip {table} pod-cidrs\n");
        let cidrs = plan.remote.keys().chain(&plan.local);
        let cidrs: Vec<String> = cidrs.map(Ipv4Net::to_string).collect();
        if !cidrs.is_empty() {
            let cidrs = cidrs.join(", ");
            script += &format!("add element ip {table} pod-cidrs {{ {cidrs} }}\n");
        }
    }
    script
}
