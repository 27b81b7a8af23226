//! Writes the proxy's table to the kernel. Packets see either the old rules or the new ones, never a mixture.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use super::host::Host;
use super::rules::Item;
use super::ruleset::Change;
use super::script::{Script, chain_name};
use super::{blocking, layout};
use crate::family::Family;
use crate::netfilter::{Inventory, Netlink};
use crate::nft;
use crate::stamp::Stamp;
use crate::tables::TableFamily;

pub struct Table {
    family: Family,
    name: String,
    /// Of the `endpoints` maps in use.
    generation: u32,
    /// Empty chains that nothing leads to.
    unused_chains: BTreeSet<String>,
    stamp: Stamp,
}

impl Table {
    /// Replaces the table's contents with the items that `change` adds.
    pub async fn replace(name: &str, host: &Host, change: Change) -> io::Result<Self> {
        let items = Arc::new(change.added);
        match Self::replace_in_place(name, host, items.clone()).await {
            Ok(table) => return Ok(table),
            Err(error) => {
                tracing::warn!(%error, "failed to reuse the Service table; recreating it")
            }
        }
        // Slower, and it forgets session affinity, but it works whatever the table contains.
        let mut script = Script::new(host.family, name, 0);
        for verb in ["add table", "delete table", "add table"] {
            script.command(verb, "");
        }
        script.create_endpoints_maps();
        script.add_layout(host);
        script.add(items.iter());
        nft::apply(&script.text).await?;

        let stamp = Stamp::begin(TableFamily::Ip(host.family), name).await?;
        Ok(Self {
            stamp: stamp.finish(layout::SERVICES).await?,
            family: host.family,
            name: name.to_owned(),
            generation: 0,
            unused_chains: BTreeSet::new(),
        })
    }

    /// Fills new `endpoints` maps by netlink, because `nft` needs over 2 kB and 15 µs for each element, and then switches all rules in
    /// one transaction. The affinity sets of remaining endpoints keep their clients.
    async fn replace_in_place(name: &str, host: &Host, items: Arc<Vec<Item>>) -> io::Result<Self> {
        let (family, table) = (host.family, name.to_owned());
        let stamp = Stamp::begin(TableFamily::Ip(family), name).await?;
        let mut existing = blocking(move || Netlink::of(family)?.inventory(&table)).await?;
        let generation = free_generation(&existing);
        let old_maps = existing
            .sets
            .extract_if(.., |set| layout::is_endpoints_map(set));
        let old_maps = Vec::from_iter(old_maps);
        let mut script = Script::new(family, name, generation);
        script.command("add table", "");
        script.create_endpoints_maps();
        nft::apply(&script.text).await?;

        let (table, host) = (name.to_owned(), host.clone());
        let prepare = move || {
            let slots = items.iter().filter_map(|item| match item {
                Item::Slot(slot) => Some(slot),
                _ => None,
            });
            super::slots::add(&mut Netlink::of(family)?, &table, generation, slots)?;
            Ok(switch_script(&table, generation, &host, &items, existing))
        };
        let switch = async {
            let (script, unused_chains) = blocking(prepare).await?;
            nft::apply(&script).await?;
            io::Result::Ok(unused_chains)
        };
        let switched = switch.await;
        // The old maps go only after the switch. A packet that is still in the old rules would find them empty, and be refused.
        let unused_maps = match switched {
            Ok(_) => old_maps,
            Err(_) => layout::PROTOCOLS
                .map(|protocol| layout::endpoints_map(protocol, generation))
                .into(),
        };
        let mut script = Script::new(family, name, generation);
        for map in &unused_maps {
            script.command("delete map", map);
        }
        if !unused_maps.is_empty() {
            // If this fails, the next successful rewrite deletes the maps.
            let _ = nft::apply(&script.text).await;
        }

        Ok(Self {
            family,
            name: name.to_owned(),
            generation,
            unused_chains: switched?,
            stamp: stamp.finish(layout::SERVICES).await?,
        })
    }

    pub async fn update(&mut self, change: &Change) -> io::Result<()> {
        let mut script = Script::new(self.family, &self.name, self.generation);
        script.remove(&change.removed);
        script.add(change.added.iter());
        if script.text.is_empty() {
            return Ok(());
        }
        self.unused_chains
            .extend(change.removed.iter().filter_map(chain_name));
        for name in change.added.iter().filter_map(chain_name) {
            self.unused_chains.remove(&name);
        }
        nft::apply(&script.text).await
    }

    /// Whether the kernel has the table that was written, with all rules of the fixed chains. It does not after a flush, or the load
    /// of a saved ruleset.
    pub async fn is_intact(&self, host: &Host) -> io::Result<bool> {
        if !self.stamp.is_current().await? {
            return Ok(false);
        }

        let (family, table) = (self.family, self.name.clone());
        let chains = layout::fixed_chains(host);
        blocking(move || {
            let mut netlink = Netlink::of(family)?;
            for chain in chains {
                if netlink.count_rules(&table, chain.name)? != chain.rules.len() {
                    return Ok(false);
                }
            }
            Ok(true)
        })
        .await
    }

    /// A failure changes nothing for packets, and the next call tries again.
    pub async fn delete_unused_chains(&mut self) {
        if self.unused_chains.is_empty() {
            return;
        }
        let mut script = Script::new(self.family, &self.name, self.generation);
        for name in &self.unused_chains {
            // Deleting a chain that is already gone would be an error.
            script.command("add chain", name);
            script.command("delete chain", name);
        }
        match nft::apply(&script.text).await {
            Ok(()) => self.unused_chains.clear(),
            Err(error) => tracing::debug!(%error, "failed to delete unused chains"),
        }
    }
}

fn free_generation(existing: &Inventory) -> u32 {
    let taken = |generation| {
        let mut maps = layout::PROTOCOLS.into_iter();
        maps.any(|protocol| {
            existing
                .sets
                .contains(&layout::endpoints_map(protocol, generation))
        })
    };
    let mut generation = 0;
    while taken(generation) {
        generation += 1;
    }
    generation
}

/// The transaction that replaces everything but the `endpoints` maps, and the chains that it leaves unused.
fn switch_script(
    table: &str,
    generation: u32,
    host: &Host,
    items: &[Item],
    mut unused: Inventory,
) -> (String, BTreeSet<String>) {
    for (_, name, _) in layout::sets(host.family) {
        unused.sets.remove(name);
    }
    for chain in layout::fixed_chains(host) {
        unused.chains.remove(chain.name);
    }
    for item in items {
        if let Item::AffinitySet(name) = item {
            unused.sets.remove(name);
        } else if let Some(name) = chain_name(item) {
            unused.chains.remove(&name);
        }
    }
    let mut script = Script::new(host.family, table, generation);
    script.command("flush table", "");
    for name in &unused.sets {
        script.command("delete set", name);
    }
    script.add_layout(host);
    script.add(items.iter().filter(|item| !matches!(item, Item::Slot(_))));
    (script.text, unused.chains)
}
