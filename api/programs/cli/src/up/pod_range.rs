//! Chooses the pod range of a new cluster, so that it collides neither with the machine's networks nor with another cluster's pods.

use std::net::Ipv4Addr;

use agent::network::HostRoute;
use ipnet::Ipv4Net;
use server::Config;

/// Ranges are taken from this one. A route that covers all of it, such as a VPN's, leaves no choice and is ignored.
const PRIVATE: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 8);
/// The names of the agents' interfaces start with this.
const OWN_INTERFACES: &str = "reckon";

pub struct Choice {
    pub range: Ipv4Net,
    /// A range was skipped because another cluster's agent uses it.
    pub is_beside_another_cluster: bool,
}

/// The first range of the default's size, from the default upwards, that overlaps neither the Service range nor a route.
/// The default if there is none.
pub fn choose(routes: &[HostRoute]) -> Choice {
    let parse = |range: &str| range.parse::<Ipv4Net>().expect("the constant is a CIDR");
    let (default, services) = (parse(Config::CLUSTER_CIDR), parse(Config::SERVICE_CIDR));
    let mut taken: Vec<(&str, Ipv4Net)> = routes
        .iter()
        .map(|it| (&*it.interface, it.destination))
        .collect();
    taken.retain(|(_, range)| !range.contains(&PRIVATE));
    taken.push(("", services));
    let overlap = |one: &Ipv4Net, other: &Ipv4Net| one.contains(other) || other.contains(one);
    let candidates = PRIVATE.subnets(default.prefix_len()).into_iter().flatten();
    let range = candidates
        .filter(|range| *range >= default)
        .find(|range| !taken.iter().any(|(_, other)| overlap(range, other)))
        .unwrap_or(default);
    let is_beside_another_cluster = taken.iter().any(|(interface, other)| {
        interface.starts_with(OWN_INTERFACES) && (default..range).contains(other)
    });
    Choice {
        range,
        is_beside_another_cluster,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_that_the_machine_routes_are_skipped() {
        let route = |route: &str| {
            let (interface, range) = route.split_once('=').unwrap();
            HostRoute {
                interface: interface.into(),
                destination: range.parse().unwrap(),
                metric: 0,
            }
        };
        for (routes, expected, is_beside) in [
            ("", "10.44.0.0/14", false),
            ("eth0=0.0.0.0/0 vpn=10.0.0.0/8", "10.44.0.0/14", false),
            ("eth0=10.47.1.0/24", "10.48.0.0/14", false),
            (
                "reckon1=10.44.0.0/24 eth0=10.48.0.0/13",
                "10.56.0.0/14",
                true,
            ),
            ("a=10.32.0.0/11 b=10.64.0.0/11", "10.100.0.0/14", false),
            ("a=10.0.0.0/9 b=10.128.0.0/9", "10.44.0.0/14", false),
        ] {
            let choice = choose(&routes.split_whitespace().map(route).collect::<Vec<_>>());
            let found = (&*choice.range.to_string(), choice.is_beside_another_cluster);
            assert_eq!(found, (expected, is_beside), "{routes}");
        }
    }
}
