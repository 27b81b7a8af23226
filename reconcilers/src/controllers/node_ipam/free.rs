//! The node ranges of the cluster CIDRs that are free in one round. Computed once, in time linear in the number of nodes.

use crate::controllers::service_cidr;
use crate::world::{World, resource};
use ipnet::IpNet;
use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::Range;

/// The prefix length of a node's range in this cluster CIDR.
pub fn node_prefix(cluster: IpNet) -> u8 {
    match cluster {
        IpNet::V4(_) => 24,
        IpNet::V6(_) => 64,
    }
}

fn host_bits(cidr: IpNet) -> u8 {
    cidr.max_prefix_len() - node_prefix(cidr)
}

/// One pool for each cluster CIDR.
#[derive(Debug)]
pub struct FreeCidrs(Vec<Pool>);

#[derive(Debug)]
struct Pool {
    cluster: IpNet,
    /// Runs of free blocks, in the order of allocation. A block is a node's range, numbered by its prefix.
    runs: VecDeque<Range<u128>>,
}

impl FreeCidrs {
    pub fn read(world: &World, clusters: &[IpNet], services: &[IpNet]) -> Self {
        let pool = |cluster: &IpNet| Pool::read(world, *cluster, services);
        Self(clusters.iter().map(pool).collect())
    }

    /// A range of each cluster CIDR, or none: `Err` has the cluster CIDR that is used up.
    pub fn allocate(&mut self) -> Result<Vec<IpNet>, IpNet> {
        let first = |pool: &mut Pool| pool.first().ok_or(pool.cluster);
        let cidrs: Vec<IpNet> = self.0.iter_mut().map(first).collect::<Result<_, _>>()?;
        for run in self.0.iter_mut().filter_map(|pool| pool.runs.front_mut()) {
            run.start += 1;
        }
        Ok(cidrs)
    }

    /// Takes one particular range. False if it is not free.
    pub fn reserve(&mut self, cidr: IpNet) -> bool {
        let Some(pool) = self.0.iter_mut().find(|pool| pool.cluster.contains(&cidr)) else {
            return false;
        };
        let block = blocks(cidr).start;
        let Some(position) = pool.runs.iter().position(|run| run.contains(&block)) else {
            return false;
        };
        let end = std::mem::replace(&mut pool.runs[position].end, block);
        pool.runs.insert(position + 1, block + 1..end);
        true
    }
}

impl Pool {
    fn read(world: &World, cluster: IpNet, services: &[IpNet]) -> Self {
        let mut taken = services.to_vec();
        let added = world.list(resource::SERVICE_CIDRS, None);
        taken.extend(added.flat_map(|range| service_cidr::ranges(range)));
        let mut resume_at = 0;
        for (_, node) in world.nodes() {
            for cidr in node.pod_cidrs.iter().copied() {
                taken.push(cidr);
                if cluster.contains(&cidr) {
                    resume_at = resume_at.max(blocks(cidr).end);
                }
            }
            let addresses = node.internal_ips.iter().chain(&node.external_ips);
            taken.extend(addresses.map(|address| IpNet::from(*address)));
        }
        taken.retain(|cidr| cidr.addr().is_ipv4() == cluster.addr().is_ipv4());
        let mut taken = Vec::from_iter(taken.into_iter().map(blocks));
        taken.sort_unstable_by_key(|run| run.start);
        let mut all = blocks(cluster);
        if cluster.prefix_len() > node_prefix(cluster) {
            all.end = all.start;
        }
        // Gaps are filled last, because the pods of a node that was just deleted may still use its range.
        let resume_at = resume_at.clamp(all.start, all.end);
        let mut runs = gaps(resume_at..all.end, &taken);
        runs.extend(gaps(all.start..resume_at, &taken));
        let runs = runs.into();
        Self { cluster, runs }
    }

    /// The next free range, which is then the start of the first run.
    fn first(&mut self) -> Option<IpNet> {
        while self.runs.front()?.is_empty() {
            self.runs.pop_front();
        }
        let bits = self.runs.front()?.start << host_bits(self.cluster);
        let network = match self.cluster {
            IpNet::V4(_) => IpAddr::V4(Ipv4Addr::from_bits(bits.try_into().ok()?)),
            IpNet::V6(_) => IpAddr::V6(Ipv6Addr::from_bits(bits)),
        };
        IpNet::new(network, node_prefix(self.cluster)).ok()
    }
}

/// The blocks that a CIDR covers wholly or in part.
fn blocks(cidr: IpNet) -> Range<u128> {
    let block = |address: IpAddr| {
        let bits = match address {
            IpAddr::V4(address) => u128::from(address.to_bits()),
            IpAddr::V6(address) => address.to_bits(),
        };
        bits >> host_bits(cidr)
    };
    block(cidr.network())..block(cidr.broadcast()) + 1
}

/// The parts of `within` that `taken`, which is sorted by start, leaves free.
fn gaps(within: Range<u128>, taken: &[Range<u128>]) -> Vec<Range<u128>> {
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
