//! The nftables rules that keep pods' traffic from and to a WireGuard node inside the tunnel, whatever the routes say.

use ipnet::IpNet;

use super::plan::Plan;
use super::{Backend, PodRoutesConfig};
use crate::family::Family;

/// Follows [`super::masquerade::script`], whose table and set of pod CIDRs it uses.
pub(super) fn script(config: &PodRoutesConfig, subnet: IpNet, plan: Option<&Plan>) -> String {
    let PodRoutesConfig {
        table,
        tunnel,
        bridge,
        ..
    } = config;
    let family = Family::of(subnet.addr());
    let ip = family.keyword();
    let (mut incoming, mut outgoing) = (Vec::new(), Vec::new());
    if config.backend == Backend::WireGuard {
        let outside = format!(r#"iifname != {{ "{tunnel}", "{bridge}", "lo" }}"#);
        let of_pods = [
            format!("daddr {subnet}"),
            format!("saddr {subnet}"),
            "daddr @pod-cidrs".into(),
            "saddr @pod-cidrs".into(),
        ];
        incoming.extend(of_pods.map(|address| format!("{outside} {ip} {address}")));
        outgoing.push(format!(r#"oifname != "{tunnel}" {ip} daddr @pod-cidrs"#));
    } else if plan.is_none() {
        return String::new();
    }
    let refused = plan
        .iter()
        .flat_map(|plan| &plan.refused)
        .filter(|cidr| family.has(cidr.addr()));
    outgoing.extend(refused.map(|cidr| format!("{ip} daddr {cidr}")));
    let mut script = String::new();
    // Before DNAT, a reply to a masqueraded connection and a node port's client both name the node, and so pass.
    for (hook, dropped) in [("prerouting", incoming), ("postrouting", outgoing)] {
        let chain = format!("{ip} {table} guard-{hook}");
        script += &format!(
            "add chain {chain} {{ type filter hook {hook} priority -300; }}\nflush chain {chain}\n"
        );
        if dropped.is_empty() {
            script += &format!("delete chain {chain}\n");
        }
        script.extend(
            dropped
                .iter()
                .map(|packets| format!("add rule {chain} {packets} counter drop\n")),
        );
    }
    script
}
