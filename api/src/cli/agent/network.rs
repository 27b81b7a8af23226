//! The network flags of `reckon agent`.

use std::net::IpAddr;
use std::path::PathBuf;

use agent::network_config::{NetworkConfig, PodNetworkMode};

#[derive(Clone, Copy, clap::ValueEnum)]
enum Mode {
    /// Encapsulated in UDP port 8472; works over any IP network
    Vxlan,
    /// Plain routes; all nodes must share a link
    Routes,
    /// The existing CNI configuration in --cni-config-dir
    Cni,
}

#[derive(clap::Args)]
#[group(skip)]
pub struct Flags {
    /// How pods reach the pods of other nodes; the same on every node
    #[arg(long, value_name = "MODE", default_value = "vxlan")]
    pod_network: Mode,
    /// With --pod-network cni: the directory of the CNI configuration
    #[arg(long, value_name = "DIR", default_value = "/etc/cni/net.d")]
    cni_config_dir: PathBuf,
    /// With --pod-network cni: the directory of the plugins that it names
    #[arg(long, value_name = "DIR", default_value = "/opt/cni/bin")]
    cni_bin_dir: PathBuf,
    /// The pods' MTU [default: that of the node's interface, less 50 with VXLAN]
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u32).range(576..=65_485))]
    mtu: Option<u32>,
    /// Leave Services to another proxy
    #[arg(long)]
    no_service_proxy: bool,
    /// The name servers of pods [default: the agent's own cluster DNS server]
    #[arg(long, value_name = "ADDRESS,…", value_delimiter = ',')]
    cluster_dns: Vec<IpAddr>,
    /// The cluster's DNS domain; the same on every node
    #[arg(long, value_name = "DOMAIN", default_value = "cluster.local")]
    cluster_domain: String,
    /// The file that names the upstream name servers [default: /etc/resolv.conf, or systemd-resolved's list if that is its stub]
    #[arg(long, value_name = "FILE")]
    resolv_conf: Option<PathBuf>,
}

impl Flags {
    pub fn into_config(self) -> NetworkConfig {
        NetworkConfig {
            mode: match self.pod_network {
                Mode::Vxlan => PodNetworkMode::Vxlan,
                Mode::Routes => PodNetworkMode::Routes,
                Mode::Cni => PodNetworkMode::Cni {
                    config_dir: self.cni_config_dir,
                    bin_dir: self.cni_bin_dir,
                },
            },
            mtu: self.mtu,
            service_proxy: !self.no_service_proxy,
            cluster_dns: self.cluster_dns,
            cluster_domain: self.cluster_domain,
            resolv_conf: self.resolv_conf,
        }
    }
}
