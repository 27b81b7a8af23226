//! Matches on addresses and ports in `nft`'s syntax. Where nothing could match, a function returns no match at all.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use types::network_policy::{Peer, Port, PortNumber};

use super::sets::Sets;
use crate::family::Family;

/// As Kubernetes and nftables spell them.
const PROTOCOLS: [(&str, &str); 3] = [("TCP", "tcp"), ("UDP", "udp"), ("SCTP", "sctp")];

impl Sets {
    /// `field` is `saddr` or `daddr`.
    pub(super) fn addresses(
        &mut self,
        family: Family,
        field: &str,
        addresses: &BTreeSet<IpAddr>,
    ) -> Option<String> {
        let addresses = addresses.iter().filter(|address| family.has(**address));
        let addresses = self.operand(family.address_type(), addresses.map(IpAddr::to_string))?;
        Some(format!("{} {field} {addresses}", family.keyword()))
    }

    /// A packet from one of the addresses to the same one.
    pub(super) fn loops(&mut self, family: Family, addresses: &BTreeSet<IpAddr>) -> Option<String> {
        let (ip, kind) = (family.keyword(), family.address_type());
        let addresses = addresses.iter().filter(|address| family.has(**address));
        let pairs = self.operand(
            &format!("{kind} . {kind}"),
            addresses.map(|address| format!("{address} . {address}")),
        )?;
        Some(format!("{ip} saddr . {ip} daddr {pairs}"))
    }

    /// One match for all blocks among the peers.
    pub(super) fn blocks(&mut self, family: Family, field: &str, peers: &[Peer]) -> Option<String> {
        let ranges = peers.iter().filter_map(|peer| match peer {
            Peer::Block { cidr, except } => block(family, cidr, except),
            Peer::Pods(_) => None,
        });
        let ranges =
            merged(ranges.flatten().collect())
                .into_iter()
                .map(|(first, last)| match family {
                    Family::V4 => range(
                        Ipv4Addr::from_bits(first as u32),
                        Ipv4Addr::from_bits(last as u32),
                    ),
                    Family::V6 => range(Ipv6Addr::from_bits(first), Ipv6Addr::from_bits(last)),
                });
        let ranges = self.operand(family.address_type(), ranges)?;
        Some(format!("{} {field} {ranges}", family.keyword()))
    }

    /// One match for each protocol that has ports by number.
    pub(super) fn port_ranges(&mut self, ports: &[Port]) -> Vec<String> {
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
            let ranges = ranges.into_iter().map(|(first, last)| range(first, last));
            Some(format!(
                "{keyword} dport {}",
                self.operand("inet_service", ranges)?
            ))
        };
        PROTOCOLS.into_iter().filter_map(of_protocol).collect()
    }

    /// One match for each protocol among these destinations.
    pub(super) fn pod_ports(
        &mut self,
        family: Family,
        ports: &BTreeSet<(String, IpAddr, u16)>,
    ) -> Vec<String> {
        let (ip, kind) = (
            family.keyword(),
            format!("{} . inet_service", family.address_type()),
        );
        let of_protocol = |(protocol, keyword): (&str, &str)| {
            let ports = ports.iter();
            let ports = ports.filter(|(own, address, _)| own == protocol && family.has(*address));
            let ports = self.operand(
                &kind,
                ports.map(|(_, address, number)| format!("{address} . {number}")),
            )?;
            Some(format!("{ip} daddr . {keyword} dport {ports}"))
        };
        PROTOCOLS.into_iter().filter_map(of_protocol).collect()
    }
}

/// The first and last address of each part of a block between its exceptions. A block with an unreadable exception matches nothing.
fn block(family: Family, cidr: &str, except: &[String]) -> Option<Vec<(u128, u128)>> {
    let bounds = |cidr: IpNet| match cidr {
        _ if !family.has(cidr.addr()) => None,
        IpNet::V4(cidr) => Some((
            cidr.network().to_bits().into(),
            cidr.broadcast().to_bits().into(),
        )),
        IpNet::V6(cidr) => Some((cidr.network().to_bits(), cidr.broadcast().to_bits())),
    };
    let (mut next, last) = bounds(cidr.parse().ok()?)?;
    let except: Option<Vec<IpNet>> = except.iter().map(|except| except.parse().ok()).collect();
    let mut parts = Vec::new();
    for (from, to) in merged(except?.into_iter().filter_map(bounds).collect()) {
        if from > next {
            parts.push((next, last.min(from - 1)));
        }
        if to >= last {
            return Some(parts);
        }
        next = next.max(to + 1);
    }
    parts.push((next, last));
    Some(parts)
}

/// The intervals of a set must not overlap.
fn merged<T: Ord + Copy>(ranges: BTreeSet<(T, T)>) -> Vec<(T, T)> {
    let mut merged: Vec<(T, T)> = Vec::new();
    for (first, last) in ranges {
        match merged.last_mut() {
            Some((_, end)) if first <= *end => *end = last.max(*end),
            _ => merged.push((first, last)),
        }
    }
    merged
}

fn range<T: PartialEq + Display>(first: T, last: T) -> String {
    if first == last {
        first.to_string()
    } else {
        format!("{first}-{last}")
    }
}
