//! Chooses the address ranges of a new cluster, so that they collide neither with the machine's networks nor with another cluster's.

use agent::network::host_routes::{PRIVATE, Routes};
use ipnet::Ipv4Net;

use crate::address::ranges::{DEFAULT_PODS, DEFAULT_SERVICES};

/// `services` is the cluster's Service range. The default if no range is free.
pub fn for_pods(routes: &Routes, services: &str) -> Ipv4Net {
    let is_routed = |range| routes.0.iter().any(|route| route.overlaps(range));
    let services = settings::ranges::list(services);
    let has_services = |range: Ipv4Net| {
        services
            .iter()
            .any(|it| settings::ranges::overlap(*it, range.into()))
    };

    upwards(DEFAULT_PODS)
        .find(|range| !is_routed(*range) && !has_services(*range))
        .unwrap_or(DEFAULT_PODS)
}

/// No route shows another cluster's Services, so one free range is skipped for each lower pod range that an agent of this machine uses.
pub fn for_services(routes: &Routes) -> Ipv4Net {
    let own_pods = for_pods(routes, &DEFAULT_SERVICES.to_string());
    let is_another_clusters =
        |range: &Ipv4Net| routes.0.iter().any(|it| it.is_own && it.overlaps(*range));
    let others = upwards(DEFAULT_PODS)
        .take_while(|range| *range < own_pods)
        .filter(is_another_clusters);

    let mut free =
        upwards(DEFAULT_SERVICES).filter(|range| routes.service_conflicts(*range).next().is_none());
    free.nth(others.count()).unwrap_or(DEFAULT_SERVICES)
}

/// The ranges of the default's size, from the default on.
fn upwards(default: Ipv4Net) -> impl Iterator<Item = Ipv4Net> {
    let all = PRIVATE.subnets(default.prefix_len()).into_iter().flatten();
    all.filter(move |range| *range >= default)
}

#[cfg(test)]
mod tests {
    use agent::network::host_routes::Route;

    use super::*;

    #[test]
    fn ranges_that_the_machine_routes_are_skipped() {
        let route = |route: &str| {
            let (interface, range) = route.split_once('=').unwrap();
            Route {
                interface: interface.into(),
                destination: range.parse().unwrap(),
                has_gateway: false,
                is_own: interface.starts_with("reckon"),
            }
        };
        // The routes, and the second byte of the pod range and of the Service range.
        for (table, pods, services) in [
            ("", 44, 96),
            ("eth0=0.0.0.0/0 vpn=10.0.0.0/8", 44, 96),
            ("eth0=10.47.1.0/24", 48, 96),
            ("reckon1=10.44.0.0/24 eth0=10.48.0.0/13", 56, 97),
            ("a=10.32.0.0/11 b=10.64.0.0/11", 100, 96),
            ("a=10.96.0.0/12", 44, 112),
            ("a=10.0.0.0/9", 132, 128),
            ("a=10.0.0.0/9 b=10.128.0.0/9", 44, 96),
        ] {
            let routes = Routes(table.split_whitespace().map(route).collect());

            let service_range = for_services(&routes).to_string();
            let pod_range = for_pods(&routes, &service_range).to_string();

            assert_eq!(service_range, format!("10.{services}.0.0/16"), "{table}");
            assert_eq!(pod_range, format!("10.{pods}.0.0/14"), "{table}");
        }
    }
}
