//! The policy table, and its writing to the kernel.
//!
//! The first packet of a connection passes `pod-egress` if it comes from the bridge, and `pod-ingress` if it goes there. The hooks come after a
//! Service's DNAT and before masquerading, so the rules see the endpoint and the client. What the node itself sends, such as a probe,
//! passes neither hook. Both chains end with `drop`, so an address that is not known yet, such as a new sandbox's, is isolated.

use std::{fs, io};

use netlink_packet_netfilter::NetfilterProtoFamily;

use super::rules::Rules;
use crate::nft;
use crate::proxy::netlink::Netlink;

/// Without these, traffic between two pods of one bridge passes no hook. Pods have link-local IPv6 addresses in every cluster.
const BRIDGE_FILTERS: [&str; 2] = [
    "/proc/sys/net/bridge/bridge-nf-call-iptables",
    "/proc/sys/net/bridge/bridge-nf-call-ip6tables",
];

/// The name, after `pod-`, and the rules of each chain. The last two are base chains, named after their hooks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Table([(&'static str, Vec<String>); 4]);

impl Table {
    pub fn new(bridge: &str, rules: &Rules) -> Self {
        let filter = |allowed: &[String]| {
            let allowed = allowed.iter().map(|matches| format!("{matches} return"));
            Vec::from_iter(allowed.chain(["drop".to_owned()]))
        };
        let input = vec![
            "ct state established,related accept".to_owned(),
            // IPv6's counterpart of ARP. Neither kind of message can cross a router.
            "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } ip6 hoplimit 255 accept".to_owned(),
            "icmpv6 type { mld-listener-query, mld-listener-report, mld2-listener-report } ip6 daddr ff02::/16 accept".to_owned(),
            format!("iifname \"{bridge}\" jump pod-egress"),
        ];
        let mut forward = input.clone();
        forward.push(format!("oifname \"{bridge}\" jump pod-ingress"));
        Self([
            ("ingress", filter(&rules.ingress)),
            ("egress", filter(&rules.egress)),
            ("input", input),
            ("forward", forward),
        ])
    }

    /// The base chains are kept, because a packet could pass between the removal of one hook and the activation of its replacement.
    fn script(&self, name: &str) -> String {
        let mut script = format!("add table inet {name}\nflush table inet {name}\n");
        for (chain, rules) in &self.0 {
            script += &format!("add chain inet {name} pod-{chain}");
            if matches!(*chain, "input" | "forward") {
                script += &format!(" {{ type filter hook {chain} priority 0; policy accept; }}");
            }
            script += "\n";
            for rule in rules {
                script += &format!("add rule inet {name} pod-{chain} {rule}\n");
            }
        }
        script
    }

    pub async fn write(&self, name: &str) -> io::Result<()> {
        nft::apply(&self.script(name)).await
    }

    /// Whether each chain has all its rules. They do not after `nft flush ruleset`, `flush table` or `delete table`.
    pub async fn is_intact(&self, name: &str) -> io::Result<bool> {
        for (chain, rules) in &self.0 {
            if count_rules(name, chain).await? != rules.len() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

pub(super) async fn exists(name: &str) -> io::Result<bool> {
    Ok(count_rules(name, "forward").await? > 0)
}

/// It is no error if there is no such table.
pub async fn delete(name: &str) -> io::Result<()> {
    nft::apply(&format!(
        "add table inet {name}\ndelete table inet {name}\n"
    ))
    .await
}

async fn count_rules(table: &str, chain: &str) -> io::Result<usize> {
    let (table, chain) = (table.to_owned(), format!("pod-{chain}"));
    let count = move || Netlink::open(NetfilterProtoFamily::Inet)?.count_rules(&table, &chain);
    tokio::task::spawn_blocking(count).await?
}

pub(super) fn filter_bridged_traffic() -> io::Result<()> {
    for setting in BRIDGE_FILTERS {
        if !fs::read_to_string(setting).is_ok_and(|value| value.trim() == "1") {
            fs::write(setting, "1").map_err(|error| {
                io::Error::other(format!(
                    "failed to set {setting} (is the module br_netfilter loaded?): {error}"
                ))
            })?;
        }
    }
    Ok(())
}
