//! The policy table, and its writing to the kernel.
//!
//! The first packet of a connection passes `pod-egress` if it comes from the bridge, and `pod-ingress` if it goes there. The hooks come after a
//! Service's DNAT and before masquerading, so the rules see the endpoint and the client. What the node itself sends, such as a probe,
//! passes neither hook. Both chains end with `drop`, so an address that is not known yet, such as a new sandbox's, is isolated.
//! Each jumps to the chain of the pod's namespace. A write leaves alone the chains and sets that stay as they are.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fs, io};

use netlink_packet_netfilter::NetfilterProtoFamily;

use super::guard::mark_chains;
use super::rules::{Rules, Set, name_after};
use crate::netfilter::{Inventory, Netlink};
use crate::nft;

/// A base chain, whose rules are the same for all policies.
pub(super) const FIXED_CHAIN: &str = "pod-forward";

/// Without these, traffic between two pods of one bridge passes no hook. Pods have link-local IPv6 addresses in every cluster.
const BRIDGE_FILTERS: [&str; 2] = [
    "/proc/sys/net/bridge/bridge-nf-call-iptables",
    "/proc/sys/net/bridge/bridge-nf-call-ip6tables",
];

/// The base chains: name, hook, the match on the bridge, and the chain that filters. Forwarding has one for each direction, because `accept` ends a base chain.
const BASE_CHAINS: [(&str, &str, &str, &str); 3] = [
    ("pod-input", "input", "iifname", "pod-egress"),
    ("pod-forward-egress", "forward", "iifname", "pod-egress"),
    (FIXED_CHAIN, "forward", "oifname", "pod-ingress"),
];

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Table {
    chains: BTreeMap<String, Vec<String>>,
    sets: BTreeMap<String, Arc<Set>>,
}

impl Table {
    pub fn new(bridge: &str, rules: &Rules) -> Self {
        let accept =
            |all: &[String]| Vec::from_iter(all.iter().map(|matches| format!("{matches} accept")));
        let mut chains = BTreeMap::new();
        for (name, allowed) in [
            ("pod-ingress", &rules.ingress),
            ("pod-egress", &rules.egress),
        ] {
            let mut lines = accept(&allowed.general);
            for namespace in &allowed.namespaces {
                let chain = name_after("allow", &namespace.matches.join("\n"));
                lines.extend(
                    namespace
                        .pods
                        .iter()
                        .map(|pods| format!("{pods} jump {chain}")),
                );
                chains.insert(chain, accept(&namespace.matches));
            }
            lines.push("drop".to_owned());
            chains.insert(name.to_owned(), lines);
        }
        for (name, _, interface, filter) in BASE_CHAINS {
            let lines = [
                "ct state established,related accept",
                // IPv6's counterpart of ARP. Neither kind of message can cross a router.
                "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } ip6 hoplimit 255 accept",
                "icmpv6 type { mld-listener-query, mld-listener-report, mld2-listener-report } ip6 daddr ff02::/16 accept",
                &format!("{interface} \"{bridge}\" jump {filter}"),
            ];
            chains.insert(name.to_owned(), lines.map(str::to_owned).into());
        }
        chains.extend(mark_chains().map(|chain| (chain.name, vec![chain.rule])));
        Self {
            chains,
            sets: rules.sets.by_name.clone(),
        }
    }

    /// `present` is what the kernel has, and `known` the part of that whose content is known.
    ///
    /// The base chains are kept, because a packet could pass between the removal of one hook and the activation of its replacement.
    fn script(&self, name: &str, known: &Self, present: &Inventory) -> String {
        let mut script = format!("add table inet {name}\n");
        let mut line =
            |command: &str, rest: String| script += &format!("{command} inet {name} {rest}\n");
        for (set, content) in self
            .sets
            .iter()
            .filter(|(set, _)| !known.sets.contains_key(*set))
        {
            if present.sets.contains(set) {
                line("flush set", set.clone())
            } else {
                line("add set", format!("{set} {}", content.declaration))
            }
            line("add element", format!("{set} {}", content.elements));
        }
        let changed = self
            .chains
            .iter()
            .filter(|(chain, rules)| known.chains.get(*chain) != Some(rules));
        for (chain, _) in changed.clone() {
            let base = BASE_CHAINS.iter().find(|(base, ..)| base == chain);
            let marking = || {
                mark_chains()
                    .find(|it| it.name == *chain)
                    .map(|it| (it.hook, it.priority))
            };
            let place = base.map(|(_, hook, ..)| (*hook, 0)).or_else(marking);
            let hook = place.map(|(hook, priority)| {
                format!("{{ type filter hook {hook} priority {priority}; policy accept; }}")
            });
            line("add chain", format!("{chain} {}", hook.unwrap_or_default()));
            line("flush chain", chain.clone());
        }
        for (chain, rules) in changed {
            rules
                .iter()
                .for_each(|rule| line("add rule", format!("{chain} {rule}")));
        }
        for command in ["flush chain", "delete chain"] {
            let unused = present
                .chains
                .iter()
                .filter(|chain| !self.chains.contains_key(*chain));
            unused.for_each(|chain| line(command, chain.clone()));
        }
        let unused = present
            .sets
            .iter()
            .filter(|set| !self.sets.contains_key(*set));
        unused.for_each(|set| line("delete set", set.clone()));
        script
    }

    /// One transaction. `before` is what was last written, if that is known.
    pub async fn write(&self, name: &str, before: Option<&Self>) -> io::Result<()> {
        let table = name.to_owned();
        let list = move || Netlink::open(NetfilterProtoFamily::Inet)?.inventory(&table);
        let present = tokio::task::spawn_blocking(list).await??;
        // Another program may have deleted the table since the last check.
        let before =
            before.filter(|it| it.chains.keys().all(|chain| present.chains.contains(chain)));
        nft::apply(&self.script(name, before.unwrap_or(&Self::default()), &present)).await
    }

    /// Whether each chain has all its rules. They do not after `nft flush ruleset`, `flush table` or `delete table`.
    pub async fn is_intact(&self, name: &str) -> io::Result<bool> {
        for (chain, rules) in &self.chains {
            if count_rules(name, chain).await? != rules.len() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

pub(super) async fn exists(name: &str) -> io::Result<bool> {
    Ok(count_rules(name, FIXED_CHAIN).await? > 0)
}

/// It is no error if there is no such table.
pub async fn delete(name: &str) -> io::Result<()> {
    nft::apply(&format!(
        "add table inet {name}\ndelete table inet {name}\n"
    ))
    .await
}

async fn count_rules(table: &str, chain: &str) -> io::Result<usize> {
    let (table, chain) = (table.to_owned(), chain.to_owned());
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
