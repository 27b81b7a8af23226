//! Cluster-wide values that an object holds exclusively: service IPs and node ports.

use std::fmt;
use std::net::IpAddr;

/// Something that one object of the cluster may have at a time: the server makes a claim key of it in the same proposal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Claim {
    ServiceAddress(IpAddr),
    NodePort(u16),
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ServiceAddress(address) => write!(f, "cluster IP {address}"),
            Self::NodePort(port) => write!(f, "node port {port}"),
        }
    }
}

/// What an object needs to be given before it can be stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Want {
    /// An address for services of this family: the one named, or any.
    ServiceAddress {
        path: String,
        ipv6: bool,
        fixed: Option<IpAddr>,
    },
    /// A port of all nodes: the one named, or any.
    NodePort { path: String, fixed: Option<u16> },
}
