//! This machine's name and addresses, and the parsing of the hosts and URLs that flags give.

pub mod ranges;

pub use client::address::{DEFAULT_PORT, host_of, server_url, wildcard_for};

use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs, UdpSocket};

use agent::network::{HostRoute, main_table};
use anyhow::{Context, Result, bail};
use rustls_pki_types::DnsName;

/// In lower case.
pub fn hostname() -> Result<String> {
    let name = nix::unistd::gethostname().context("failed to read the host name; set --name")?;
    Ok(name.to_string_lossy().to_lowercase())
}

/// Each interface's name with each of its IPv4 addresses.
pub fn local() -> Result<Vec<(String, Ipv4Addr)>> {
    let interfaces =
        nix::ifaddrs::getifaddrs().context("failed to list this machine's addresses")?;
    let addresses = interfaces.filter_map(|interface| {
        let address = interface.address?.as_sockaddr_in()?.ip();
        Some((interface.interface_name, address))
    });
    Ok(addresses.collect())
}

/// The IPv4 address of the interface with the default route; without such a route, the only address that is not loopback.
pub fn primary() -> Result<IpAddr> {
    let routes = main_table().unwrap_or_default();
    choose_primary(&routes, local()?).map(IpAddr::from)
}

fn choose_primary(
    routes: &[HostRoute],
    mut addresses: Vec<(String, Ipv4Addr)>,
) -> Result<Ipv4Addr> {
    addresses.retain(|(_, address)| !address.is_loopback() && !address.is_link_local());
    let defaults = routes.iter().filter(|it| it.destination.prefix_len() == 0);
    let defaults = defaults.filter_map(|route| {
        let (_, address) = addresses
            .iter()
            .find(|(name, _)| *name == route.interface)?;
        Some((route.metric, *address))
    });
    match (defaults.min(), &addresses[..]) {
        (Some((_, address)), _) | (None, &[(_, address)]) => Ok(address),
        _ => bail!("this machine has no default route, and does not have exactly one IPv4 address"),
    }
}

/// The source address of this machine's route to a server. Sends nothing to it.
pub fn towards(server_url: &str) -> Result<IpAddr> {
    let find = || -> Result<IpAddr> {
        let url = url::Url::parse(server_url)?;
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let mut last = anyhow::anyhow!("{host} does not resolve to an address");
        for server in (host, url.port().unwrap_or(443)).to_socket_addrs()? {
            let any = if server.is_ipv4() {
                "0.0.0.0:0"
            } else {
                "[::]:0"
            };
            let socket = UdpSocket::bind(any);
            match socket.and_then(|socket| socket.connect(server).and(socket.local_addr())) {
                Ok(own) => return Ok(own.ip()),
                Err(error) => last = error.into(),
            }
        }
        Err(last)
    };
    find().with_context(|| format!("failed to find a route to {server_url}"))
}

/// The default of `--listen`. A machine without IPv6 may still advertise the IPv6 address of a proxy.
pub fn default_listener(advertised: &str) -> SocketAddr {
    let wildcard = wildcard_for(advertised);
    match UdpSocket::bind((wildcard, 0)) {
        Ok(_) => (wildcard, DEFAULT_PORT).into(),
        Err(_) => (Ipv4Addr::UNSPECIFIED, DEFAULT_PORT).into(),
    }
}

/// The address at which this machine reaches its own listener.
pub fn of_listener(listen: SocketAddr) -> SocketAddr {
    if listen.ip().is_unspecified() {
        (Ipv4Addr::LOCALHOST, listen.port()).into()
    } else {
        listen
    }
}

pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// `HOST[:PORT]` as `host:port`.
pub fn with_port(text: &str, default_port: u16) -> Result<String> {
    let bare = text.trim_matches(['[', ']']);
    let (host, port) = match text.rsplit_once(':') {
        Some((_, port)) if bare.parse::<IpAddr>().is_err() => (host_of(text), port.parse().ok()),
        _ => (bare, Some(default_port)),
    };
    let port = port.filter(|port| *port > 0);
    match (host.parse::<IpAddr>(), DnsName::try_from(host), port) {
        (Ok(ip), _, _) if ip.is_unspecified() => bail!("other machines cannot connect to {ip}"),
        (Ok(ip), _, Some(port)) => Ok(SocketAddr::new(ip, port).to_string()),
        (_, Ok(_), Some(port)) => Ok(format!("{}:{port}", host.to_lowercase())),
        _ => bail!("'{text}' is not HOST or HOST:PORT"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_primary_address_is_that_of_the_best_default_route() {
        let route = |interface: &str, destination: &str, metric: u32| HostRoute {
            interface: interface.into(),
            destination: destination.parse().unwrap(),
            metric,
        };
        let (all, half) = ("0.0.0.0/0", "0.0.0.0/1");
        let addresses = [("lo", "127.0.0.1"), ("a", "10.0.0.1"), ("b", "10.0.1.1")]
            .map(|(name, address)| (name.to_owned(), address.parse().unwrap()));
        // The routes, how many of the addresses the machine has, and the choice.
        for (routes, count, expected) in [
            (vec![route("b", all, 0)], 3, Some("10.0.1.1")),
            (
                vec![route("a", all, 9), route("b", all, 1)],
                3,
                Some("10.0.1.1"),
            ),
            (
                vec![route("a", half, 0), route("b", all, 1)],
                3,
                Some("10.0.1.1"),
            ),
            (vec![], 2, Some("10.0.0.1")),
            (vec![], 3, None),
            (vec![], 1, None),
        ] {
            let chosen = choose_primary(&routes, addresses[..count].to_vec());
            let chosen = chosen.ok().map(|address| address.to_string());
            assert_eq!(chosen.as_deref(), expected, "{routes:?}");
        }
    }

    #[test]
    fn advertised_addresses() {
        for (text, expected) in [
            ("10.0.0.1", Some("10.0.0.1:6443")),
            ("10.0.0.1:7", Some("10.0.0.1:7")),
            ("API.example.com", Some("api.example.com:6443")),
            ("fd00::1", Some("[fd00::1]:6443")),
            ("[fd00::1]:7", Some("[fd00::1]:7")),
            ("0.0.0.0", None),
            ("host:0", None),
            ("host:port", None),
            ("https://host:7", None),
            ("", None),
        ] {
            assert_eq!(with_port(text, 6443).ok().as_deref(), expected, "{text}");
        }
    }
}
