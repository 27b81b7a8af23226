//! The Services, EndpointSlices and Nodes that a node's proxy rules, routes and DNS records are computed from.
//!
//! [`Cluster`] is a persistent value: a clone is cheap, and [`Cluster::changed_services`] compares two versions without visiting what
//! they share.

mod delta;
mod parse;

pub use delta::ServicesDelta;

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use ipnet::{IpNet, Ipv4Net};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

pub const SERVICES: &str = "services";
pub const ENDPOINT_SLICES: &str = "discovery.k8s.io/endpointslices";
pub const NODES: &str = "nodes";
/// Where the DNS server listens if the agent has no bridge of its own. NodeLocal DNSCache uses the same address.
pub const LINK_LOCAL_DNS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(169, 254, 20, 10));

/// The newest complete version of the cluster. `None` until the first snapshot has arrived: rules of an earlier run must stay until then.
pub type ClusterWatch = watch::Receiver<Option<Cluster>>;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ObjectName {
    pub namespace: String,
    pub name: String,
}

impl ObjectName {
    pub fn of_dns_service() -> Self {
        Self::new(types::network_policy::DNS_NAMESPACE, "kube-dns")
    }

    pub fn new(namespace: &str, name: &str) -> Self {
        Self {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        }
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "UPPERCASE")]
pub enum Protocol {
    #[default]
    Tcp,
    Udp,
    Sctp,
}

impl Protocol {
    /// As nftables and SRV records spell it.
    pub fn lowercase(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Sctp => "sctp",
        }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceType {
    #[default]
    #[serde(rename = "ClusterIP")]
    ClusterIp,
    NodePort,
    LoadBalancer,
    ExternalName,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrafficPolicy {
    #[default]
    Cluster,
    Local,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    pub service_type: ServiceType,
    /// Empty for a headless or ExternalName Service.
    pub cluster_ips: Vec<IpAddr>,
    /// `clusterIP: None`.
    pub headless: bool,
    pub external_name: String,
    pub ports: Vec<ServicePort>,
    pub external_ips: Vec<IpAddr>,
    /// The addresses of `status.loadBalancer.ingress`, except those with `ipMode: Proxy`.
    pub load_balancer_ips: Vec<IpAddr>,
    pub load_balancer_source_ranges: Vec<IpNet>,
    /// With `sessionAffinity: ClientIP`.
    pub affinity_timeout_s: Option<u32>,
    pub internal_traffic_policy: TrafficPolicy,
    pub external_traffic_policy: TrafficPolicy,
    pub health_check_node_port: Option<u16>,
    pub publish_not_ready_addresses: bool,
    /// The label `service.kubernetes.io/service-proxy-name` hands it to another proxy.
    pub other_proxy: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ServicePort {
    pub name: String,
    pub protocol: Protocol,
    pub port: u16,
    pub node_port: Option<u16>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointSlice {
    /// It has the label `service.kubernetes.io/headless`, so only DNS uses it.
    pub headless: bool,
    /// Matched to a Service's ports by name. Ports without a number are left out.
    pub ports: Vec<EndpointPort>,
    /// Those with an IP address: none in a slice of type FQDN.
    pub endpoints: Vec<Endpoint>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointPort {
    pub name: String,
    pub protocol: Protocol,
    pub port: u16,
}

/// The conditions have Kubernetes' defaults applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    pub address: IpAddr,
    pub ready: bool,
    pub serving: bool,
    pub terminating: bool,
    pub hostname: Option<Box<str>>,
    pub node_name: Option<Box<str>>,
    /// Topology hints: the zones and the nodes that should prefer this endpoint.
    pub for_zones: Box<[Box<str>]>,
    pub for_nodes: Box<[Box<str>]>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Node {
    /// RFC 3339 in UTC, so that it sorts as text.
    pub created: String,
    pub pod_cidrs: Vec<IpNet>,
    pub internal_ips: Vec<IpAddr>,
    pub external_ips: Vec<IpAddr>,
    pub zone: Option<String>,
    /// Its public key, as the Node has it. It need not be valid.
    pub wireguard_key: Option<String>,
    /// Has no machine behind it.
    pub simulated: bool,
}

type NamedSlices = Arc<[(String, Arc<EndpointSlice>)]>;

#[derive(Debug, Clone, Default)]
pub struct Cluster {
    pub services: OrdMap<ObjectName, Arc<Service>>,
    pub nodes: OrdMap<String, Arc<Node>>,
    /// By the name of the Service, which need not exist.
    slices: OrdMap<ObjectName, NamedSlices>,
    /// The Service of each slice, because a deletion names only the slice.
    slice_owners: OrdMap<ObjectName, String>,
    /// It comes from the agent's disk, and not from a server.
    pub is_saved: bool,
    /// The cluster's IPv4 ranges, if the server has told them.
    pub pod_range: Option<Ipv4Net>,
    pub service_range: Option<Ipv4Net>,
}

impl Cluster {
    /// Stores an object given as JSON, or removes it if `json` is `None`. Unknown resources are ignored. An object that cannot be parsed
    /// is removed, and the error returned.
    pub fn set(
        &mut self,
        resource: &str,
        name: ObjectName,
        json: Option<&[u8]>,
    ) -> Result<(), serde_json::Error> {
        match resource {
            SERVICES => store(&mut self.services, name, json.map(parse::service)),
            NODES => store(&mut self.nodes, name.name, json.map(parse::node)),
            ENDPOINT_SLICES => {
                if let Some(service) = self.slice_owners.remove(&name) {
                    self.set_slice(&name, &service, None);
                }
                if let Some((Some(service), slice)) = json.map(parse::slice).transpose()? {
                    self.set_slice(&name, &service, Some(slice));
                    self.slice_owners.insert(name, service);
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Makes the node's own DNS server the endpoint of `kube-system/kube-dns`, unless that has a ready one.
    pub(crate) fn add_local_dns(&mut self, node_name: &str, address: IpAddr) {
        let name = ObjectName::of_dns_service();
        let is_served = self
            .slices_of(&name)
            .flat_map(|slice| &slice.endpoints)
            .any(|it| it.ready);
        let Some(service) = self.services.get(&name).filter(|_| !is_served) else {
            return;
        };
        let ports = service.ports.iter().filter(|it| it.port == 53);
        let slice = EndpointSlice {
            headless: false,
            ports: ports
                .map(|it| EndpointPort {
                    name: it.name.clone(),
                    protocol: it.protocol,
                    port: it.port,
                })
                .collect(),
            endpoints: vec![Endpoint {
                address,
                ready: true,
                serving: true,
                terminating: false,
                hostname: None,
                node_name: Some(node_name.into()),
                for_zones: Box::default(),
                for_nodes: Box::default(),
            }],
        };
        // No object has the empty name.
        self.set_slice(
            &ObjectName::new(&name.namespace, ""),
            &name.name,
            Some(slice),
        );
    }

    fn set_slice(&mut self, name: &ObjectName, service: &str, slice: Option<EndpointSlice>) {
        let service = ObjectName::new(&name.namespace, service);
        let held = self.slices.get(&service).map_or(&[][..], |held| held);
        let mut slices = held.to_vec();
        slices.retain(|(other, _)| *other != name.name);
        slices.extend(slice.map(|slice| (name.name.clone(), Arc::new(slice))));
        slices.sort_by(|(a, _), (b, _)| a.cmp(b));
        if slices.is_empty() {
            self.slices.remove(&service);
        } else {
            self.slices.insert(service, slices.into());
        }
    }

    /// The slices of a Service, ordered by name. An endpoint may be in two of them while it moves.
    pub fn slices_of(&self, service: &ObjectName) -> impl Iterator<Item = &EndpointSlice> {
        let slices = self.slices.get(service).map_or(&[][..], |held| held);
        slices.iter().map(|(_, slice)| &**slice)
    }

    /// The Services that were added, removed or changed since `before`, or whose slices were.
    pub fn changed_services(&self, before: &Self) -> BTreeSet<ObjectName> {
        let services = before.services.diff(&self.services).map(key_of);
        let slices = before.slices.diff(&self.slices).map(key_of);
        services.chain(slices).collect()
    }
}

fn key_of<V>(item: DiffItem<'_, '_, ObjectName, V>) -> ObjectName {
    match item {
        DiffItem::Add(key, _)
        | DiffItem::Remove(key, _)
        | DiffItem::Update { new: (key, _), .. } => key.clone(),
    }
}

pub(crate) fn store<K: Ord + Clone, V>(
    map: &mut OrdMap<K, Arc<V>>,
    key: K,
    parsed: Option<Result<V, serde_json::Error>>,
) -> Result<(), serde_json::Error> {
    match parsed {
        Some(Ok(value)) => {
            map.insert(key, Arc::new(value));
            Ok(())
        }
        absent => {
            map.remove(&key);
            absent.transpose().map(drop)
        }
    }
}
