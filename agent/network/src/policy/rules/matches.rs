//! Matches on addresses and ports in `nft`'s syntax. Where nothing could match, a function returns no match at all.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;
use types::network_policy::{Port, PortNumber};

use crate::family::Family;

/// As Kubernetes and nftables spell them.
const PROTOCOLS: [(&str, &str); 3] = [("TCP", "tcp"), ("UDP", "udp"), ("SCTP", "sctp")];

/// An anonymous set, which goes with its rule.
fn set(elements: impl Iterator<Item = String>) -> Option<String> {
    let elements = Vec::from_iter(elements);
    (!elements.is_empty()).then(|| format!("{{ {} }}", elements.join(", ")))
}

/// `field` is `saddr` or `daddr`.
pub fn addresses(family: Family, field: &str, addresses: &BTreeSet<IpAddr>) -> Option<String> {
    let addresses = addresses.iter().filter(|address| family.has(**address));
    let addresses = set(addresses.map(IpAddr::to_string))?;
    Some(format!("{} {field} {addresses}", family.keyword()))
}

/// A packet from one of the addresses to the same one.
pub fn to_itself(family: Family, addresses: &BTreeSet<IpAddr>) -> Option<String> {
    let addresses = addresses.iter().filter(|address| family.has(**address));
    let pairs = set(addresses.map(|address| format!("{address} . {address}")))?;
    let ip = family.keyword();
    Some(format!("{ip} saddr . {ip} daddr {pairs}"))
}

/// A block with an unreadable exception matches nothing.
pub fn block(family: Family, field: &str, cidr: &str, except: &[String]) -> Option<String> {
    let parse = |cidr: &str| cidr.parse::<IpNet>().ok().map(|cidr| cidr.trunc());
    let cidr = parse(cidr).filter(|cidr| family.has(cidr.addr()))?;
    let except = except.iter().map(|except| parse(except));
    let mut except = except.collect::<Option<Vec<IpNet>>>()?;
    except.retain(|except| family.has(except.addr()));
    let field = format!("{} {field}", family.keyword());
    // The intervals of a set must not overlap.
    let except = IpNet::aggregate(&except);
    Some(match set(except.iter().map(IpNet::to_string)) {
        Some(except) => format!("{field} {cidr} {field} != {except}"),
        None => format!("{field} {cidr}"),
    })
}

/// One match for each protocol that has ports by number.
pub fn port_ranges(ports: &[Port]) -> Vec<String> {
    let of_protocol = |(protocol, keyword): (&str, &str)| {
        let ports = ports.iter().filter(|port| port.protocol == protocol);
        let ranges = ports.filter_map(|port| match port.number {
            PortNumber::Range(first, last) if first <= last => Some((first, last)),
            _ => None,
        });
        let ranges = merged(ranges.collect());
        if ranges == [(0, u16::MAX)] {
            return Some(format!("meta l4proto {keyword}"));
        }
        let ranges = ranges.into_iter().map(|(first, last)| match first == last {
            true => first.to_string(),
            false => format!("{first}-{last}"),
        });
        Some(format!("{keyword} dport {}", set(ranges)?))
    };
    PROTOCOLS.into_iter().filter_map(of_protocol).collect()
}

fn merged(ranges: BTreeSet<(u16, u16)>) -> Vec<(u16, u16)> {
    let mut merged: Vec<(u16, u16)> = Vec::new();
    for (first, last) in ranges {
        match merged.last_mut() {
            Some((_, end)) if first <= *end => *end = last.max(*end),
            _ => merged.push((first, last)),
        }
    }
    merged
}

/// One match for each protocol among these destinations.
pub fn pod_ports(family: Family, ports: &BTreeSet<(String, IpAddr, u16)>) -> Vec<String> {
    let of_protocol = |(protocol, keyword): (&str, &str)| {
        let ports = ports.iter();
        let ports = ports.filter(|(own, address, _)| own == protocol && family.has(*address));
        let ports = set(ports.map(|(_, address, number)| format!("{address} . {number}")))?;
        let ip = family.keyword();
        Some(format!("{ip} daddr . {keyword} dport {ports}"))
    };
    PROTOCOLS.into_iter().filter_map(of_protocol).collect()
}
