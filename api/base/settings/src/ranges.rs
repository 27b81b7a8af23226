//! The cluster's ranges of pod and Service addresses. Each is one CIDR, or an IPv4 and an IPv6 one separated by a comma.

use ipnet::IpNet;
use std::ops::RangeInclusive;

/// The default pod range: room for 1,024 nodes of a /24 each.
pub const PODS: &str = "10.44.0.0/14";
/// The default Service range.
pub const SERVICES: &str = "10.96.0.0/16";
/// As the pod range: Nodes get no pod CIDR, because the network plugin has addresses of its own.
pub const NO_PODS: &str = "none";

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
    if text == NO_PODS {
        return Ok(text.to_owned());
    }
    parse(text, PODS, "pods", |range| {
        let node = if range.addr().is_ipv4() { 24 } else { 64 };
        (range.prefix_len() > node)
            .then(|| format!("each node gets a /{node}, so the range must be at least that large"))
    })
}

pub fn service_cidr(text: &str) -> Result<String, String> {
    parse(text, SERVICES, "Services", |range| {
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

/// Why the two ranges cannot be combined.
#[derive(Debug, thiserror::Error)]
pub enum Mismatch {
    #[error(
        "--cluster-cidr has no range of the IP family of the Service range {0}: give --cluster-cidr and --service-cidr the same families"
    )]
    Family(IpNet),
    #[error("--cluster-cidr {pods} overlaps the Service range {services}")]
    Overlap { pods: IpNet, services: IpNet },
    #[error("--service-cidr needs an IPv4 range before {0}, because --cluster-cidr has one")]
    Order(IpNet),
}

/// Checks the two flags against each other. `None` stands for the default.
pub fn check(cluster_cidr: Option<&str>, service_cidr: Option<&str>) -> Result<(), Mismatch> {
    let pods = list(cluster_cidr.unwrap_or(PODS));
    let services = list(service_cidr.unwrap_or(SERVICES));
    let same_family = |a: &IpNet, b: &IpNet| a.addr().is_ipv4() == b.addr().is_ipv4();

    for &services in services.iter().filter(|_| !pods.is_empty()) {
        match pods.iter().find(|pods| same_family(pods, &services)) {
            None => return Err(Mismatch::Family(services)),
            Some(&pods) if overlap(pods, services) => {
                return Err(Mismatch::Overlap { pods, services });
            }
            Some(_) => {}
        }
    }
    match (pods.first(), services.first()) {
        (Some(pods), Some(services)) if !same_family(pods, services) => {
            Err(Mismatch::Order(*services))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_flag_is_validated() {
        for valid in [
            PODS,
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
}
