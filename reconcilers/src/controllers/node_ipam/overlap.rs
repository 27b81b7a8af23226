//! An index of the nodes' pod CIDRs, which finds the overlaps of one range without visiting every node.

use crate::world::{CachedObject, Index, World, resource};
use eventstore::{Text, Time};
use ipnet::IpNet;

/// Nodes by the bits of each pod CIDR, so that a range's index key starts with the bits of every range that contains it.
pub const BY_POD_CIDR: Index = Index {
    resource: resource::NODES,
    name: "pod-cidr",
    keys: |node| CidrHolder::of(node).map(|held| held.index_key()).collect(),
};

/// One pod CIDR of one node.
#[derive(Clone, Debug)]
pub struct CidrHolder {
    pub cidr: IpNet,
    pub created: Time,
    pub node: Text,
}

impl CidrHolder {
    /// Empty unless `cached` is a Node.
    pub fn of(cached: &CachedObject) -> impl Iterator<Item = Self> {
        let cidrs = cached.node().into_iter().flat_map(|node| &node.pod_cidrs);
        cidrs.map(|cidr| Self {
            cidr: *cidr,
            created: cached.object.stamps.created,
            node: cached.object.key.name.clone(),
        })
    }

    /// Agents route a contested range to the node with the smaller value.
    pub fn precedence(&self) -> (Time, &str) {
        (self.created, &self.node)
    }

    /// Sorts by address, then prefix length (`/` sorts before the digits), then precedence.
    fn index_key(&self) -> Text {
        format!("{}/{:016x}", bits(self.cidr), self.created.ms()).into()
    }
}

/// Two CIDRs overlap only if one contains the other: first those that contain `cidr`, then those equal to it or inside it.
pub fn overlapping(world: &World, cidr: IpNet) -> impl Iterator<Item = CidrHolder> {
    let supernets = std::iter::successors(cidr.supernet(), IpNet::supernet);
    let prefixes = supernets.map(|supernet| bits(supernet) + "/");
    prefixes
        .chain([bits(cidr)])
        .flat_map(|prefix| world.lookup_prefix(&BY_POD_CIDR, &prefix))
        .filter_map(|(key, node)| CidrHolder::of(node).find(|held| held.index_key() == *key))
}

/// The address family and the network's bits: `4:00001010` for 10.0.0.0/8.
fn bits(cidr: IpNet) -> String {
    let mut bits = match cidr {
        IpNet::V4(cidr) => format!("4:{:032b}", u32::from(cidr.network())),
        IpNet::V6(cidr) => format!("6:{:0128b}", u128::from(cidr.network())),
    };
    bits.truncate(2 + usize::from(cidr.prefix_len()));
    bits
}
