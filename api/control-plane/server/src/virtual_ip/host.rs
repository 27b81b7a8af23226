//! What decides whether a machine can hold a virtual IP, as data, so that any server can judge a new one for all.

use super::interface::{self, Assigned, NO_SUBNET, on_link};
use crate::Config;
use rustix::thread::{CapabilitySet, capabilities};
use serde::{Deserialize, Serialize};
use settings::{Settings, ranges};
use std::io;
use std::net::{IpAddr, SocketAddr};

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Host {
    listen: SocketAddr,
    advertise: String,
    /// `--virtual-ip-interface` is given, so the address needs no subnet.
    has_interface: bool,
    has_privileges: bool,
    assigned: Vec<Assigned>,
}

impl Host {
    pub async fn read(config: &Config) -> io::Result<Self> {
        let needed = CapabilitySet::NET_ADMIN | CapabilitySet::NET_RAW;
        Ok(Self {
            listen: config.listen,
            advertise: config.advertise.clone(),
            has_interface: config.virtual_ip_interface.is_some(),
            has_privileges: capabilities(None)?.effective.contains(needed),
            assigned: interface::assigned().await?,
        })
    }

    /// `settings` have the address ranges.
    pub fn check(&self, address: IpAddr, settings: &Settings) -> Result<(), String> {
        check_listener(address, &self.advertise, self.listen, settings)?;
        if on_link(address, &self.assigned)?.is_none() && !self.has_interface {
            return Err(NO_SUBNET.to_owned());
        }
        if !self.has_privileges {
            return Err(needs_privileges(address));
        }
        Ok(())
    }
}

pub(super) fn needs_privileges(address: IpAddr) -> String {
    format!(
        "the virtual IP {address} needs root, or the capabilities CAP_NET_ADMIN and CAP_NET_RAW"
    )
}

/// The checks that need nothing of the machine.
pub(super) fn check_listener(
    ip: IpAddr,
    advertise: &str,
    listen: SocketAddr,
    settings: &Settings,
) -> Result<(), String> {
    if advertise
        .parse::<SocketAddr>()
        .is_ok_and(|own| own.ip() == ip)
    {
        return Err(format!(
            "the virtual IP {ip} is this server's own address: choose one that no machine has"
        ));
    }

    let own = [settings.cluster_cidr(), settings.service_cidr()];
    let mut own = own.iter().flat_map(|it| ranges::list(it));
    if let Some(range) = own.find(|range| range.contains(&ip)) {
        return Err(format!(
            "the virtual IP {ip} is in the pod or Service range {range}"
        ));
    }

    if !listen.ip().is_unspecified() || (ip.is_ipv6() && listen.is_ipv4()) {
        let all = if ip.is_ipv6() { "[::]" } else { "0.0.0.0" };
        return Err(format!(
            "a server that listens on {listen} cannot serve the virtual IP {ip}: use --listen {all}:{}",
            listen.port()
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_that_cannot_work_are_refused() {
        for (ip, listen, expected) in [
            ("10.0.0.10", "0.0.0.0:6443", ""),
            ("10.0.0.10", "[::]:6443", ""),
            ("2001:db8::10", "[::]:6443", ""),
            ("10.0.0.1", "0.0.0.0:6443", "own address"),
            ("10.96.0.9", "0.0.0.0:6443", "range 10.96.0.0/16"),
            ("10.0.0.10", "10.0.0.1:7443", "--listen 0.0.0.0:7443"),
            ("2001:db8::10", "0.0.0.0:6443", "--listen [::]:6443"),
        ] {
            let checked = check_listener(
                ip.parse().unwrap(),
                "10.0.0.1:6443",
                listen.parse().unwrap(),
                &Settings::default(),
            );
            let error = checked.err().unwrap_or_default();
            let is_right = error.contains(expected) && error.is_empty() == expected.is_empty();
            assert!(is_right, "{ip}: {error}");
        }
    }
}
