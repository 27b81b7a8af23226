//! The names of the agent's kernel objects. They derive from the cluster's and the node's names, so that several agents can share
//! a machine and a restarted agent finds its own.

use sha2::{Digest, Sha256};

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
}

fn word(digest: &[u8; 32], index: usize) -> u32 {
    u32::from_be_bytes(digest.as_chunks().0[index])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An upgraded agent must find the bridge and the cgroups of the released one.
    #[test]
    fn names_are_those_of_the_last_release() {
        let (one, other) = (Names::derive("c", "a"), Names::derive("c", "b"));
        assert_eq!(one.bridge(), "reckon7fbf47d1");
        assert_ne!(one.bridge(), other.bridge());
        assert_eq!(one.tunnel(), other.tunnel());
        assert_eq!(one.tunnel().len(), 15);
    }
}
