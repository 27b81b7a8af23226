//! The flags of the virtual IP: parsing, inheritance at a join, and the checks that need no privileges.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Result, bail};
use server::config::VirtualIp;

use crate::address::{self, ranges};
use crate::cli::join::Membership;

#[derive(clap::Args)]
pub struct VirtualIpArgs {
    /// A free address of the servers' subnet, which the leader holds and announces. Certificates and kubeconfigs use it. 'none' turns it
    /// off [default: that of the cluster when this server joined]
    #[arg(long, value_name = "ADDRESS", value_parser = parse)]
    virtual_ip: Option<Choice>,
    /// The network interface for the virtual IP [default: the one whose subnet contains it]
    #[arg(long, value_name = "NAME")]
    virtual_ip_interface: Option<String>,
}

/// An address, or `none`.
#[derive(Clone, Copy)]
struct Choice(Option<IpAddr>);

impl VirtualIpArgs {
    pub fn given(&self) -> Option<IpAddr> {
        self.virtual_ip?.0
    }

    /// From the flag, else from the server that accepted the join. `ranges`: the pod and Service ranges.
    pub fn resolve(
        &self,
        membership: &Option<Membership>,
        (advertise, listen): (&str, SocketAddr),
        ranges: [&str; 2],
    ) -> Result<Option<VirtualIp>> {
        let inherited = || {
            let mut theirs = membership.as_ref()?.flags.iter().flatten();
            let address = theirs.find_map(|flag| flag.strip_prefix("--virtual-ip="))?;
            parse(address).ok()
        };
        let Some(Choice(Some(address))) = self.virtual_ip.or_else(inherited) else {
            if self.virtual_ip.is_none() && self.virtual_ip_interface.is_some() {
                bail!("--virtual-ip-interface needs --virtual-ip");
            }
            return Ok(None);
        };
        check(address, advertise, listen, ranges)?;
        Ok(Some(VirtualIp {
            address,
            interface: self.virtual_ip_interface.clone(),
        }))
    }
}

fn check(ip: IpAddr, advertise: &str, listen: SocketAddr, ranges: [&str; 2]) -> Result<()> {
    if address::host_of(advertise).parse() == Ok(ip) {
        bail!("the virtual IP {ip} is this server's own address: choose one that no machine has");
    }
    let mut ranges = ranges.into_iter().flat_map(ranges::list);
    if let Some(range) = ranges.find(|range| range.contains(&ip)) {
        bail!("the virtual IP {ip} is in the pod or Service range {range}");
    }
    if !listen.ip().is_unspecified() || (ip.is_ipv6() && listen.is_ipv4()) {
        let all = if ip.is_ipv6() { "[::]" } else { "0.0.0.0" };
        bail!(
            "a server that listens on {listen} cannot serve the virtual IP {ip}: use --listen {all}:{}",
            listen.port()
        );
    }
    Ok(())
}

fn parse(text: &str) -> Result<Choice, String> {
    if text == "none" {
        return Ok(Choice(None));
    }
    let bare = text.trim_matches(['[', ']']);
    let Ok(ip) = bare.parse::<IpAddr>().map(|ip| ip.to_canonical()) else {
        return Err(
            "expected an IP address without a port or a prefix length, or 'none'".to_owned(),
        );
    };
    let is_link_local = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    if ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() || is_link_local {
        return Err(format!("clients cannot connect to {ip}"));
    }
    Ok(Choice(Some(ip)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_that_cannot_work_are_refused() {
        for (text, listen, expected) in [
            ("10.0.0.10", "0.0.0.0:6443", ""),
            ("10.0.0.10", "[::]:6443", ""),
            ("[2001:db8::10]", "[::]:6443", ""),
            ("none", "10.0.0.1:6443", ""),
            ("10.0.0.10/24", "0.0.0.0:6443", "without a port or a prefix"),
            ("10.0.0.10:6443", "0.0.0.0:6443", "without a port"),
            ("127.0.0.2", "0.0.0.0:6443", "cannot connect"),
            ("fe80::1", "[::]:6443", "cannot connect"),
            ("10.0.0.1", "0.0.0.0:6443", "own address"),
            ("10.96.0.9", "0.0.0.0:6443", "range 10.96.0.0/16"),
            ("10.0.0.10", "10.0.0.1:7443", "--listen 0.0.0.0:7443"),
            ("2001:db8::10", "0.0.0.0:6443", "--listen [::]:6443"),
        ] {
            let checked = parse(text).and_then(|Choice(ip)| {
                let (listen, ranges) = (listen.parse().unwrap(), ["none", "10.96.0.0/16"]);
                let checked = ip.map_or(Ok(()), |ip| check(ip, "10.0.0.1:6443", listen, ranges));
                checked.map_err(|error| error.to_string())
            });
            let error = checked.err().unwrap_or_default();
            let is_right = error.contains(expected) && error.is_empty() == expected.is_empty();
            assert!(is_right, "{text}: {error}");
        }
    }
}
