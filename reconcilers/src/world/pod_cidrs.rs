//! The nodes' pod CIDRs, indexed so that the overlaps of one range are found without visiting every node.

use super::CachedObject;
use eventstore::{Text, Time};
use imbl::OrdSet;
use ipnet::IpNet;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct PodCidrs(OrdSet<CidrHolder>);

/// One pod CIDR of one node. Sorts by address, then prefix length, then precedence.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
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
}

impl PodCidrs {
    pub(super) fn add(&mut self, cached: &CachedObject) {
        self.0.extend(CidrHolder::of(cached));
    }

    pub(super) fn remove(&mut self, cached: &CachedObject) {
        for holder in CidrHolder::of(cached) {
            self.0.remove(&holder);
        }
    }

    /// Two CIDRs overlap only if one contains the other: first those that contain `cidr`, then those equal to it or inside it.
    pub fn overlapping(&self, cidr: IpNet) -> impl Iterator<Item = &CidrHolder> {
        let supernets = std::iter::successors(cidr.supernet(), IpNet::supernet);
        let around = supernets.flat_map(move |supernet| {
            self.starting_at(supernet)
                .take_while(move |holder| holder.cidr == supernet)
        });
        let inside = self
            .starting_at(cidr)
            .take_while(move |holder| cidr.contains(&holder.cidr));
        around.chain(inside)
    }

    fn starting_at(&self, cidr: IpNet) -> impl Iterator<Item = &CidrHolder> {
        let first = CidrHolder {
            cidr,
            created: Time::default(),
            node: "".into(),
        };
        self.0.range(first..)
    }
}
