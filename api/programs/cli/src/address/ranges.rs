//! The cluster's ranges of pod and Service addresses: `--cluster-cidr` and `--service-cidr`.
//!
//! Each is one CIDR, or an IPv4 and an IPv6 one separated by a comma. The servers' configuration holds that text.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;

use agent::network::host_routes::{Route, Routes};
use anyhow::{Context, Result, bail};
use ipnet::{IpNet, Ipv4Net};
use server::Config;

/// `Config::CLUSTER_CIDR` and `Config::SERVICE_CIDR`.
pub const DEFAULT_PODS: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 44, 0, 0), 14);
pub const DEFAULT_SERVICES: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 96, 0, 0), 16);

/// "This network", loopback, link-local, and multicast with the reserved addresses above it; then IPv6's.
const UNUSABLE_RANGES: [&str; 7] = [
    "0.0.0.0/8",
    "127.0.0.0/8",
    "169.254.0.0/16",
    "224.0.0.0/3",
    "::/8",
    "fe80::/10",
    "ff00::/8",
];

pub fn cluster_cidr(text: &str) -> Result<String, String> {
    if text == Config::NO_CLUSTER_CIDR {
        return Ok(text.to_owned());
    }
    parse(text, Config::CLUSTER_CIDR, "pods", |range| {
        let node = if range.addr().is_ipv4() { 24 } else { 64 };
        (range.prefix_len() > node)
            .then(|| format!("each node gets a /{node}, so the range must be at least that large"))
    })
}

pub fn service_cidr(text: &str) -> Result<String, String> {
    parse(text, Config::SERVICE_CIDR, "Services", |range| {
        let lengths: RangeInclusive<u8> = match range {
            IpNet::V4(_) => 8..=30,
            IpNet::V6(_) => 48..=126,
        };
        let (shortest, longest) = (lengths.start(), lengths.end());
        (!lengths.contains(&range.prefix_len()))
            .then(|| format!("{range} must be between a /{shortest} and a /{longest}"))
    })
}

/// Returns the canonical text. `wrong_size` says why a range is too small or too large.
fn parse(
    text: &str,
    example: &str,
    users: &str,
    wrong_size: fn(IpNet) -> Option<String>,
) -> Result<String, String> {
    let ranges = text.split(',').map(|range| range.trim().parse::<IpNet>());
    let ranges: Result<Vec<IpNet>, _> = ranges.collect();
    let ranges = ranges.map_err(|_| format!("expected a CIDR such as {example}"))?;
    if !matches!(ranges[..], [_] | [IpNet::V4(_), IpNet::V6(_)]) {
        return Err("expected one range, or an IPv4 range and then an IPv6 range".to_owned());
    }
    for &range in &ranges {
        if let Some(why) = wrong_size(range) {
            return Err(why);
        }
        if range != range.trunc() {
            let meant = range.trunc();
            return Err(format!("host bits are set: did you mean {meant}?"));
        }
        let mut unusable = UNUSABLE_RANGES.into_iter().flat_map(list);
        if let Some(other) = unusable.find(|other| overlap(range, *other)) {
            return Err(format!("it overlaps {other}, which {users} cannot use"));
        }
    }
    Ok(Vec::from_iter(ranges.iter().map(IpNet::to_string)).join(","))
}

pub fn list(ranges: &str) -> Vec<IpNet> {
    ranges.split(',').flat_map(str::parse).collect()
}

pub fn overlap(a: IpNet, b: IpNet) -> bool {
    a.contains(&b) || b.contains(&a)
}

/// Checks the two flags against each other. `None` stands for the default.
pub fn check(cluster_cidr: Option<&str>, service_cidr: Option<&str>) -> Result<()> {
    let pods = list(cluster_cidr.unwrap_or(Config::CLUSTER_CIDR));
    let services = list(service_cidr.unwrap_or(Config::SERVICE_CIDR));
    let same_family = |a: &IpNet, b: &IpNet| a.addr().is_ipv4() == b.addr().is_ipv4();
    for service in services.iter().filter(|_| !pods.is_empty()) {
        match pods.iter().find(|pods| same_family(pods, service)) {
            None => bail!(
                "--cluster-cidr has no range of the IP family of the Service range {service}: give --cluster-cidr and --service-cidr the same families"
            ),
            Some(pods) if overlap(*pods, *service) => {
                bail!("--cluster-cidr {pods} overlaps the Service range {service}")
            }
            Some(_) => {}
        }
    }
    if let (Some(pods), Some(service)) = (pods.first(), services.first())
        && !same_family(pods, service)
    {
        bail!(
            "--service-cidr needs an IPv4 range before {service}, because --cluster-cidr has one"
        );
    }
    Ok(())
}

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
    let own = first(service_cidr).filter(|own| Some(*own) != first(Config::SERVICE_CIDR));
    own.map(|address| address.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_the_servers() {
        assert_eq!(DEFAULT_PODS.to_string(), Config::CLUSTER_CIDR);
        assert_eq!(DEFAULT_SERVICES.to_string(), Config::SERVICE_CIDR);
    }

    #[test]
    fn each_flag_is_validated() {
        for valid in [
            Config::CLUSTER_CIDR,
            "192.168.7.0/24",
            "fd00::/48",
            "10.97.0.0/16,fd00::/64",
        ] {
            assert_eq!(cluster_cidr(valid).unwrap(), valid);
        }
        assert_eq!(
            service_cidr("10.96.0.0/16, FD00:0::/112").unwrap(),
            "10.96.0.0/16,fd00::/112"
        );
        for (parsed, cause) in [
            (cluster_cidr("10.44.0.0"), "expected a CIDR"),
            (
                cluster_cidr("fd00::/48,10.44.0.0/16"),
                "and then an IPv6 range",
            ),
            (
                cluster_cidr("10.44.0.0/16,10.45.0.0/16"),
                "and then an IPv6 range",
            ),
            (cluster_cidr("10.44.0.0/25"), "at least that large"),
            (cluster_cidr("fd00::/80"), "each node gets a /64"),
            (cluster_cidr("10.44.0.1/16"), "did you mean 10.44.0.0/16"),
            (cluster_cidr("127.1.0.0/16"), "pods cannot use"),
            (service_cidr("fe80::/112"), "Services cannot use"),
            (service_cidr("10.96.0.0/31"), "between a /8 and a /30"),
        ] {
            let error = parsed.unwrap_err();
            assert!(error.contains(cause), "{cause}: {error}");
        }
    }

    #[test]
    fn the_flags_must_fit_each_other() {
        let dual = Some("10.44.0.0/14,fd00:44::/56");
        for (pods, services, cause) in [
            (None, None, ""),
            (dual, None, ""),
            (dual, Some("10.96.0.0/16,fd00:96::/112"), ""),
            (Some("fd00:44::/56"), Some("fd00:96::/112"), ""),
            (Some("10.0.0.0/8"), None, "overlaps the Service range"),
            (Some("10.96.7.0/24"), None, "overlaps the Service range"),
            (
                dual,
                Some("10.96.0.0/16,fd00:44::/112"),
                "overlaps the Service range",
            ),
            (
                None,
                Some("10.96.0.0/16,fd00:96::/112"),
                "the same families",
            ),
            (Some("fd00:44::/56"), None, "the same families"),
            (dual, Some("fd00:96::/112"), "needs an IPv4 range"),
        ] {
            match check(pods, services) {
                Ok(()) => assert_eq!(cause, "", "{pods:?} {services:?}"),
                Err(error) => assert!(
                    !cause.is_empty() && error.to_string().contains(cause),
                    "{error}"
                ),
            }
        }
    }

    #[test]
    fn only_another_first_range_moves_the_api() {
        assert_eq!(api_address("10.96.0.0/12,fd00::/112"), None);
        assert_eq!(api_address("fd00::/112").unwrap(), "fd00::1");
    }
}
