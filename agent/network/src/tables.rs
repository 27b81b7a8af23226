//! Lists the kernel's nftables tables, and deletes one.

use std::fmt;
use std::io;

use netlink_packet_netfilter::NetfilterProtoFamily;

use crate::family::Family;
use crate::netfilter::Netlink;
use crate::nft;

/// The families in which the agent has tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TableFamily {
    Ip(Family),
    Inet,
}

impl TableFamily {
    pub(crate) const ALL: [Self; 3] = [Self::Ip(Family::V4), Self::Ip(Family::V6), Self::Inet];

    pub(crate) fn protocol(self) -> NetfilterProtoFamily {
        match self {
            Self::Ip(Family::V4) => NetfilterProtoFamily::IPv4,
            Self::Ip(Family::V6) => NetfilterProtoFamily::IPv6,
            Self::Inet => NetfilterProtoFamily::Inet,
        }
    }

    fn keyword(self) -> &'static str {
        match self {
            Self::Ip(family) => family.keyword(),
            Self::Inet => "inet",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedTable {
    pub family: TableFamily,
    pub name: String,
    /// The kernel gives each new table of a network namespace a higher one.
    pub handle: u64,
    /// It belongs to a running process: no other can change it, and it ends with that process.
    pub has_owner: bool,
}

/// As `nft` names it: `inet filter`.
impl fmt::Display for ListedTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.family.keyword(), self.name)
    }
}

impl ListedTable {
    /// It is no error if the table has gone.
    pub async fn delete(&self) -> io::Result<()> {
        nft::apply(&format!("add table {self}\ndelete table {self}\n")).await
    }
}

pub async fn list() -> io::Result<Vec<ListedTable>> {
    let list = || Netlink::open(NetfilterProtoFamily::Unspec)?.tables();
    tokio::task::spawn_blocking(list).await?
}

pub(crate) async fn find(family: TableFamily, name: &str) -> io::Result<Option<ListedTable>> {
    let mut tables = list().await?.into_iter();
    Ok(tables.find(|table| table.family == family && table.name == name))
}
