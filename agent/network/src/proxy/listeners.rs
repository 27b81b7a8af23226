//! The ports on which the host's own programs listen, such as SSH's, and the Services that ask for them.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::net::{IpAddr, SocketAddr};

use procfs::FromReadSI;
use procfs::net::{TcpNetEntries, UdpNetEntries, UdpState};

use super::service::Endpoints;
use crate::cluster::{Cluster, ObjectName, Protocol, Service, ServiceType};
use crate::family::Family;

/// The state of a listening TCP socket, as the kernel prints it.
const LISTEN: &str = " 0A ";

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
        let mut add =
            |protocol, at: SocketAddr| found.push((at.ip().to_canonical(), protocol, at.port()));
        for name in ["tcp", "tcp6"] {
            // The connections, of which there may be very many, follow the listeners.
            let TcpNetEntries(sockets) = read_table_while(name, |line| line.contains(LISTEN))?;
            sockets
                .iter()
                .for_each(|it| add(Protocol::Tcp, it.local_address));
        }
        for name in ["udp", "udp6"] {
            let UdpNetEntries(sockets) = read_table_while(name, |_| true)?;
            let unconnected = sockets.iter().filter(|it| it.state == UdpState::Close);
            unconnected.for_each(|it| add(Protocol::Udp, it.local_address));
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

/// A table of sockets, up to the first row that is not wanted. A kernel without IPv6 lacks some tables, which count as empty.
fn read_table_while<T: FromReadSI>(name: &str, is_wanted: fn(&str) -> bool) -> io::Result<T> {
    let file = match File::open(format!("/proc/thread-self/net/{name}")) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        file => Some(BufReader::new(file?)),
    };
    let mut text = String::new();
    for line in file.into_iter().flat_map(BufRead::lines) {
        let line = line?;
        if !text.is_empty() && !is_wanted(&line) {
            break;
        }
        text.extend([line.as_str(), "\n"]);
    }
    T::from_read(text.as_bytes(), procfs::current_system_info()).map_err(io::Error::other)
}
