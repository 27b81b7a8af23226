//! The cluster's ranges of pod and Service addresses, as they concern this machine: its routes, and its server's certificate.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use agent::network::host_routes::{Route, Routes};
use anyhow::{Context, Result};
use ipnet::Ipv4Net;
use settings::ranges::{self, list};

/// `ranges::PODS` and `ranges::SERVICES`.
pub const DEFAULT_PODS: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 44, 0, 0), 14);
pub const DEFAULT_SERVICES: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 96, 0, 0), 16);

/// A default range that the host routes elsewhere.
pub struct RoutedDefault {
    flag: &'static str,
    range: Ipv4Net,
    route: Route,
}

impl RoutedDefault {
    pub fn remedy(&self) -> String {
        format!("set {} to a range that your networks do not use", self.flag)
    }
}

impl fmt::Display for RoutedDefault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { flag, range, route } = self;
        write!(
            f,
            "the default of {flag}, {range}, overlaps this machine's route to {route}"
        )
    }
}

/// The arguments are the two flags. A range that a flag gives is not checked.
pub async fn routed_default(
    cluster_cidr: Option<&str>,
    service_cidr: Option<&str>,
) -> Result<Option<RoutedDefault>> {
    let routes = Routes::read()
        .await
        .context("failed to read this machine's routes")?;
    let found = |flag, range, route: &Route| RoutedDefault {
        flag,
        range,
        route: route.clone(),
    };

    if cluster_cidr.is_none()
        && let Some(route) = routes.conflicts(DEFAULT_PODS).next()
    {
        return Ok(Some(found("--cluster-cidr", DEFAULT_PODS, route)));
    }
    if service_cidr.is_none()
        && let Some(route) = routes.service_conflicts(DEFAULT_SERVICES).next()
    {
        return Ok(Some(found("--service-cidr", DEFAULT_SERVICES, route)));
    }
    Ok(None)
}

/// The address of the Service `default/kubernetes`, unless it is the default one, which every server's certificate names.
pub fn api_address(service_cidr: &str) -> Option<String> {
    let first = |ranges: &str| {
        Some(match list(ranges).first()?.network() {
            IpAddr::V4(network) => IpAddr::V4((network.to_bits() | 1).into()),
            IpAddr::V6(network) => IpAddr::V6((network.to_bits() | 1).into()),
        })
    };
    let own = first(service_cidr).filter(|own| Some(*own) != first(ranges::SERVICES));
    own.map(|address| address.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_the_servers() {
        assert_eq!(DEFAULT_PODS.to_string(), ranges::PODS);
        assert_eq!(DEFAULT_SERVICES.to_string(), ranges::SERVICES);
    }

    #[test]
    fn only_another_first_range_moves_the_api() {
        assert_eq!(api_address("10.96.0.0/12,fd00::/112"), None);
        assert_eq!(api_address("fd00::/112").unwrap(), "fd00::1");
    }
}
