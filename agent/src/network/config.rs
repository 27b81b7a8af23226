//! The operator's choices for a node's network.

use std::net::IpAddr;
use std::path::PathBuf;

pub use agent_dns::StubDomain;

/// How pods reach the pods of other nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum PodNetworkMode {
    /// Encapsulated in UDP, which works over any IP network.
    #[default]
    Vxlan,
    /// Encrypted and authenticated.
    WireGuard,
    /// By plain routes, for nodes that share a link.
    Routes,
    /// By the routes that a cloud provider creates from the nodes' pod CIDRs.
    Cloud,
    /// The CNI configuration in this directory does it, and the agent manages no link or route.
    Cni {
        config_dir: PathBuf,
        bin_dir: PathBuf,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkConfig {
    pub mode: PodNetworkMode,
    /// The pods' MTU. `None`: that of the interface with the node's address, less the encapsulation.
    pub mtu: Option<u32>,
    /// Where the built-in network's CNI configuration goes. `None`: the data directory.
    pub cni_config_dir: Option<PathBuf>,
    /// Has the plugins that add-ons chain to it.
    pub cni_bin_dir: Option<PathBuf>,
    pub service_proxy: bool,
    /// Where load balancers ask whether the Service proxy works.
    pub proxy_health_port: Option<u16>,
    /// Off: NetworkPolicies are left to another program.
    pub network_policy: bool,
    /// A dual-stack node's IPv6 address. Its primary address is then IPv4.
    pub secondary_node_ip: Option<IpAddr>,
    /// The name servers of `ClusterFirst` pods. Empty: the agent's own server.
    pub cluster_dns: Vec<IpAddr>,
    pub cluster_domain: String,
    /// Names the upstream name servers. `None`: the host's file, or systemd-resolved's list where that is a stub.
    pub resolv_conf: Option<PathBuf>,
    pub stub_domains: Vec<StubDomain>,
    /// The longest that an upstream DNS reply is kept.
    pub dns_cache_s: u32,
    /// The arguments with which the agent's own program calls [`super::daemon::run`]. `None`: the node has no DNS server.
    pub daemon_arguments: Option<Vec<String>>,
}

impl Default for NetworkConfig {
    fn default() -> Self {
        Self {
            mode: PodNetworkMode::default(),
            mtu: None,
            cni_config_dir: None,
            cni_bin_dir: None,
            service_proxy: true,
            proxy_health_port: None,
            network_policy: true,
            secondary_node_ip: None,
            cluster_dns: Vec::new(),
            cluster_domain: "cluster.local".to_owned(),
            resolv_conf: None,
            stub_domains: Vec::new(),
            dns_cache_s: 30,
            daemon_arguments: None,
        }
    }
}
