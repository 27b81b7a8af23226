//! The ports on which the host's own programs listen, such as SSH's, and the Services that ask for them.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::net::IpAddr;

use super::service::Endpoints;
use crate::cluster::{Cluster, ObjectName, Protocol, Service, ServiceType};
use crate::family::Family;

/// The kernel's tables of sockets, each with the state of a socket that accepts any client.
const TABLES: [(&str, Protocol, &str); 4] = [
    ("tcp", Protocol::Tcp, "0A"),
    ("tcp6", Protocol::Tcp, "0A"),
    ("udp", Protocol::Udp, "07"),
    ("udp6", Protocol::Udp, "07"),
];

pub type Ports = BTreeSet<(Protocol, u16)>;

pub struct Listeners(Vec<(IpAddr, Protocol, u16)>);

/// The Services that may be served at a node's own address.
pub fn exposed(cluster: &Cluster) -> impl Iterator<Item = (&ObjectName, &Service)> {
    let services = cluster
        .services
        .iter()
        .map(|(name, service)| (name, &**service));
    services.filter(|(_, service)| {
        service.service_type == ServiceType::LoadBalancer || !service.external_ips.is_empty()
    })
}

impl Listeners {
    pub fn read() -> io::Result<Self> {
        let mut found = Vec::new();
        for (table, protocol, listening) in TABLES {
            let file = match File::open(format!("/proc/thread-self/net/{table}")) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                file => file?,
            };
            for line in BufReader::new(file).lines().skip(1) {
                match Vec::from_iter(line?.split_whitespace().take(4))[..] {
                    [_, local, _, state] if state == listening => {
                        found.extend(parse(local).map(|(address, port)| (address, protocol, port)))
                    }
                    // The connections, of which there may be very many, follow the listeners.
                    _ if protocol == Protocol::Tcp => break,
                    _ => {}
                }
            }
        }
        Ok(Self(found))
    }

    /// A listener that is the Service's own endpoint, such as an ingress controller on the host's network, is no conflict.
    pub fn conflicts(&self, cluster: &Cluster, node_addresses: &BTreeSet<IpAddr>) -> Ports {
        let reachable = self
            .0
            .iter()
            .filter(|(address, ..)| address.is_unspecified() || node_addresses.contains(address));
        let listening = Ports::from_iter(reachable.map(|(_, protocol, port)| (*protocol, *port)));
        let mut conflicts = Ports::new();
        for (name, service) in exposed(cluster) {
            for port in service
                .ports
                .iter()
                .filter(|port| listening.contains(&(port.protocol, port.port)))
            {
                let mut endpoints = Family::ALL
                    .into_iter()
                    .flat_map(|family| Endpoints::of(cluster, name, port, family).all());
                if !endpoints.any(|it| it.port() == port.port && node_addresses.contains(&it.ip()))
                {
                    conflicts.insert((port.protocol, port.port));
                }
            }
        }
        conflicts
    }
}

/// `0100007F:0016`: the address is in 32-bit words of the machine's byte order.
fn parse(text: &str) -> Option<(IpAddr, u16)> {
    let (address, port) = text.split_once(':')?;
    let word = |at| {
        Some(
            u32::from_str_radix(address.get(at..at + 8)?, 16)
                .ok()?
                .to_ne_bytes(),
        )
    };
    let bytes = (0..address.len())
        .step_by(8)
        .map(word)
        .collect::<Option<Vec<_>>>()?
        .concat();
    let address = match <[u8; 4]>::try_from(bytes) {
        Ok(bytes) => IpAddr::from(bytes),
        Err(bytes) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical(),
    };
    Some((address, u16::from_str_radix(port, 16).ok()?))
}
