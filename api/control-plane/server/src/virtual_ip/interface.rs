//! The network interface that carries the virtual IP: finding it, and adding and removing the address by netlink.

use futures::TryStreamExt;
use ipnet::IpNet;
use nix::errno::Errno;
use nix::net::if_::{if_indextoname, if_nametoindex};
use rtnetlink::packet_route::address::{AddressAttribute, AddressHeaderFlags, AddressMessage};
use rtnetlink::{AddressMessageBuilder, Handle};
use serde::{Deserialize, Serialize};
use std::io;
use std::net::IpAddr;
use tokio_util::task::AbortOnDropHandle;

/// The kernel removes an address up to a second after its lifetime.
const LIFETIME_S: u32 = 2;
const DUMP_ATTEMPTS: usize = 10;

pub(super) struct Interface {
    name: String,
    netlink: Handle,
    _connection: AbortOnDropHandle<()>,
}

/// One of this host's addresses.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Assigned {
    interface: u32,
    network: IpNet,
    is_permanent: bool,
}

pub(super) const NO_SUBNET: &str = "it is in no subnet of this host. Choose a free address of the servers' subnet, set \
    --virtual-ip-interface, or start with '--virtual-ip none'";

/// The handle works until the second value is dropped.
fn connect() -> io::Result<(Handle, AbortOnDropHandle<()>)> {
    let (connection, netlink, _) = rtnetlink::new_connection()?;
    let connection = async {
        if let Err(error) = connection.await {
            tracing::warn!(%error, "the netlink connection failed");
        }
    };
    let connection = tokio::spawn(tasks::finite("netlink", connection));
    Ok((netlink, AbortOnDropHandle::new(connection)))
}

/// This host's addresses, without the virtual IP and those of pods' links, which come and go.
pub(super) async fn assigned() -> io::Result<Vec<Assigned>> {
    let (netlink, _connection) = connect()?;
    let messages = addresses(&netlink).await.map_err(to_io)?;

    let is_stable = |it: &Assigned| {
        let is_link_local =
            matches!(it.network, IpNet::V6(network) if network.addr().is_unicast_link_local());
        !is_link_local && (it.is_permanent || it.network != IpNet::from(it.network.addr()))
    };
    Ok(messages
        .iter()
        .filter_map(Assigned::of)
        .filter(is_stable)
        .collect())
}

impl Interface {
    /// Without a `name`, it is the one whose subnet contains the address.
    pub async fn find(address: IpAddr, name: Option<&str>) -> io::Result<Self> {
        let (netlink, connection) = connect()?;
        let messages = addresses(&netlink).await.map_err(to_io)?;
        let assigned = Vec::from_iter(messages.iter().filter_map(Assigned::of));

        let on_link = on_link(address, &assigned).map_err(io::Error::other)?;
        let name = match (name, on_link) {
            (Some(name), _) => name.to_owned(),
            (None, Some(index)) => if_indextoname(index)?.to_string_lossy().into_owned(),
            (None, None) => return Err(io::Error::other(NO_SUBNET)),
        };
        Ok(Self {
            name,
            netlink,
            _connection: connection,
        })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Adds the address, or restarts its lifetime.
    pub async fn renew(&self, address: IpAddr) -> io::Result<()> {
        // An address that is not preferred is never the source of the host's own IPv6 connections.
        let mut message = self.message(address)?.lifetimes(0, LIFETIME_S).build();
        if address.is_ipv6() {
            // Duplicate address detection would find the former holder.
            message.header.flags = AddressHeaderFlags::NoDad;
        }

        let request = self.netlink.address().replace(message);
        request.execute().await.map_err(to_io)
    }

    /// Succeeds also if the interface does not have the address.
    pub async fn remove(&self, address: IpAddr) -> io::Result<()> {
        let message = self.message(address)?.build();
        let removed = self.netlink.address().del(message).execute().await;
        match removed.map_err(to_io) {
            Err(error) if error.raw_os_error() == Some(Errno::EADDRNOTAVAIL as i32) => Ok(()),
            removed => removed,
        }
    }

    /// The address is a /32 or /128, so it changes no route. The index is looked up each time, because an interface can be re-created.
    fn message(&self, address: IpAddr) -> io::Result<AddressMessageBuilder<IpAddr>> {
        let index = if_nametoindex(self.name.as_str())
            .map_err(|_| io::Error::other(format!("there is no interface {}", self.name)))?;
        let prefix = IpNet::from(address).prefix_len();
        Ok(AddressMessageBuilder::<IpAddr>::new()
            .ifindex(index)
            .address(address, prefix))
    }
}

/// The host's addresses. They are dumped again if they changed meanwhile.
async fn addresses(netlink: &Handle) -> Result<Vec<AddressMessage>, rtnetlink::Error> {
    for _ in 0..DUMP_ATTEMPTS {
        match netlink.address().dump().execute().try_collect().await {
            Err(rtnetlink::Error::IncompleteDump) => {}
            result => return result,
        }
    }
    Err(rtnetlink::Error::IncompleteDump)
}

impl Assigned {
    fn of(message: &AddressMessage) -> Option<Self> {
        let address = message.attributes.iter().find_map(|it| match it {
            AddressAttribute::Address(address) => Some(*address),
            _ => None,
        })?;
        Some(Self {
            interface: message.header.index,
            network: IpNet::new(address, message.header.prefix_len).ok()?,
            is_permanent: message.header.flags.contains(AddressHeaderFlags::Permanent),
        })
    }
}

/// The interface with the smallest subnet that contains the address. Fails if the address cannot be moved between hosts.
pub(super) fn on_link(address: IpAddr, assigned: &[Assigned]) -> Result<Option<u32>, &'static str> {
    let is_leftover = |it: &Assigned| it.network == IpNet::from(address) && !it.is_permanent;
    let others = || assigned.iter().filter(|it| !is_leftover(it));
    if others().any(|it| it.network.addr() == address) {
        return Err("it is one of this host's own addresses. Choose one that no machine has");
    }
    let subnets = others().filter(|it| it.network.contains(&address));
    let Some(subnet) = subnets.max_by_key(|it| it.network.prefix_len()) else {
        return Ok(None);
    };
    let network = subnet.network;
    if address == network.network() || (address.is_ipv4() && address == network.broadcast()) {
        return Err("it is the subnet's network or broadcast address");
    }
    Ok(Some(subnet.interface))
}

fn to_io(error: rtnetlink::Error) -> io::Error {
    match error {
        rtnetlink::Error::NetlinkError(message) => message.to_io(),
        other => io::Error::other(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interface_is_that_of_the_smallest_subnet() {
        let assigned = [
            (2, "10.0.0.1/16", true),
            (3, "10.0.1.1/24", false),
            (3, "10.0.1.10/32", false),
            (3, "10.0.1.11/32", true),
            (4, "2001:db8::1/64", true),
        ]
        .map(|(interface, network, is_permanent)| Assigned {
            interface,
            network: network.parse().unwrap(),
            is_permanent,
        });
        for (address, expected) in [
            ("10.0.0.10", Ok(Some(2))),
            // Left by a server that was killed.
            ("10.0.1.10", Ok(Some(3))),
            ("2001:db8::10", Ok(Some(4))),
            ("10.1.0.10", Ok(None)),
            ("10.0.0.1", Err(())),
            // The host's own, from DHCP.
            ("10.0.1.1", Err(())),
            ("10.0.1.11", Err(())),
            ("10.0.1.0", Err(())),
            ("10.0.1.255", Err(())),
        ] {
            let found = on_link(address.parse().unwrap(), &assigned);
            assert_eq!(found.map_err(drop), expected, "{address}");
        }
    }
}
