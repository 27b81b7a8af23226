//! The names of the agent's kernel objects. They derive from the cluster's and the node's names, so that several agents can share
//! a machine and a restarted agent finds its own.

use std::io;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use sha2::{Digest, Sha256};

use crate::network::main_table;

/// The /24s of 10.128.0.0/9.
const SELF_ASSIGNED_SUBNETS: u32 = 1 << 15;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Names {
    agent: [u8; 32],
    cluster: [u8; 32],
}

impl Names {
    pub fn derive(cluster: &str, agent: &str) -> Self {
        Names {
            agent: Sha256::digest(format!("{cluster}\0{agent}")).into(),
            cluster: Sha256::digest(cluster).into(),
        }
    }

    /// Eight hexadecimal digits.
    pub fn id(&self) -> String {
        format!("{:08x}", word(&self.agent, 0))
    }

    /// An interface name has at most 15 characters.
    pub fn bridge(&self) -> String {
        format!("reckon{}", self.id())
    }

    /// The VXLAN or WireGuard device, the same for all agents of a cluster.
    pub fn tunnel(&self) -> String {
        format!("reckonv{:08x}", word(&self.cluster, 0))
    }

    /// The metric of the routes to other nodes, the same for all agents of a cluster.
    pub fn route_metric(&self) -> u32 {
        1_000 + word(&self.cluster, 1) % 60_000
    }

    /// The name of the CNI network.
    pub fn network(&self) -> String {
        format!("reckon-{}", self.id())
    }

    pub fn pods_table(&self) -> String {
        format!("reckon-pods-{}", self.id())
    }

    pub fn services_table(&self) -> String {
        format!("reckon-services-{}", self.id())
    }

    pub fn policy_table(&self) -> String {
        format!("reckon-policy-{}", self.id())
    }

    /// Every pod's cgroups are below it.
    pub fn cgroup_parent(&self) -> String {
        format!("/reckon-{}", self.id())
    }

    /// A pod CIDR for a node whose servers are too old to allocate one: derived from the names, and clear of the host's routes.
    pub fn self_assigned_subnet(&self) -> io::Result<Ipv4Net> {
        let routes = Vec::from_iter(main_table()?.iter().map(|route| route.destination));
        self.subnet_outside(&routes)
            .ok_or_else(|| io::Error::other("no free subnet in 10.128.0.0/9"))
    }

    fn subnet_outside(&self, routes: &[Ipv4Net]) -> Option<Ipv4Net> {
        let first = word(&self.agent, 1).swap_bytes();
        let base = u32::from(Ipv4Addr::new(10, 128, 0, 0));
        let overlaps = |a: &Ipv4Net, b: &Ipv4Net| a.contains(b) || b.contains(a);
        (0..SELF_ASSIGNED_SUBNETS)
            .map(|step| base + ((first.wrapping_add(step) % SELF_ASSIGNED_SUBNETS) << 8))
            .map(|network| Ipv4Net::new_assert(network.into(), 24))
            .find(|subnet| {
                !routes
                    .iter()
                    .any(|route| route.prefix_len() != 0 && overlaps(route, subnet))
            })
    }
}

fn word(digest: &[u8; 32], index: usize) -> u32 {
    u32::from_be_bytes(digest.as_chunks().0[index])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An upgraded agent must find the bridge, the cgroups and the subnet of the released one.
    #[test]
    fn names_are_those_of_the_last_release() {
        let (one, other) = (Names::derive("c", "a"), Names::derive("c", "b"));
        assert_eq!(one.bridge(), "reckon7fbf47d1");
        assert_eq!(
            one.subnet_outside(&[]).unwrap().to_string(),
            "10.235.104.0/24"
        );
        assert_ne!(one.bridge(), other.bridge());
        assert_eq!(one.tunnel(), other.tunnel());
        assert_eq!(one.tunnel().len(), 15);
    }

    #[test]
    fn a_self_assigned_subnet_avoids_the_hosts_routes() {
        let names = Names::derive("c", "a");
        let first = names.subnet_outside(&[]).unwrap();
        let next = names.subnet_outside(&[first]).unwrap();
        assert_eq!(u32::from(next.network()), u32::from(first.network()) + 256);
        for (route, expected) in [("0.0.0.0/0", Some(first)), ("10.0.0.0/8", None)] {
            assert_eq!(names.subnet_outside(&[route.parse().unwrap()]), expected);
        }
    }
}
