//! Runs a node's network: the watch of the cluster, the pod network, the Service proxy, NetworkPolicies and the network daemon.
//!
//! What is written to the kernel stays there when the agent stops. Only [`NodeNetwork::remove`] takes it away.

mod attach;
pub mod cni;
pub mod config;
mod conflicts;
pub mod daemon;
mod dns;
mod host;
pub mod pod_network;
mod repair;
mod route_table;
mod watch;

pub use agent_network::host_routes;
pub use route_table::{HostRoute, main_table};

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent_dns::HostResolver;
use agent_network::cluster::{Cluster, LINK_LOCAL_DNS};
use agent_network::nft;
use agent_network::pods::{self, Backend, KeyPair, PodRoutes, PodRoutesConfig};
use agent_network::policy::{self, Policies, PolicyConfig};
use agent_network::proxy::{self, ProxyConfig};
use tokio::sync::watch::{Receiver, Sender};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::journal::Journal;
use crate::network::cni::portmap::Portmap;
use crate::network::cni::{CniDir, Names};
use crate::network::config::{NetworkConfig, PodNetworkMode};
use crate::network::pod_network::{Attachment, PodNetwork};
use crate::session::Seen;
use crate::session::dial::Dialer;

const WIREGUARD_KEY_FILE: &str = "wireguard.key";
const LINK_INTERVAL: Duration = Duration::from_secs(2);

pub(crate) struct NodeNetwork {
    config: NetworkConfig,
    node_name: String,
    node_ip: IpAddr,
    names: Names,
    pub cni: CniDir,
    /// Empty unless the agent's own containerd runs the built-in network.
    plugin_dirs: Vec<PathBuf>,
    /// The address of the agent's DNS server.
    dns: Sender<Option<IpAddr>>,
    earlier_pods: dns::EarlierPods,
    /// `None` with an existing CNI configuration.
    routes: Option<PodRoutes>,
    cluster: Sender<Option<Cluster>>,
    attachment: Sender<Attachment>,
    /// `None` with `--no-network-policy`.
    policies: Option<Policies>,
    ports_in_use: Sender<proxy::Ports>,
    route_conflicts: Sender<Vec<String>>,
    data_dir: PathBuf,
    /// Makes the proxy and the policies check their tables.
    checks: Sender<()>,
    /// Makes the pod network write its rules again.
    reattach: tokio::sync::Notify,
    /// The ids of the sandboxes that must be replaced, because their pod CIDR now belongs to another node.
    pub displaced: Sender<BTreeSet<String>>,
}

impl NodeNetwork {
    /// Changes nothing in the kernel yet.
    pub async fn open(
        config: NetworkConfig,
        node_name: &str,
        node_ip: IpAddr,
        names: Names,
        data_dir: &Path,
    ) -> io::Result<Self> {
        let dir = &data_dir.join("cni");

        // A file that was named and cannot be read is an error now, not at the first pod.
        HostResolver::read(config.resolv_conf.as_deref())?;
        host::raise_open_file_limit()?;
        let backend = match &config.mode {
            PodNetworkMode::Vxlan => Some(Backend::Vxlan),
            PodNetworkMode::WireGuard => Some(Backend::WireGuard),
            PodNetworkMode::Routes => Some(Backend::Routes),
            PodNetworkMode::Cloud => Some(Backend::Cloud),
            PodNetworkMode::Cni { .. } => None,
        };
        let cni = CniDir::open(dir, config.cni_config_dir.as_deref())?;
        let key = (backend == Some(Backend::WireGuard))
            .then(|| {
                std::fs::create_dir_all(dir)
                    .and_then(|()| KeyPair::open(&dir.join(WIREGUARD_KEY_FILE)))
            })
            .transpose()?;
        let routes = backend.map(|backend| {
            PodRoutes::open(PodRoutesConfig {
                key,
                backend,
                node_ip,
                mtu: config.mtu,
                bridge: names.bridge(),
                tunnel: names.tunnel(),
                table: names.pods_table(),
                route_metric: names.route_metric(),
            })
        });
        Ok(Self {
            routes: futures::future::OptionFuture::from(routes)
                .await
                .transpose()?,
            cni,
            plugin_dirs: Vec::new(),
            dns: Sender::default(),
            earlier_pods: dns::EarlierPods::default(),
            node_name: node_name.to_owned(),
            node_ip,
            names,
            policies: config.network_policy.then(Policies::default),
            config,
            cluster: Sender::new(None),
            ports_in_use: Sender::default(),
            route_conflicts: Sender::default(),
            data_dir: data_dir.to_owned(),
            checks: Sender::default(),
            reattach: Default::default(),
            displaced: Sender::default(),
            attachment: Sender::new(Attachment::Waiting(
                "the node has no pod CIDR yet".to_owned(),
            )),
        })
    }

    /// Under `--cluster-dns`, the agent's own server stays up for the pods that were given its address.
    pub fn find_earlier_pods(&mut self, containerd_root: &Path) {
        self.earlier_pods = dns::EarlierPods::find(containerd_root, &self.config.cluster_dns);
    }

    /// Where containerd finds the CNI configuration.
    pub fn cni_config_dir(&self) -> PathBuf {
        match &self.config.mode {
            PodNetworkMode::Cni { config_dir, .. } => config_dir.clone(),
            _ => self.cni.config_dir(),
        }
    }

    /// Where the agent's own containerd finds the CNI plugins. `standard` has those of the built-in network.
    pub fn use_plugins(&mut self, standard: &Path) -> io::Result<PathBuf> {
        if let PodNetworkMode::Cni { bin_dir, .. } = &self.config.mode {
            return Ok(bin_dir.clone());
        }
        self.plugin_dirs = std::iter::once(standard.to_owned())
            .chain(self.config.cni_bin_dir.clone())
            .collect();
        self.cni.link_plugins(&self.plugin_dirs)
    }

    /// `None` with an existing CNI configuration.
    pub fn portmap(&self) -> Option<Portmap> {
        self.routes.as_ref()?;
        Some(Portmap {
            bin_dir: cni::standard_plugins()?,
            network: self.names.network(),
        })
    }

    async fn keep_plugins_linked(self: Arc<Self>) {
        while self.plugin_dirs.len() > 1 {
            sleep(LINK_INTERVAL).await;
            if let Err(error) = self.cni.link_plugins(&self.plugin_dirs) {
                tracing::warn!(%error, "failed to link the CNI plugins");
            }
        }
    }

    /// The pod CIDRs of an earlier run, separated by commas. A Node that is created anew keeps them, unless another has taken one.
    pub fn pod_cidr(&self) -> Option<String> {
        let subnets = self.cni.subnets();
        (self.routes.is_some() && !subnets.is_empty()).then(|| cni::joined(&subnets))
    }

    pub fn wireguard_key(&self) -> Option<&str> {
        self.routes.as_ref()?.public_key()
    }

    pub fn for_pods(&self) -> PodNetwork {
        let mut network = PodNetwork::connected(
            self.config.clone(),
            self.cluster.subscribe(),
            self.attachment.subscribe(),
        )
        .with_policies(self.policies.clone());
        network.ports_in_use = self.ports_in_use.clone();
        network.route_conflicts = self.route_conflicts.clone();
        network
    }

    /// `sessions` gets a value whenever a session opens.
    pub fn spawn(
        self: &Arc<Self>,
        tasks: &mut JoinSet<()>,
        dialer: Arc<dyn Dialer>,
        sessions: Receiver<Seen>,
        sandboxes: watch::Sandboxes,
    ) {
        let watcher = watch::Watcher {
            node_name: self.node_name.clone(),
            dialer,
            cluster: self.cluster.clone(),
            policies: self.policies.clone(),
            journal: Journal::new(crate::data_lock::view_dir(&self.data_dir).join("network")),
        };
        tasks.spawn(tasks::finite(
            "cluster-watch",
            watcher.run(sessions, sandboxes),
        ));
        let network = self.clone();
        tasks.spawn(tasks::endless("pod-network", async move {
            network.keep_attached().await
        }));
        tasks.spawn(tasks::endless(
            "route-conflicts",
            self.clone().watch_route_conflicts(),
        ));
        tasks.spawn(tasks::finite(
            "cni-plugins",
            self.clone().keep_plugins_linked(),
        ));
        if self.config.service_proxy {
            let config = ProxyConfig {
                table: self.names.services_table(),
                ports_in_use: self.ports_in_use.clone(),
                node_name: self.node_name.clone(),
                node_ip: self.node_ip,
                dns: self.dns.subscribe(),
                health_port: self.config.proxy_health_port,
                checks: self.checks.subscribe(),
            };
            tasks.spawn(tasks::endless(
                "service-proxy",
                proxy::run(config, self.cluster.subscribe()),
            ));
        }
        if let Some(policies) = self.policies.clone() {
            let config = PolicyConfig {
                table: self.names.policy_table(),
                node_name: self.node_name.clone(),
                bridge: self.routes.as_ref().map(|_| self.names.bridge()),
                checks: self.checks.subscribe(),
            };
            tasks.spawn(tasks::endless("network-policy", policies.run(config)));
        }
        let network = self.clone();
        tasks.spawn(tasks::finite("network-daemon", async move {
            network.keep_daemon().await
        }));
    }

    /// Takes the links, routes and rules out of the kernel. The sandboxes must be gone, and the tasks stopped.
    pub async fn remove(&self) {
        self.stop_daemon().await;
        let own = match &self.routes {
            Some(routes) => routes.remove().await,
            None if self.config.cluster_dns.is_empty() || self.dns.borrow().is_some() => {
                pods::set_loopback_address(LINK_LOCAL_DNS, false).await
            }
            None => Ok(()),
        };
        let services = nft::delete_table(&self.names.services_table()).await;
        let policies = policy::delete_table(&self.names.policy_table()).await;
        if let Err(error) = own.and(services).and(policies) {
            tracing::warn!(%error, "failed to remove the node's network");
        }
        let names = self.names.clone();
        let _ = tokio::task::spawn_blocking(move || cni::iptables::remove_all(&names)).await;
        self.cni.forget();
    }
}
