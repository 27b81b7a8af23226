//! The links, addresses, neighbours and routes of the pod network, over rtnetlink.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;

use futures::{Stream, TryStreamExt};
use ipnet::IpNet;
use nix::errno::Errno;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::address::{AddressAttribute, AddressHeaderFlags, AddressMessage};
use rtnetlink::packet_route::link::{InfoKind, LinkAttribute, LinkInfo, LinkMessage};
use rtnetlink::packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage,
};
use rtnetlink::packet_route::route::{
    RouteAddress, RouteAttribute, RouteMessage, RouteMetric, RouteProtocol,
};
use rtnetlink::{
    Handle, LinkBridge, LinkUnspec, LinkVxlan, LinkWireguard, NeighbourMessageBuilder,
    RouteMessageBuilder,
};
use tokio_util::task::AbortOnDropHandle;

/// Linux's traditional VXLAN port, which flannel and k3s use too. WireGuard takes the same, so firewalls need one rule.
pub(super) const TUNNEL_PORT: u16 = 8472;
const VXLAN_ID: u32 = 114;
/// Marks our routes (`ip route show proto 114`). No routing daemon has registered this number.
pub(crate) const ROUTE_PROTOCOL: u8 = 114;
const DUMP_ATTEMPTS: usize = 10;

pub(crate) enum NextHop {
    Gateway(IpAddr),
    Device(u32),
    OnLink { device: u32, peer: IpAddr },
}

pub(crate) struct Netlink {
    handle: Handle,
    _connection: AbortOnDropHandle<()>,
}

impl Netlink {
    pub fn connect() -> io::Result<Self> {
        let (connection, handle, _) = rtnetlink::new_connection()?;
        let connection = async {
            if let Err(error) = connection.await {
                tracing::warn!(%error, "the netlink connection failed");
            }
        };

        Ok(Self {
            handle,
            _connection: AbortOnDropHandle::new(tokio::spawn(tasks::finite("netlink", connection))),
        })
    }

    async fn link(&self, name: &str) -> io::Result<Option<LinkMessage>> {
        let mut links = self.handle.link().dump().match_name(name).execute();
        match links.try_next().await.map_err(to_io) {
            Err(error) if error.raw_os_error() == Some(Errno::ENODEV as i32) => Ok(None),
            other => other,
        }
    }

    /// `None` if there is no such link.
    pub async fn index(&self, name: &str) -> io::Result<Option<u32>> {
        Ok(self.link(name).await?.map(|link| link.header.index))
    }

    /// Returns the index of the link.
    async fn create_link(&self, name: &str, link: LinkMessage) -> io::Result<u32> {
        match self.handle.link().add(link).execute().await.map_err(to_io) {
            // Another agent on this host may have been faster.
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                let message = format!("failed to create the interface {name}: {error}");
                Err(io::Error::new(error.kind(), message))
            }
            _ => match self.link(name).await? {
                Some(link) => Ok(link.header.index),
                None => Err(io::Error::other(format!(
                    "failed to create the interface {name}: another one uses its VXLAN port and id"
                ))),
            },
        }
    }

    async fn change_link(&self, link: LinkMessage) -> io::Result<()> {
        self.handle.link().set(link).execute().await.map_err(to_io)
    }

    pub async fn delete_link(&self, name: &str) -> io::Result<()> {
        let Some(link) = self.link(name).await? else {
            return Ok(());
        };
        let deletion = self.handle.link().del_ifindex(link.header.index);
        deletion.execute().await.map_err(to_io)
    }

    /// A new bridge gets a fixed `mac`. It would otherwise borrow a port's, and change it when that pod goes.
    pub async fn ensure_bridge(&self, name: &str, mac: [u8; 6]) -> io::Result<u32> {
        let index = match self.link(name).await? {
            Some(link) => link.header.index,
            None => {
                let bridge = LinkBridge::new(name).address(mac.to_vec());
                self.create_link(name, bridge.build()).await?
            }
        };
        let up = LinkUnspec::new_with_ifindex(index).up();
        self.change_link(up.build()).await?;
        Ok(index)
    }

    /// `mac` derives from `local`, so a device with another one is of an earlier node address, and is replaced.
    pub async fn ensure_vxlan(
        &self,
        name: &str,
        local: IpAddr,
        mac: [u8; 6],
        mtu: u32,
    ) -> io::Result<u32> {
        let address = LinkAttribute::Address(mac.to_vec());
        let index = match self.link(name).await? {
            Some(link) if link.attributes.contains(&address) => link.header.index,
            _ => {
                self.delete_link(name).await?;
                let vxlan = LinkVxlan::new(name, VXLAN_ID)
                    .port(TUNNEL_PORT)
                    .learning(false)
                    .address(mac.to_vec());
                let vxlan = match local {
                    IpAddr::V4(local) => vxlan.local(local),
                    IpAddr::V6(local) => vxlan.local6(local),
                };
                self.create_link(name, vxlan.build()).await?
            }
        };
        let up = LinkUnspec::new_with_ifindex(index).mtu(mtu).up();
        self.change_link(up.build()).await?;
        Ok(index)
    }

    /// The index of the link, if it is a WireGuard device. One of another kind is deleted.
    pub async fn retain_wireguard(&self, name: &str) -> io::Result<Option<u32>> {
        let is_wireguard = |attribute: &LinkAttribute| matches!(attribute, LinkAttribute::LinkInfo(info) if info.contains(&LinkInfo::Kind(InfoKind::Wireguard)));
        match self.link(name).await? {
            Some(link) if link.attributes.iter().any(is_wireguard) => Ok(Some(link.header.index)),
            _ => self.delete_link(name).await.map(|()| None),
        }
    }

    pub async fn ensure_wireguard(&self, name: &str, mtu: u32) -> io::Result<u32> {
        let index = match self.retain_wireguard(name).await? {
            Some(index) => index,
            None => self
                .create_link(name, LinkWireguard::new(name).build())
                .await
                .map_err(|error| {
                    io::Error::other(format!(
                        "{error}; check that the kernel has the module wireguard"
                    ))
                })?,
        };
        let up = LinkUnspec::new_with_ifindex(index).mtu(mtu).up();
        self.change_link(up.build()).await?;
        Ok(index)
    }

    async fn addresses(&self) -> io::Result<Vec<(IpNet, AddressMessage)>> {
        let all = complete_dump(|| self.handle.address().dump().execute()).await?;
        let parsed = all.into_iter().filter_map(|message| {
            let address = message.attributes.iter().find_map(|found| match found {
                AddressAttribute::Local(address @ IpAddr::V4(_))
                | AddressAttribute::Address(address @ IpAddr::V6(_)) => Some(*address),
                _ => None,
            })?;
            let address = IpNet::new(address, message.header.prefix_len).ok()?;
            Some((address, message))
        });
        Ok(parsed.collect())
    }

    /// The MTU of the interface that has this address.
    pub async fn mtu_at(&self, address: IpAddr) -> io::Result<Option<u32>> {
        let mut addresses = self.addresses().await?.into_iter();
        let Some((_, found)) = addresses.find(|(held, _)| held.addr() == address) else {
            return Ok(None);
        };
        self.mtu_of(found.header.index).await
    }

    /// The MTU of the route to this address. None if there is no route.
    pub async fn mtu_to(&self, address: IpAddr) -> Option<u32> {
        let host = IpNet::from(address);
        let query = RouteMessageBuilder::<IpAddr>::new();
        let query = query.destination_prefix(address, host.prefix_len());
        let mut routes = self.handle.route().lookup(query.build()).ok()?.execute();
        let route = routes.try_next().await.ok()??;
        let mut device = None;
        for attribute in route.attributes {
            match attribute {
                RouteAttribute::Oif(index) => device = Some(index),
                RouteAttribute::Metrics(metrics) => {
                    for metric in metrics {
                        if let RouteMetric::Mtu(mtu) = metric {
                            return Some(mtu);
                        }
                    }
                }
                _ => {}
            }
        }
        self.mtu_of(device?).await.ok()?
    }

    async fn mtu_of(&self, index: u32) -> io::Result<Option<u32>> {
        let request = self.handle.link().dump().match_ifindex(index);
        let link = request.execute().try_next().await.map_err(to_io)?;
        let mut attributes = link.into_iter().flat_map(|link| link.attributes);
        Ok(attributes.find_map(|attribute| match attribute {
            LinkAttribute::Mtu(mtu) => Some(mtu),
            _ => None,
        }))
    }

    pub async fn add_address(&self, link: u32, address: IpNet) -> io::Result<()> {
        let (ip, prefix) = (address.addr(), address.prefix_len());
        let mut request = self.handle.address().replace_ip(link, ip, prefix);
        if ip.is_ipv6() {
            // The address is usable at once, also on a bridge that has no port yet.
            request.message_mut().header.flags = AddressHeaderFlags::NoDad;
        }
        request.execute().await.map_err(to_io)
    }

    pub async fn retain_addresses(
        &self,
        link: u32,
        keep: impl Fn(IpNet) -> bool,
    ) -> io::Result<()> {
        for (address, message) in self.addresses().await? {
            if message.header.index == link && !keep(address) {
                let deletion = self.handle.address().del(message);
                deletion.execute().await.map_err(to_io)?;
            }
        }
        Ok(())
    }

    /// Removes all others but the link-local one, which IPv6 needs.
    pub async fn set_addresses(&self, link: u32, addresses: &[IpNet]) -> io::Result<()> {
        let keep = |held: IpNet| {
            addresses.contains(&held)
                || matches!(held.addr(), IpAddr::V6(held) if held.is_unicast_link_local())
        };
        self.retain_addresses(link, keep).await?;
        for address in addresses {
            self.add_address(link, *address).await.map_err(|error| {
                let message = format!("failed to give the bridge the address {address}: {error}");
                io::Error::new(error.kind(), message)
            })?;
        }
        Ok(())
    }

    /// Frames for the next hop `peer` go to `mac`, and those for `mac` are sent to `host`.
    pub async fn set_vxlan_peer(
        &self,
        device: u32,
        peer: IpAddr,
        mac: [u8; 6],
        host: IpAddr,
    ) -> io::Result<()> {
        let forwarding = NeighbourMessageBuilder::new()
            .family(AddressFamily::Bridge)
            .flags(NeighbourFlags::Own)
            .destination(host);
        let arp = NeighbourMessageBuilder::new().destination(peer);

        for entry in [forwarding, arp] {
            let entry = entry.ifindex(device).link_layer_address(&mac);
            let request = self.handle.neighbour().replace(entry.build());
            request.execute().await.map_err(to_io)?;
        }
        Ok(())
    }

    /// Removes the device's neighbour and forwarding entries for other addresses than these.
    pub async fn retain_neighbours(&self, device: u32, keep: BTreeSet<IpAddr>) -> io::Result<()> {
        for family in [
            AddressFamily::Inet,
            AddressFamily::Inet6,
            AddressFamily::Bridge,
        ] {
            let dump = || {
                self.handle
                    .neighbour()
                    .dump()
                    .match_family(family)
                    .execute()
            };
            for entry in complete_dump(dump).await? {
                let stale = destination(&entry)
                    .is_some_and(|address| !address.is_multicast() && !keep.contains(&address));
                if entry.header.ifindex == device && stale {
                    let deletion = self.handle.neighbour().del(entry);
                    deletion.execute().await.map_err(to_io)?;
                }
            }
        }
        Ok(())
    }

    /// Our routes with this metric, by destination.
    pub async fn routes(&self, metric: u32) -> io::Result<BTreeMap<IpNet, RouteMessage>> {
        let mut ours = self.routes_of(AddressFamily::Inet, metric).await?;
        ours.extend(self.routes_of(AddressFamily::Inet6, metric).await?);
        Ok(ours)
    }

    async fn routes_of(
        &self,
        family: AddressFamily,
        metric: u32,
    ) -> io::Result<BTreeMap<IpNet, RouteMessage>> {
        let mut ours = BTreeMap::new();
        for route in self.all_routes(family).await? {
            if route.header.protocol != RouteProtocol::from(ROUTE_PROTOCOL)
                || !route.attributes.contains(&RouteAttribute::Priority(metric))
            {
                continue;
            }
            ours.extend(route_destination(&route).map(|destination| (destination, route)));
        }
        Ok(ours)
    }

    /// The routes of all tables.
    pub async fn all_routes(&self, family: AddressFamily) -> io::Result<Vec<RouteMessage>> {
        complete_dump(|| self.handle.route().dump().match_family(family).execute()).await
    }

    /// By index.
    pub async fn link_names(&self) -> io::Result<BTreeMap<u32, String>> {
        let links = complete_dump(|| self.handle.link().dump().execute()).await?;

        let names = links.into_iter().filter_map(|link| {
            link.attributes
                .into_iter()
                .find_map(|attribute| match attribute {
                    LinkAttribute::IfName(name) => Some((link.header.index, name)),
                    _ => None,
                })
        });
        Ok(names.collect())
    }

    pub async fn replace_route(&self, to: IpNet, hop: NextHop, metric: u32) -> io::Result<()> {
        let route = RouteMessageBuilder::<IpAddr>::new_static()
            .destination_prefix(to.network(), to.prefix_len())
            .protocol(RouteProtocol::from(ROUTE_PROTOCOL))
            .priority(metric);
        let route = match hop {
            NextHop::Gateway(host) => route.gateway(host),
            NextHop::Device(device) => route.output_interface(device),
            NextHop::OnLink { device, peer } => {
                route.output_interface(device).onlink().gateway(peer)
            }
        };
        let request = self.handle.route().replace(route.build());
        request.execute().await.map_err(to_io)
    }

    pub async fn delete_route(&self, route: RouteMessage) -> io::Result<()> {
        self.handle
            .route()
            .del(route)
            .execute()
            .await
            .map_err(to_io)
    }
}

/// Dumps a table again if it changed meanwhile, as it does whenever a pod starts.
async fn complete_dump<T, S>(dump: impl Fn() -> S) -> io::Result<Vec<T>>
where
    S: Stream<Item = Result<T, rtnetlink::Error>>,
{
    for _ in 0..DUMP_ATTEMPTS {
        match dump().try_collect().await {
            Err(rtnetlink::Error::IncompleteDump) => {}
            result => return result.map_err(to_io),
        }
    }
    Err(to_io(rtnetlink::Error::IncompleteDump))
}

/// `None` for a default route.
pub(crate) fn route_destination(route: &RouteMessage) -> Option<IpNet> {
    let network = route.attributes.iter().find_map(|found| match found {
        RouteAttribute::Destination(RouteAddress::Inet(network)) => Some(IpAddr::V4(*network)),
        RouteAttribute::Destination(RouteAddress::Inet6(network)) => Some(IpAddr::V6(*network)),
        _ => None,
    })?;
    IpNet::new(network, route.header.destination_prefix_length).ok()
}

fn destination(entry: &NeighbourMessage) -> Option<IpAddr> {
    entry.attributes.iter().find_map(|found| match found {
        NeighbourAttribute::Destination(NeighbourAddress::Inet(address)) => {
            Some(IpAddr::V4(*address))
        }
        NeighbourAttribute::Destination(NeighbourAddress::Inet6(address)) => {
            Some(IpAddr::V6(*address))
        }
        // A forwarding entry is of the bridge family, whose addresses are not decoded.
        NeighbourAttribute::Destination(NeighbourAddress::Other(bytes)) => {
            let ipv4 = <[u8; 4]>::try_from(bytes.as_slice()).map(IpAddr::from);
            let ipv6 = <[u8; 16]>::try_from(bytes.as_slice()).map(IpAddr::from);
            ipv4.or(ipv6).ok()
        }
        _ => None,
    })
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
    use std::cell::Cell;

    async fn dump_interrupted(times: usize) -> io::Result<Vec<usize>> {
        let attempts = Cell::new(0);
        complete_dump(|| {
            attempts.set(attempts.get() + 1);
            let mut entries = vec![Ok(attempts.get())];
            if attempts.get() <= times {
                entries.push(Err(rtnetlink::Error::IncompleteDump));
            }
            futures::stream::iter(entries)
        })
        .await
    }

    #[tokio::test]
    async fn an_interrupted_dump_is_discarded_and_repeated() {
        assert_eq!(dump_interrupted(0).await.unwrap(), [1]);
        assert_eq!(dump_interrupted(2).await.unwrap(), [3]);
        assert!(dump_interrupted(DUMP_ATTEMPTS).await.is_err());
    }
}
