//! Writes items in `nft`'s syntax.

use std::collections::BTreeMap;

use super::host::Host;
use super::layout;
use super::rules::Item;
use super::service::Frontend;
use crate::family::Family;

/// The commands of one transaction on one table.
pub struct Script<'a> {
    family: Family,
    table: &'a str,
    /// Of the `endpoints` maps.
    generation: u32,
    pub text: String,
}

impl<'a> Script<'a> {
    pub fn new(family: Family, table: &'a str, generation: u32) -> Self {
        Self {
            family,
            table,
            generation,
            text: String::new(),
        }
    }

    /// Appends a line, such as `flush chain ip TABLE services`.
    pub fn command(&mut self, verb: &str, arguments: &str) {
        let parts = [
            verb,
            " ",
            self.family.keyword(),
            " ",
            self.table,
            " ",
            arguments,
            "\n",
        ];
        self.text.extend(parts);
    }

    /// The transaction fails if one of the maps exists.
    pub fn create_endpoints_maps(&mut self) {
        for protocol in layout::PROTOCOLS {
            let name = layout::endpoints_map(protocol, self.generation);
            let map_type = layout::endpoints_map_type(self.family, protocol);
            self.command("create map", &format!("{name} {{ {map_type}; }}"));
        }
    }

    /// Adds the fixed sets and chains, or empties the sets if they exist. The table must have no rules.
    pub fn add_layout(&mut self, host: &Host) {
        for (keyword, name, set_type) in layout::sets(self.family) {
            self.command(
                &format!("add {keyword}"),
                &format!("{name} {{ {set_type}; }}"),
            );
            self.command(&format!("flush {keyword}"), name);
        }
        let chains = layout::fixed_chains(host);
        for chain in &chains {
            let hook = chain
                .hook
                .map(|hook| format!(" {{ type {hook}; policy accept; }}"));
            self.command(
                "add chain",
                &format!("{}{}", chain.name, hook.unwrap_or_default()),
            );
        }
        for chain in &chains {
            self.add_rules(chain.name, &chain.rules);
        }
    }

    /// Chains are only emptied: Linux before 6.2 cannot delete one in the transaction that deletes the last element leading to it.
    pub fn remove(&mut self, items: &[Item]) {
        self.elements("delete element", items.iter(), false);
        for name in items.iter().filter_map(chain_name) {
            self.command("flush chain", &name);
        }
        for item in items {
            if let Item::AffinitySet(name) = item {
                self.command("delete set", name);
            }
        }
    }

    pub fn add<'i>(&mut self, items: impl Iterator<Item = &'i Item> + Clone) {
        for item in items.clone() {
            if let Item::AffinitySet(name) = item {
                // With a size, the kernel would allocate the whole hash table at once. Without, it holds up to 65,535 clients.
                let address = self.family.address_type();
                let set = format!("{name} {{ type {address}; flags dynamic, timeout; }}");
                self.command("add set", &set);
            } else if let Some(name) = chain_name(item) {
                self.command("add chain", &name);
            }
        }
        for item in items.clone() {
            match *item {
                Item::Chain {
                    ref name,
                    ref rules,
                } => self.add_rules(name, rules),
                Item::Picker(protocol, endpoints) => self.add_rules(
                    &layout::picker_name(protocol, endpoints),
                    &layout::picker_rules(self.family, protocol, endpoints, self.generation),
                ),
                _ => {}
            }
        }
        self.elements("add element", items, true);
    }

    fn add_rules(&mut self, chain: &str, rules: &[String]) {
        for rule in rules {
            self.command("add rule", &format!("{chain} {rule}"));
        }
    }

    /// One command for each set, which `nft` handles much faster than one for each element.
    fn elements<'i>(&mut self, verb: &str, items: impl Iterator<Item = &'i Item>, values: bool) {
        let mut sets = BTreeMap::<String, String>::new();
        for (set, key, value) in items.filter_map(|item| element(item, self.generation)) {
            let list = sets.entry(set).or_default();
            list.extend([if list.is_empty() { "" } else { ",\n" }, &key]);
            if let Some(value) = value.filter(|_| values) {
                list.extend([" : ", &value]);
            }
        }
        for (set, list) in sets {
            self.command(verb, &format!("{set} {{ {list} }}"));
        }
    }
}

pub fn chain_name(item: &Item) -> Option<String> {
    match item {
        Item::Chain { name, .. } => Some(name.clone()),
        Item::Picker(protocol, endpoints) => Some(layout::picker_name(*protocol, *endpoints)),
        _ => None,
    }
}

/// The set, key and value of an item that is an element.
pub fn element(item: &Item, generation: u32) -> Option<(String, String, Option<String>)> {
    let verdict = |frontend: &Frontend, verdict: &String, addresses: &str, node_ports: &str| {
        let port = format!("{} . {}", frontend.protocol.lowercase(), frontend.port);
        let (set, key) = match frontend.address {
            Some(address) => (addresses, format!("{address} . {port}")),
            None => (node_ports, port),
        };
        (set.to_owned(), key, Some(verdict.clone()))
    };
    Some(match item {
        Item::Slot(slot) => (
            layout::endpoints_map(slot.protocol, generation),
            format!(
                "{} . {} . {}",
                slot.service.ip(),
                slot.service.port(),
                slot.index
            ),
            Some(format!("{} . {}", slot.endpoint.ip(), slot.endpoint.port())),
        ),
        Item::Served(frontend, to) => verdict(frontend, to, layout::ADDRESSES, layout::NODE_PORTS),
        Item::Unserved(frontend, to) => verdict(
            frontend,
            to,
            layout::UNSERVED_ADDRESSES,
            layout::UNSERVED_NODE_PORTS,
        ),
        Item::ClusterIp(address) => (layout::CLUSTER_IPS.to_owned(), address.to_string(), None),
        Item::Hairpin(address) => (
            layout::HAIRPIN.to_owned(),
            format!("{address} . {address}"),
            None,
        ),
        Item::AffinitySet(_) | Item::Chain { .. } | Item::Picker(..) | Item::Ignored(_) => {
            return None;
        }
    })
}
