//! From the `host:port` that a member advertises to the address at which pods reach it, in the family of the first Service range.

use crate::config::Config;
use futures::FutureExt;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

const REFRESH_EVERY: Duration = Duration::from_secs(30);
const RETRY_EVERY: Duration = Duration::from_secs(5);
/// How long a first lookup may delay the endpoints of the other members.
const FIRST_LOOKUP_WAIT: Duration = Duration::from_secs(5);

/// Looks names up in the background, so that a slow DNS server does not keep a dead member listed.
pub(super) struct Resolver {
    loopback: Loopback,
    names: BTreeMap<String, Name>,
}

/// What replaces a loopback address, which inside a pod is the pod itself.
#[derive(Clone, Copy)]
struct Loopback {
    pod_facing_ip: Option<IpAddr>,
    listen: IpAddr,
    /// An address that only the default route leads to: the start of the first Service range.
    elsewhere: Option<IpAddr>,
}

struct Name {
    /// Kept when a later lookup fails.
    ip: Option<IpAddr>,
    lookup: Option<JoinHandle<io::Result<IpAddr>>>,
    /// Until when its first lookup is waited for. None once that has ended.
    first_until: Option<Instant>,
    next_lookup: Instant,
    failing: bool,
}

impl Resolver {
    pub fn new(config: &Config, service_cidr: &str) -> Self {
        let service_network = service_cidr.split('/').next();
        Self {
            loopback: Loopback {
                pod_facing_ip: config.pod_facing_ip,
                listen: config.listen.ip(),
                elsewhere: service_network.and_then(|network| network.parse().ok()),
            },
            names: BTreeMap::new(),
        }
    }

    pub fn is_ipv6(&self) -> bool {
        self.loopback.is_ipv6()
    }

    /// The port of each advertised address, and its IP if it has one that pods can use. None while a first lookup is under way.
    pub fn resolve(
        &mut self,
        advertised: BTreeSet<&str>,
    ) -> Option<BTreeMap<String, (u16, Option<IpAddr>)>> {
        self.names
            .retain(|address, _| advertised.contains(address.as_str()));
        let now = Instant::now();
        let mut resolved = BTreeMap::new();
        let mut complete = true;
        for address in advertised {
            let name = self
                .names
                .entry(address.to_owned())
                .or_insert_with(|| Name {
                    ip: None,
                    lookup: None,
                    first_until: Some(now + FIRST_LOOKUP_WAIT),
                    next_lookup: now,
                    failing: false,
                });
            name.advance(address, self.loopback, now);
            complete &= name.first_until.is_none_or(|until| until <= now);
            let port = address
                .rsplit_once(':')
                .and_then(|(_, port)| port.parse().ok());
            resolved.extend(port.map(|port| (address.to_owned(), (port, name.ip))));
        }
        complete.then_some(resolved)
    }
}

impl Name {
    fn advance(&mut self, address: &str, loopback: Loopback, now: Instant) {
        let result = match &mut self.lookup {
            None if now < self.next_lookup => return,
            None if address.parse::<SocketAddr>().is_ok() => look_up(address, loopback),
            None => {
                let address = address.to_owned();
                self.lookup = Some(tokio::task::spawn_blocking(move || {
                    look_up(&address, loopback)
                }));
                return;
            }
            Some(lookup) => match lookup.now_or_never() {
                Some(ended) => ended.unwrap_or_else(|error| Err(io::Error::other(error))),
                None => return,
            },
        };
        if let Err(error) = &result
            && !self.failing
        {
            tracing::warn!(address, %error, "failed to find the address at which pods reach a server");
        }
        self.failing = result.is_err();
        self.ip = result.ok().or(self.ip);
        self.next_lookup = now
            + if self.failing {
                RETRY_EVERY
            } else {
                REFRESH_EVERY
            };
        (self.lookup, self.first_until) = (None, None);
    }
}

/// Blocks on DNS unless the host is an IP address.
fn look_up(address: &str, loopback: Loopback) -> io::Result<IpAddr> {
    let found: Vec<IpAddr> = std::net::ToSocketAddrs::to_socket_addrs(address)?
        .map(|address| address.ip())
        .collect();
    // The smallest, because DNS servers rotate their answers.
    if let Some(ip) = found
        .iter()
        .copied()
        .filter(|ip| loopback.is_routable(*ip))
        .min()
    {
        return Ok(ip);
    }
    if !found.iter().any(IpAddr::is_loopback) {
        let family = if loopback.is_ipv6() { "IPv6" } else { "IPv4" };
        return Err(io::Error::other(format!("it has no {family} address")));
    }
    loopback.replacement().ok_or_else(|| {
        io::Error::other(
            "it is a loopback address; listen on and advertise an address that the nodes can reach",
        )
    })
}

impl Loopback {
    fn is_ipv6(self) -> bool {
        self.elsewhere.is_some_and(|ip| ip.is_ipv6())
    }

    fn is_routable(self, ip: IpAddr) -> bool {
        ip.is_ipv6() == self.is_ipv6() && !ip.is_loopback() && !ip.is_unspecified()
    }

    /// A member at a loopback address runs on this machine. Debian also resolves a machine's own name to 127.0.1.1.
    fn replacement(self) -> Option<IpAddr> {
        let ip = match self.pod_facing_ip {
            Some(ip) => ip,
            None if self.listen.is_unspecified() => self.primary_address()?,
            None => self.listen,
        };
        self.is_routable(ip).then_some(ip)
    }

    /// Connecting a UDP socket chooses a source address and sends nothing.
    fn primary_address(self) -> Option<IpAddr> {
        let any = if self.is_ipv6() {
            IpAddr::V6(Ipv6Addr::UNSPECIFIED)
        } else {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED)
        };
        let socket = UdpSocket::bind((any, 0)).ok()?;
        socket.connect((self.elsewhere?, 443)).ok()?;
        Some(socket.local_addr().ok()?.ip())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv6_cluster_lists_only_ipv6_addresses() {
        let loopback = Loopback {
            pod_facing_ip: None,
            listen: "2001:db8::1".parse().unwrap(),
            elsewhere: "fd00::".parse().ok(),
        };
        assert_eq!(
            look_up("[2001:db8::1]:6443", loopback).unwrap(),
            loopback.listen
        );
        let error = look_up("192.0.2.7:6443", loopback).unwrap_err();
        assert_eq!(error.to_string(), "it has no IPv6 address");
    }

    #[tokio::test]
    async fn advertised_addresses_become_addresses_that_pods_can_reach() {
        // advertised, pod-facing IP, listen IP, expected
        let rows = [
            (
                "192.0.2.7:6443",
                Some("192.0.2.9"),
                "0.0.0.0",
                Some("192.0.2.7"),
            ),
            (
                "127.0.0.1:6443",
                Some("192.0.2.9"),
                "127.0.0.1",
                Some("192.0.2.9"),
            ),
            (
                "localhost:6443",
                Some("192.0.2.9"),
                "127.0.0.1",
                Some("192.0.2.9"),
            ),
            ("[::1]:6443", Some("192.0.2.9"), "::1", Some("192.0.2.9")),
            ("127.0.1.1:6443", None, "192.0.2.8", Some("192.0.2.8")),
            ("127.0.0.1:6443", None, "127.0.0.1", None),
            ("[2001:db8::1]:6443", Some("192.0.2.9"), "::", None),
        ];
        for (advertised, pod_facing_ip, listen, expected) in rows {
            let loopback = Loopback {
                pod_facing_ip: pod_facing_ip.map(|ip| ip.parse().unwrap()),
                listen: listen.parse().unwrap(),
                elsewhere: None,
            };
            let names = BTreeMap::new();
            let mut resolver = Resolver { loopback, names };
            let resolved = loop {
                match resolver.resolve([advertised].into()) {
                    Some(resolved) => break resolved,
                    None => tokio::time::sleep(Duration::from_millis(5)).await,
                }
            };
            let expected = expected.map(|ip| ip.parse().unwrap());
            assert_eq!(resolved[advertised], (6443, expected), "{advertised}");
        }
    }
}
