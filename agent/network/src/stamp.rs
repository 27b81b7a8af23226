//! Tells the table that the agent wrote from a copy of it, such as a saved ruleset brings back.
//!
//! A copy has the same names and as many rules, but other handles: a table that is created again gets a new one, and so does a rule
//! that is added to a table that stays.

use std::io;

use crate::netfilter::Netlink;
use crate::tables::{self, TableFamily};

/// The first half of a [`Stamp`].
pub(crate) struct PendingStamp {
    family: TableFamily,
    table: String,
    /// `None` if the table was deleted before it could be read.
    table_handle: Option<u64>,
}

pub(crate) struct Stamp {
    before: PendingStamp,
    chain: &'static str,
    rule_handles: Vec<u64>,
}

impl Stamp {
    /// Call it before a full write. It creates the table if that is missing, because a handle that is read after the write may
    /// already be a copy's: the restart of a firewall flushes the rules, which starts the write, and loads its file a moment later.
    pub async fn begin(family: TableFamily, table: &str) -> io::Result<PendingStamp> {
        let mut found = tables::find(family, table).await?;
        if found.is_none() {
            let name = table.to_owned();
            let add = move || Netlink::open(family.protocol())?.add_table(&name);
            tokio::task::spawn_blocking(add).await??;
            found = tables::find(family, table).await?;
        }

        Ok(PendingStamp {
            family,
            table: table.to_owned(),
            table_handle: found.map(|found| found.handle),
        })
    }

    /// Whether the kernel still has the table and the chain's rules that were written.
    pub async fn is_current(&self) -> io::Result<bool> {
        let before = &self.before;
        let found = tables::find(before.family, &before.table).await?;
        if found.is_none_or(|found| Some(found.handle) != before.table_handle) {
            return Ok(false);
        }

        Ok(before.rule_handles(self.chain).await? == self.rule_handles)
    }

    /// How many rules the chain had after the write.
    pub fn rules(&self) -> usize {
        self.rule_handles.len()
    }
}

impl PendingStamp {
    /// Call it after the write. `chain` is one that only a full write changes.
    pub async fn finish(self, chain: &'static str) -> io::Result<Stamp> {
        Ok(Stamp {
            rule_handles: self.rule_handles(chain).await?,
            before: self,
            chain,
        })
    }

    async fn rule_handles(&self, chain: &'static str) -> io::Result<Vec<u64>> {
        let (family, table) = (self.family, self.table.clone());
        let read = move || Netlink::open(family.protocol())?.rule_handles(&table, chain);
        tokio::task::spawn_blocking(read).await?
    }
}
