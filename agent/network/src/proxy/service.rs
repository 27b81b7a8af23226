//! Reads a Service as the proxy sees it: for each port, the addresses that clients connect to and the endpoints that may answer.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, SocketAddr};

use super::host::Host;
use crate::cluster::{
    Cluster, Endpoint, LINK_LOCAL_DNS, ObjectName, Protocol, Service, ServicePort, ServiceType,
};
use crate::family::Family;

/// The rules and set elements of one Service. Each port repeats its addresses, source ranges and endpoints.
const MAX_ITEMS: usize = 250_000;
/// With session affinity each endpoint has a set, which costs `nft` about as much as this many items.
const AFFINITY_ITEMS: usize = 50;

/// A destination that the proxy captures.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Frontend {
    /// `None` for a node port, which is served on every local address except loopback.
    pub address: Option<IpAddr>,
    pub protocol: Protocol,
    pub port: u16,
}

impl fmt::Display for Frontend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let protocol = self.protocol.lowercase();
        match self.address {
            Some(address) => write!(f, "{}/{protocol}", SocketAddr::new(address, self.port)),
            None => write!(f, "node port {}/{protocol}", self.port),
        }
    }
}

/// In order of precedence, for when two Services name the same frontend.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FrontendKind {
    ClusterIp,
    NodePort,
    LoadBalancer,
    ExternalIp,
}

/// The Service and its cluster IP of this family, if this proxy is responsible for it.
pub fn proxied<'a>(
    cluster: &'a Cluster,
    name: &ObjectName,
    family: Family,
) -> Option<(&'a Service, IpAddr)> {
    let service = cluster.services.get(name)?;
    if service.headless || service.other_proxy || service.service_type == ServiceType::ExternalName
    {
        return None;
    }
    Some((service, unicast(&service.cluster_ips, family).next()?))
}

/// A Service's ports, without repeats of a protocol and number.
pub fn ports(service: &Service) -> impl Iterator<Item = &ServicePort> {
    let mut seen = BTreeSet::new();
    let ports = service.ports.iter();
    ports.filter(move |port| port.port != 0 && seen.insert((port.protocol, port.port)))
}

/// How many of a Service's ports are served.
pub fn max_ports(cluster: &Cluster, name: &ObjectName, service: &Service) -> usize {
    let endpoints: usize = cluster
        .slices_of(name)
        .map(|slice| slice.endpoints.len())
        .sum();
    let each = service.affinity_timeout_s.map_or(1, |_| AFFINITY_ITEMS);
    let addresses = 1 + service.external_ips.len() + service.load_balancer_ips.len();
    MAX_ITEMS.div_ceil(addresses + service.load_balancer_source_ranges.len() + each * endpoints)
}

/// The frontends that a port asks for, each once.
pub fn frontends(
    host: &Host,
    service: &Service,
    cluster_ip: IpAddr,
    port: &ServicePort,
) -> Vec<(Frontend, FrontendKind)> {
    let frontend = |address, number| Frontend {
        address,
        protocol: port.protocol,
        port: number,
    };
    let family = Family::of(cluster_ip);
    let at = |kind| move |address| (frontend(Some(address), port.port), kind);
    let mut frontends = vec![at(FrontendKind::ClusterIp)(cluster_ip)];
    if service.service_type != ServiceType::ClusterIp {
        let number = port.node_port.filter(|number| *number != 0);
        frontends.extend(number.map(|number| (frontend(None, number), FrontendKind::NodePort)));
    }
    if service.service_type == ServiceType::LoadBalancer {
        if host
            .external_ips
            .iter()
            .any(|own| service.load_balancer_ips.contains(own))
        {
            frontends.extend(
                unicast(host.node_ip.as_slice(), family).map(at(FrontendKind::LoadBalancer)),
            );
        }
        frontends.extend(
            unicast(&service.load_balancer_ips, family).map(at(FrontendKind::LoadBalancer)),
        );
    }
    frontends.extend(unicast(&service.external_ips, family).map(at(FrontendKind::ExternalIp)));
    frontends.sort_unstable();
    frontends.dedup_by_key(|(frontend, _)| *frontend);
    frontends
}

fn unicast(addresses: &[IpAddr], family: Family) -> impl Iterator<Item = IpAddr> {
    let addresses = addresses.iter().copied();
    addresses.filter(move |address| family.has(*address) && is_routable(*address))
}

/// Loopback and link-local addresses would expose the node's private services, such as a cloud's metadata server.
fn is_routable(address: IpAddr) -> bool {
    let special = match address {
        IpAddr::V4(address) => address.is_link_local() || address.is_broadcast(),
        IpAddr::V6(address) => {
            address.is_unicast_link_local() || address.to_ipv4_mapped().is_some()
        }
    };
    !(special || address.is_unspecified() || address.is_loopback() || address.is_multicast())
}

/// The endpoints of one Service port.
pub struct Endpoints<'a> {
    usable: Vec<(SocketAddr, &'a Endpoint)>,
    pub unroutable: Vec<IpAddr>,
}

impl<'a> Endpoints<'a> {
    pub fn of(
        cluster: &'a Cluster,
        service: &ObjectName,
        port: &ServicePort,
        family: Family,
    ) -> Self {
        let (mut usable, mut unroutable) = (Vec::new(), Vec::new());
        for slice in cluster.slices_of(service).filter(|slice| !slice.headless) {
            let target = slice.ports.iter().find(|target| {
                target.name == port.name && target.protocol == port.protocol && target.port != 0
            });
            let Some(target) = target else { continue };
            for endpoint in &slice.endpoints {
                match endpoint.address {
                    address if !family.has(address) => {}
                    address
                        if is_routable(address)
                            || (address == LINK_LOCAL_DNS
                                && *service == ObjectName::of_dns_service()) =>
                    {
                        usable.push((SocketAddr::new(address, target.port), endpoint));
                    }
                    address => unroutable.push(address),
                }
            }
        }
        Self { usable, unroutable }
    }

    /// Where new connections go: the ready endpoints, or without any, those that still serve while they terminate (KEP-1669).
    pub fn select(&self, on_node: impl Fn(Option<&str>) -> bool) -> Vec<SocketAddr> {
        let ready = self.matching(|e| e.ready && on_node(e.node_name.as_deref()));
        if !ready.is_empty() {
            return ready;
        }
        self.matching(|e| e.serving && e.terminating && on_node(e.node_name.as_deref()))
    }

    /// Like `select` on all nodes, narrowed by topology hints. As in kube-proxy, a kind of hint counts only if every ready endpoint has
    /// one and some endpoint is for this node or zone.
    pub fn preferred(&self, host: &Host) -> Vec<SocketAddr> {
        let hinted = |hints: fn(&Endpoint) -> &[Box<str>], own: Option<&str>| {
            let mut ready = self.usable.iter().filter(|(_, endpoint)| endpoint.ready);
            let own = own.filter(|_| ready.all(|(_, endpoint)| !hints(endpoint).is_empty()))?;
            let near = self.matching(|e| e.ready && hints(e).iter().any(|name| **name == *own));
            (!near.is_empty()).then_some(near)
        };
        hinted(|endpoint| &endpoint.for_nodes, Some(&host.node_name))
            .or_else(|| hinted(|endpoint| &endpoint.for_zones, host.zone.as_deref()))
            .unwrap_or_else(|| self.select(|_| true))
    }

    pub fn all(&self) -> Vec<SocketAddr> {
        self.matching(|_| true)
    }

    /// The endpoints that existing flows may stay with.
    pub fn serving(&self) -> Vec<SocketAddr> {
        self.matching(|endpoint| endpoint.ready || endpoint.serving)
    }

    pub fn ready_on(&self, host: &Host) -> Vec<SocketAddr> {
        self.matching(|e| e.ready && e.node_name.as_deref().is_some_and(|node| host.runs(node)))
    }

    /// The endpoints whose own connections pass this node's rules. One that names no node may be among them.
    pub fn possible_clients(&self, host: &Host) -> Vec<SocketAddr> {
        self.matching(|e| e.node_name.as_deref().is_none_or(|node| host.runs(node)))
    }

    /// Sorted, and each once.
    fn matching(&self, wanted: impl Fn(&Endpoint) -> bool) -> Vec<SocketAddr> {
        let matching = self.usable.iter().filter(|(_, endpoint)| wanted(endpoint));
        let mut addresses: Vec<_> = matching.map(|(address, _)| *address).collect();
        addresses.sort_unstable();
        addresses.dedup();
        addresses
    }
}
