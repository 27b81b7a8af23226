//! Finds the routes of a host that lead a cluster's addresses elsewhere. Pods and Services would hide that network, or it would hide them.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::Ipv4Addr;

use ipnet::{IpNet, Ipv4Net};
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::route::{RouteAttribute, RouteMessage, RouteProtocol, RouteType};

use crate::pods::netlink::{Netlink, ROUTE_PROTOCOL, route_destination};

/// The default ranges are in this one. A route that covers all of it, such as a VPN's, leaves no choice and is ignored.
pub const PRIVATE: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 8);
/// The names of the agents' interfaces start with this.
const OWN_INTERFACES: &str = "reckon";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    pub destination: Ipv4Net,
    pub interface: String,
    pub has_gateway: bool,
    /// An agent of any cluster has made it.
    pub is_own: bool,
}

impl Route {
    /// `names` has the interfaces' names by index.
    fn of(message: &RouteMessage, names: &BTreeMap<u32, String>) -> Self {
        let mut route = Self {
            destination: match route_destination(message) {
                Some(IpNet::V4(destination)) => destination,
                _ => Ipv4Net::default(),
            },
            interface: "several interfaces".to_owned(),
            has_gateway: false,
            is_own: message.header.protocol == RouteProtocol::from(ROUTE_PROTOCOL),
        };

        for attribute in &message.attributes {
            match attribute {
                RouteAttribute::Oif(index) if let Some(name) = names.get(index) => {
                    route.is_own |= name.starts_with(OWN_INTERFACES);
                    route.interface.clone_from(name);
                }
                RouteAttribute::Gateway(_) | RouteAttribute::MultiPath(_) => {
                    route.has_gateway = true
                }
                _ => {}
            }
        }
        route
    }

    pub fn overlaps(&self, range: Ipv4Net) -> bool {
        let destination = self.destination;
        !destination.contains(&PRIVATE)
            && (destination.contains(&range) || range.contains(&destination))
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {}", self.destination, self.interface)
    }
}

/// The IPv4 unicast routes of all tables.
#[derive(Debug, Clone, Default)]
pub struct Routes(pub Vec<Route>);

impl Routes {
    pub async fn read() -> io::Result<Self> {
        let netlink = Netlink::connect()?;
        let names = netlink.link_names().await?;
        let messages = netlink.all_routes(AddressFamily::Inet).await?;

        let unicast = messages
            .iter()
            .filter(|it| it.header.kind == RouteType::Unicast);
        Ok(Self(unicast.map(|it| Route::of(it, &names)).collect()))
    }

    /// The routes of others that overlap a range.
    pub fn conflicts(&self, range: Ipv4Net) -> impl Iterator<Item = &Route> {
        self.0
            .iter()
            .filter(move |route| !route.is_own && route.overlaps(range))
    }

    /// The same for the Service range. A host without a default route needs a route for just that range, so that one is no conflict.
    pub fn service_conflicts(&self, range: Ipv4Net) -> impl Iterator<Item = &Route> {
        let has_default = self.0.iter().any(|it| it.destination.prefix_len() == 0);
        self.conflicts(range)
            .filter(move |route| has_default || route.destination != range)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_network_in_the_range_conflicts() {
        let range = "10.96.0.0/16".parse().unwrap();
        // The routes, and those that conflict with the Service range.
        for (table, expected) in [
            ("eth0=0.0.0.0/0 eth0=10.0.0.0/24", ""),
            ("vpn=0.0.0.0/1 vpn=10.0.0.0/8 vpn=8.0.0.0/6", ""),
            ("reckon1=10.96.1.0/24", ""),
            ("eth0=10.96.0.0/16", ""),
            ("eth0=0.0.0.0/0 vpn=10.96.0.0/16", "10.96.0.0/16 on vpn"),
            ("eth1=10.96.7.0/24", "10.96.7.0/24 on eth1"),
            ("eth1=10.0.0.0/9", "10.0.0.0/9 on eth1"),
        ] {
            let routes = table.split(' ').map(|route| {
                let (interface, destination) = route.split_once('=').unwrap();
                Route {
                    destination: destination.parse().unwrap(),
                    interface: interface.into(),
                    has_gateway: false,
                    is_own: interface.starts_with(OWN_INTERFACES),
                }
            });
            let routes = Routes(routes.collect());

            let found = String::from_iter(routes.service_conflicts(range).map(Route::to_string));
            assert_eq!(found, expected, "{table}");
        }
    }
}
