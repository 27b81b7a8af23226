//! The /24 ranges of the cluster CIDR that are free in one round. Computed once, in time linear in the number of nodes.

use crate::controllers::service_cidr;
use crate::world::{World, resource};
use ipnet::{IpNet, Ipv4Net};
use std::collections::VecDeque;
use std::net::Ipv4Addr;
use std::ops::Range;

pub const NODE_PREFIX: u8 = 24;
const HOST_BITS: u8 = 32 - NODE_PREFIX;

/// Runs of free blocks, in the order of allocation. A block is a /24, numbered by its first three bytes.
#[derive(Debug)]
pub struct FreeCidrs(VecDeque<Range<u32>>);

impl FreeCidrs {
    pub fn read(world: &World, cluster: Ipv4Net, service: Option<Ipv4Net>) -> Self {
        let mut taken = Vec::from_iter(service.map(blocks));
        let added = world.list(resource::SERVICE_CIDRS, None);
        let added = added.flat_map(|range| service_cidr::ranges(range));
        taken.extend(added.filter_map(ipv4).map(blocks));
        let mut resume_at = 0;
        for (_, node) in world.nodes() {
            for cidr in node.pod_cidrs.iter().copied().filter_map(ipv4) {
                taken.push(blocks(cidr));
                if cluster.contains(&cidr) {
                    resume_at = resume_at.max(blocks(cidr).end);
                }
            }
            let addresses = node.internal_ips.iter().chain(&node.external_ips);
            let addresses = addresses.filter_map(|address| ipv4((*address).into()));
            taken.extend(addresses.map(blocks));
        }
        taken.sort_unstable_by_key(|run| run.start);
        let mut all = blocks(cluster);
        if cluster.prefix_len() > NODE_PREFIX {
            all.end = all.start;
        }
        // Gaps are filled last, because the pods of a node that was just deleted may still use its range.
        let resume_at = resume_at.clamp(all.start, all.end);
        let mut free = gaps(resume_at..all.end, &taken);
        free.extend(gaps(all.start..resume_at, &taken));
        Self(free.into())
    }

    pub fn allocate(&mut self) -> Option<Ipv4Net> {
        let block = loop {
            match self.0.front_mut()?.next() {
                Some(block) => break block,
                None => self.0.pop_front(),
            };
        };
        Ipv4Net::new(Ipv4Addr::from(block << HOST_BITS), NODE_PREFIX).ok()
    }

    /// Takes one particular range. False if it is not free.
    pub fn reserve(&mut self, cidr: Ipv4Net) -> bool {
        let block = blocks(cidr).start;
        let Some(position) = self.0.iter().position(|run| run.contains(&block)) else {
            return false;
        };
        let end = std::mem::replace(&mut self.0[position].end, block);
        self.0.insert(position + 1, block + 1..end);
        true
    }
}

fn ipv4(cidr: IpNet) -> Option<Ipv4Net> {
    match cidr {
        IpNet::V4(cidr) => Some(cidr),
        IpNet::V6(_) => None,
    }
}

/// The blocks that a CIDR covers wholly or in part.
fn blocks(cidr: Ipv4Net) -> Range<u32> {
    let block = |address: Ipv4Addr| u32::from(address) >> HOST_BITS;
    block(cidr.network())..block(cidr.broadcast()) + 1
}

/// The parts of `within` that `taken`, which is sorted by start, leaves free.
fn gaps(within: Range<u32>, taken: &[Range<u32>]) -> Vec<Range<u32>> {
    let mut free = Vec::new();
    let mut next = within.start;
    for run in taken.iter().take_while(|run| run.start < within.end) {
        if next < run.start {
            free.push(next..run.start);
        }
        next = next.max(run.end);
    }
    if next < within.end {
        free.push(next..within.end);
    }
    free
}
