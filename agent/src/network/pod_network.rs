//! What a pod's worker needs from the node's network: whether a sandbox or a container can start, its resolver configuration, and the Services'
//! environment variables.

use std::net::{IpAddr, Ipv4Addr};

use agent_dns::pod_resolver::{PodDns, resolv_conf};
use agent_dns::{HostResolver, service_env};
use agent_network::cluster::{Cluster, ClusterWatch, ObjectName};
use agent_network::policy::{Enforcement, Policies, Sandbox};
use agent_network::proxy::Ports;
use agent_protocol::cri;
use serde_json::{Value, json};
use tokio::sync::watch;
use types::pod::Pod;

use crate::network::config::NetworkConfig;
use crate::resources::admission::is_static;

/// Whether the node can give a pod an address. `dns` is where the agent's DNS server listens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Attachment {
    Waiting(String),
    Ready {
        dns: IpAddr,
    },
    /// The pods that run are served, but no new one may start.
    Draining {
        dns: IpAddr,
        reason: String,
    },
}

impl Attachment {
    pub fn dns_address(&self) -> Option<IpAddr> {
        match self {
            Self::Waiting(_) => None,
            Self::Ready { dns } | Self::Draining { dns, .. } => Some(*dns),
        }
    }
}

#[derive(Debug, Clone)]
pub struct PodNetwork {
    config: NetworkConfig,
    cluster: ClusterWatch,
    attachment: watch::Receiver<Attachment>,
    pub(crate) policies: Option<Policies>,
    /// See `ProxyConfig::ports_in_use`.
    pub(crate) ports_in_use: watch::Sender<Ports>,
    /// The host's routes that overlap the cluster's address ranges, as sentences.
    pub(crate) route_conflicts: watch::Sender<Vec<String>>,
}

/// A ready network of a cluster without Services, on a host without name servers.
impl Default for PodNetwork {
    fn default() -> Self {
        let config = NetworkConfig {
            resolv_conf: Some("/dev/null".into()),
            ..NetworkConfig::default()
        };
        let dns = IpAddr::V4(Ipv4Addr::LOCALHOST);
        Self::connected(
            config,
            watch::channel(Some(Cluster::default())).1,
            watch::channel(Attachment::Ready { dns }).1,
        )
    }
}

impl PodNetwork {
    pub(crate) fn connected(
        config: NetworkConfig,
        cluster: ClusterWatch,
        attachment: watch::Receiver<Attachment>,
    ) -> Self {
        Self {
            config,
            cluster,
            attachment,
            policies: None,
            ports_in_use: watch::Sender::default(),
            route_conflicts: watch::Sender::default(),
        }
    }

    pub(crate) fn with_policies(self, policies: Option<Policies>) -> Self {
        Self { policies, ..self }
    }

    /// Waits briefly until the pod's NetworkPolicies are in force for `ips`, which is empty before its sandbox is created. `Err` says
    /// what the pod must wait for.
    pub async fn admit(&self, pod: &Pod, ips: &[String]) -> Result<(), String> {
        let Some(policies) = self.policies.as_ref().filter(|_| !pod.spec.host_network) else {
            return Ok(());
        };
        let sandbox = Sandbox {
            uid: pod.metadata.uid.clone(),
            addresses: ips.iter().filter_map(|ip| ip.parse().ok()).collect(),
            is_static: is_static(pod),
        };
        let name = ObjectName::new(&pod.metadata.namespace, &pod.metadata.name);
        policies.admit(name, sandbox).await
    }

    /// `None` if the agent leaves NetworkPolicies to another program.
    pub fn enforcement(&self) -> Option<watch::Receiver<Enforcement>> {
        self.policies.as_ref().map(Policies::enforcement)
    }

    /// The node's addresses, given its primary one.
    pub fn host_ips(&self, primary: &str) -> Vec<String> {
        let secondary = self.config.secondary_node_ip.map(|ip| ip.to_string());
        std::iter::once(primary.to_owned())
            .chain(secondary)
            .collect()
    }

    /// Adds a dual-stack node's second address to a pod's status: to `hostIPs`, and on the host's network to `podIPs`.
    pub fn add_secondary_ip(&self, pod: &Pod, status: &mut Value) {
        let Some(ip) = self.config.secondary_node_ip else {
            return;
        };
        for (list, applies) in [("hostIPs", true), ("podIPs", pod.spec.host_network)] {
            if let Some(Value::Array(ips)) = status.get_mut(list).filter(|_| applies)
                && ips.len() == 1
            {
                ips.push(json!({"ip": ip}));
            }
        }
    }

    pub fn cluster_domain(&self) -> &str {
        &self.config.cluster_domain
    }

    /// `Err` says what the pod's sandbox and containers must wait for.
    pub fn ready(&self, pod: &Pod) -> Result<(), String> {
        // A static pod starts without a server.
        if self.cluster.borrow().is_none() && !is_static(pod) {
            return Err("the node has not received the cluster's Services yet".to_owned());
        }
        let needs_dns = pod.spec.dns_policy == "ClusterFirstWithHostNet";
        match &*self.attachment.borrow() {
            Attachment::Waiting(reason) if needs_dns || !pod.spec.host_network => {
                Err(reason.clone())
            }
            Attachment::Draining { reason, .. } if !pod.spec.host_network => Err(reason.clone()),
            _ => Ok(()),
        }
    }

    /// The saved view is enough to restart a container, but not for a new sandbox.
    pub fn is_outdated_for(&self, pod: &Pod) -> bool {
        let is_saved = self.cluster.borrow().as_ref().is_some_and(|it| it.is_saved);
        is_saved && !is_static(pod)
    }

    /// The pod's `/etc/resolv.conf`, by its `dnsPolicy` and `dnsConfig`.
    pub fn dns_config(&self, pod: &Pod) -> cri::DnsConfig {
        let host = HostResolver::read(self.config.resolv_conf.as_deref()).unwrap_or_else(|error| {
            tracing::warn!(%error, "failed to read the host's resolver configuration");
            HostResolver::default()
        });
        let own = &pod.spec.dns_config;
        let options = own.options.iter();
        let pod = PodDns {
            namespace: &pod.metadata.namespace,
            policy: &pod.spec.dns_policy,
            host_network: pod.spec.host_network,
            nameservers: &own.nameservers,
            searches: &own.searches,
            options: options
                .map(|option| (option.name.as_str(), option.value.as_deref()))
                .collect(),
        };
        let conf = resolv_conf(&pod, &self.name_servers(), self.cluster_domain(), &host);
        cri::DnsConfig {
            servers: conf.servers,
            searches: conf.searches,
            options: conf.options,
        }
    }

    /// Empty while the agent's own server has no records, which gives pods the host's name servers.
    fn name_servers(&self) -> Vec<IpAddr> {
        if !self.config.cluster_dns.is_empty() || self.cluster.borrow().is_none() {
            return self.config.cluster_dns.clone();
        }
        let own = self.attachment.borrow().dns_address();
        own.into_iter().collect()
    }

    /// `KUBERNETES_SERVICE_HOST` and the like. A container's own variables override them, and may refer to them.
    pub fn service_env(&self, pod: &Pod) -> Vec<(String, String)> {
        let links = pod.spec.enable_service_links.unwrap_or(true);
        let cluster = self.cluster.borrow().clone().unwrap_or_default();
        service_env::variables(&cluster, &pod.metadata.namespace, links)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dual_stack_node_adds_its_second_address() {
        let mut network = PodNetwork::default();
        network.config.secondary_node_ip = "2001:db8::1".parse().ok();
        let both = json!([{"ip": "192.0.2.1"}, {"ip": "2001:db8::1"}]);
        for (host_network, ip, expected) in [
            (true, "192.0.2.1", both.clone()),
            (false, "10.44.0.2", json!([{"ip": "10.44.0.2"}])),
        ] {
            let mut pod = Pod::default();
            pod.spec.host_network = host_network;
            let mut status = json!({"hostIPs": [{"ip": "192.0.2.1"}], "podIPs": [{"ip": ip}]});
            network.add_secondary_ip(&pod, &mut status);
            assert_eq!(status, json!({"hostIPs": both, "podIPs": expected}));
        }
        assert_eq!(network.host_ips("192.0.2.1"), ["192.0.2.1", "2001:db8::1"]);
    }

    #[test]
    fn a_pod_waits_for_what_it_needs() {
        let dns = IpAddr::from([10, 44, 0, 1]);
        let waiting = Attachment::Waiting("no CIDR".into());
        let ready = Attachment::Ready { dns };
        let reason = "drain".to_owned();
        let draining = Attachment::Draining { dns, reason };
        let no_services = Err("the node has not received the cluster's Services yet");
        for (synced, attachment, host_network, policy, expected) in [
            (false, &ready, false, "ClusterFirst", no_services),
            (true, &ready, false, "ClusterFirst", Ok("10.44.0.1")),
            (true, &waiting, false, "Default", Err("no CIDR")),
            (true, &waiting, true, "ClusterFirst", Ok("")),
            (
                true,
                &waiting,
                true,
                "ClusterFirstWithHostNet",
                Err("no CIDR"),
            ),
            (true, &draining, false, "ClusterFirst", Err("drain")),
            (
                true,
                &draining,
                true,
                "ClusterFirstWithHostNet",
                Ok("10.44.0.1"),
            ),
        ] {
            let network = PodNetwork {
                cluster: watch::channel(synced.then(Cluster::default)).1,
                attachment: watch::channel(attachment.clone()).1,
                ..PodNetwork::default()
            };
            let pod = Pod::parse(&json!({
                "metadata": {"name": "a", "namespace": "shop", "uid": "1"},
                "spec": {"hostNetwork": host_network, "dnsPolicy": policy, "containers": [{"name": "a"}]},
            }));
            let pod = pod.unwrap();
            let servers = network
                .ready(&pod)
                .map(|()| network.dns_config(&pod).servers.join(","));
            assert_eq!(
                servers,
                expected.map(str::to_owned).map_err(str::to_owned),
                "{attachment:?} {host_network} {policy}"
            );
        }
    }
}
