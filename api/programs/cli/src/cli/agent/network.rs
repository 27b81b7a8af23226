//! The network flags of `reckon agent`.

use std::net::IpAddr;
use std::path::PathBuf;

use agent::network::config::{NetworkConfig, PodNetworkMode, StubDomain};

use super::defaults::{CNI_CONFIG_DIR, Defaults};

/// kube-proxy's.
const PROXY_HEALTH_PORT: u16 = 10_256;

#[derive(Clone, Copy, clap::ValueEnum)]
enum Mode {
    /// VXLAN on UDP port 8472; works over any IP network
    Vxlan,
    /// WireGuard on UDP port 8472, which encrypts and authenticates all that goes to a pod's address on another node
    Wireguard,
    /// Direct routes; all nodes must be on the same layer 2 network
    Routes,
    /// The cloud provider's routes; needs --cloud-provider, whose route controller must be on
    Cloud,
    /// The existing CNI configuration in --cni-config-dir
    Cni,
}

#[derive(clap::Args)]
#[group(skip)]
pub struct Flags {
    /// How pods reach pods on other nodes; must be the same on every node
    #[arg(long, value_name = "MODE", default_value = "vxlan")]
    pod_network: Mode,
    /// The directory of the CNI configuration [default: /etc/cni/net.d. The built-in network uses it if it was empty when a new node
    /// first started, and otherwise cni/conf/ in the data directory]
    #[arg(long, value_name = "DIR")]
    cni_config_dir: Option<PathBuf>,
    /// The directory of the CNI plugins for --pod-network cni, or of those that are chained to the built-in network
    #[arg(long, value_name = "DIR", default_value = "/opt/cni/bin")]
    cni_bin_dir: PathBuf,
    /// The MTU of pod interfaces [default: the MTU of the node's interface, minus 50 with VXLAN, 70 with VXLAN over IPv6, or 80
    /// with WireGuard]
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u32).range(576..=65_485))]
    mtu: Option<u32>,
    /// Disable the built-in Service proxy, in order to run another one
    #[arg(long)]
    no_service_proxy: bool,
    /// The port on which load balancers check the Service proxy, or 0 for none [default: 10256; none on a node that release 0.2 or earlier
    /// first started]
    #[arg(long, value_name = "PORT")]
    proxy_health_port: Option<u16>,
    /// Do not enforce NetworkPolicies, because a CNI plugin or another program does
    #[arg(long)]
    no_network_policy: bool,
    /// The DNS servers that pods use [default: the agent's built-in cluster DNS server]
    #[arg(long, value_name = "ADDRESS,…", value_delimiter = ',')]
    cluster_dns: Vec<IpAddr>,
    /// The cluster's DNS domain; must be the same on every node
    #[arg(long, value_name = "DOMAIN", default_value = "cluster.local")]
    cluster_domain: String,
    /// The resolv.conf file that lists the upstream DNS servers [default: /etc/resolv.conf, or systemd-resolved's upstream list if that
    /// file points to its stub resolver]
    #[arg(long, value_name = "FILE")]
    resolv_conf: Option<PathBuf>,
    /// Forward the names of this domain to this DNS server; may be repeated, also for one domain
    #[arg(long, value_name = "DOMAIN=ADDRESS[:PORT]", value_delimiter = ',')]
    dns_stub_domain: Vec<StubDomain>,
    /// The longest that the built-in DNS server caches an upstream reply, or 0 for no cache
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = client::input::duration::seconds)]
    dns_cache_ttl: u64,
}

/// The value of `--node-ip`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeIps {
    pub primary: IpAddr,
    pub secondary: Option<IpAddr>,
}

pub fn node_ips(text: &str) -> Result<NodeIps, String> {
    let parse = |ip: &str| {
        ip.trim()
            .parse::<IpAddr>()
            .map_err(|_| format!("'{ip}' is not an IP address"))
    };
    let ips: Vec<IpAddr> = text.split(',').map(parse).collect::<Result<_, _>>()?;
    match ips[..] {
        [primary] => Ok(NodeIps {
            primary,
            secondary: None,
        }),
        [primary, secondary] if primary.is_ipv4() && secondary.is_ipv6() => Ok(NodeIps {
            primary,
            secondary: Some(secondary),
        }),
        _ => Err("expected one address, or an IPv4 address and then an IPv6 address".to_owned()),
    }
}

impl Flags {
    pub fn uses_cloud_routes(&self) -> bool {
        matches!(self.pod_network, Mode::Cloud)
    }

    pub fn into_config(
        self,
        node_ips: Option<NodeIps>,
        defaults: Defaults,
        logging: &crate::logging::LogArgs,
    ) -> NetworkConfig {
        let own_dir = self
            .cni_config_dir
            .clone()
            .or(defaults.has_cni_dir.then(|| CNI_CONFIG_DIR.into()));
        NetworkConfig {
            cni_config_dir: own_dir.filter(|_| !matches!(self.pod_network, Mode::Cni)),
            cni_bin_dir: Some(self.cni_bin_dir.clone()),
            proxy_health_port: self
                .proxy_health_port
                .or(defaults.listens.then_some(PROXY_HEALTH_PORT))
                .filter(|port| *port != 0),
            mode: match self.pod_network {
                Mode::Vxlan => PodNetworkMode::Vxlan,
                Mode::Wireguard => PodNetworkMode::WireGuard,
                Mode::Routes => PodNetworkMode::Routes,
                Mode::Cloud => PodNetworkMode::Cloud,
                Mode::Cni => PodNetworkMode::Cni {
                    config_dir: self.cni_config_dir.unwrap_or_else(|| CNI_CONFIG_DIR.into()),
                    bin_dir: self.cni_bin_dir,
                },
            },
            mtu: self.mtu,
            daemon_arguments: Some(crate::cli::network_daemon::arguments(logging)),
            service_proxy: !self.no_service_proxy,
            network_policy: !self.no_network_policy,
            secondary_node_ip: node_ips.and_then(|ips| ips.secondary),
            cluster_dns: self.cluster_dns,
            cluster_domain: self.cluster_domain,
            resolv_conf: self.resolv_conf,
            stub_domains: self.dns_stub_domain,
            dns_cache_s: self.dns_cache_ttl.try_into().unwrap_or(u32::MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_one_address_or_one_of_each_family() {
        for (text, expected) in [
            ("192.0.2.1", Some(false)),
            ("2001:db8::1", Some(false)),
            ("192.0.2.1,2001:db8::1", Some(true)),
            ("2001:db8::1,192.0.2.1", None),
            ("192.0.2.1,192.0.2.2", None),
            ("node", None),
        ] {
            let is_dual = node_ips(text).ok().map(|ips| ips.secondary.is_some());
            assert_eq!(is_dual, expected, "{text}");
        }
    }
}
