//! Kubernetes' IP address and CIDR libraries.

use crate::budget::Budget;
use crate::error::{Error, failed};
use crate::value::{Outcome, Value};
use encoding::go::go_quote;
use ipnet::IpNet;
use std::net::IpAddr;

pub(super) const SIGNATURES: &[&str] = &[
    "ip(string) -> net.IP",
    "cidr(string) -> net.CIDR",
    "isIP isCIDR ip.isCanonical(string) -> bool",
    "family(self net.IP) -> int",
    "isUnspecified isLoopback isLinkLocalMulticast isLinkLocalUnicast isGlobalUnicast(self net.IP) -> bool",
    "containsIP(self net.CIDR, T) -> bool for net.IP string",
    "containsCIDR(self net.CIDR, T) -> bool for net.CIDR string",
    "ip(self net.CIDR) -> net.IP",
    "isMask(self net.CIDR) -> bool",
    "masked(self net.CIDR) -> net.CIDR",
    "prefixLength(self net.CIDR) -> int",
];

pub(super) fn call<'a>(name: &str, arguments: &[Value<'a>], budget: &mut Budget) -> Outcome<'a> {
    use Value::*;
    budget.charge(arguments.iter().map(Value::text_bytes).sum())?;
    Ok(match (name, arguments) {
        ("ip", [String(text)]) => Ip(parse_ip(text)?),
        ("cidr", [String(text)]) => Cidr(parse_cidr(text)?),
        ("isIP", [String(text)]) => Bool(parse_ip(text).is_ok()),
        ("isCIDR", [String(text)]) => Bool(parse_cidr(text).is_ok()),
        ("ip.isCanonical", [String(text)]) => Bool(parse_ip(text)?.to_string() == **text),
        ("family", [Ip(address)]) => Int(if address.is_ipv4() { 4 } else { 6 }),
        ("isUnspecified", [Ip(address)]) => Bool(address.is_unspecified()),
        ("isLoopback", [Ip(address)]) => Bool(address.is_loopback()),
        ("isLinkLocalMulticast", [Ip(IpAddr::V4(address))]) => {
            Bool(address.octets()[..3] == [224, 0, 0])
        }
        ("isLinkLocalMulticast", [Ip(IpAddr::V6(address))]) => {
            Bool(address.segments()[0] & 0xff0f == 0xff02)
        }
        ("isLinkLocalUnicast", [Ip(address)]) => Bool(is_link_local(address)),
        ("isGlobalUnicast", [Ip(address)]) => Bool(is_global_unicast(address)),
        ("containsIP", [Cidr(network), Ip(address)]) => Bool(network.contains(address)),
        ("containsIP", [Cidr(network), String(text)]) => Bool(network.contains(&parse_ip(text)?)),
        ("containsCIDR", [Cidr(network), Cidr(other)]) => Bool(network.contains(other)),
        ("containsCIDR", [Cidr(network), String(text)]) => {
            Bool(network.contains(&parse_cidr(text)?))
        }
        ("ip", [Cidr(network)]) => Ip(network.addr()),
        ("isMask", [Cidr(network)]) => Bool(*network == network.trunc()),
        ("masked", [Cidr(network)]) => Cidr(network.trunc()),
        ("prefixLength", [Cidr(network)]) => Int(network.prefix_len().into()),
        _ => return Err(Error::NoOverload),
    })
}

fn parse_ip(text: &str) -> Result<IpAddr, Error> {
    let quoted = || go_quote(text);
    match text.parse::<IpAddr>() {
        Ok(address) if address.to_canonical() == address => Ok(address),
        Ok(_) => Err(failed(format!(
            "IPv4-mapped IPv6 address {} is not allowed",
            quoted()
        ))),
        Err(_) if text.contains('%') => Err(failed(format!(
            "IP address {} with zone value is not allowed",
            quoted()
        ))),
        Err(error) => Err(failed(format!(
            "IP Address {} parse error during conversion from string: {error}",
            quoted()
        ))),
    }
}

fn parse_cidr(text: &str) -> Result<IpNet, Error> {
    let invalid = |cause: &str| {
        failed(format!(
            "network address parse error during conversion from string: {cause}"
        ))
    };
    let (address, bits) = text.rsplit_once('/').ok_or_else(|| invalid("no '/'"))?;
    let address = parse_ip(address).map_err(|error| invalid(&error.to_string()))?;
    let length = bits
        .parse::<u8>()
        .ok()
        .filter(|length| length.to_string() == bits);
    let network = length.and_then(|length| IpNet::new(address, length).ok());
    network.ok_or_else(|| invalid("prefix length out of range"))
}

fn is_link_local(address: &IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    }
}

/// As in Go, private addresses are global too.
fn is_global_unicast(address: &IpAddr) -> bool {
    !(address.is_unspecified()
        || address.is_loopback()
        || address.is_multicast()
        || is_link_local(address)
        || matches!(address, IpAddr::V4(address) if address.is_broadcast()))
}
