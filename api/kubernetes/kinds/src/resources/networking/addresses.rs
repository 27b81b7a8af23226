//! The strict formats of IP addresses and CIDRs (KEP-4858). Each check returns Kubernetes' messages, and none for a valid value.

use ipnet::IpNet;
use std::net::IpAddr;
use types::names;

/// The text with the leading zeros of its decimal numbers removed, which some parsers would read as octal.
fn without_leading_zeros(text: &str) -> String {
    fn trim(part: &str) -> &str {
        match part.trim_start_matches('0') {
            "" if !part.is_empty() => "0",
            rest => rest,
        }
    }
    if text.contains(':') {
        text.to_owned()
    } else {
        text.split('.').map(trim).collect::<Vec<_>>().join(".")
    }
}

fn is_mapped(address: IpAddr) -> bool {
    address.to_canonical() != address
}

/// Accepts leading zeros.
pub fn parse_ip(text: &str) -> Option<IpAddr> {
    without_leading_zeros(text).parse().ok()
}

/// Accepts leading zeros, and bits beyond the prefix.
pub fn parse_cidr(text: &str) -> Option<IpNet> {
    let (address, length) = text.split_once('/')?;
    let length = length.parse().ok().filter(|_| !length.starts_with('+'))?;
    IpNet::new(parse_ip(address)?, length).ok()
}

pub fn ip(text: &str) -> Vec<String> {
    let message = match parse_ip(text) {
        None => return names::ip(""),
        Some(_) if without_leading_zeros(text) != text => "must not have leading 0s",
        Some(address) if is_mapped(address) => "must not be an IPv4-mapped IPv6 address",
        Some(_) => return Vec::new(),
    };
    vec![message.to_owned()]
}

pub fn cidr(text: &str) -> Vec<String> {
    let (address, length) = text.split_once('/').unwrap_or_default();
    let message = match parse_cidr(text) {
        None => return names::cidr(""),
        Some(_)
            if [address, length]
                .iter()
                .any(|part| without_leading_zeros(part) != *part) =>
        {
            "must not have leading 0s in IP or prefix length"
        }
        Some(network) if is_mapped(network.addr()) => "must not have an IPv4-mapped IPv6 address",
        Some(network) if network.trunc() != network => {
            "must not have bits set beyond the prefix length"
        }
        Some(_) => return Vec::new(),
    };
    vec![message.to_owned()]
}

pub fn canonical_ip(text: &str) -> Vec<String> {
    or_not_canonical(
        ip(text),
        text,
        parse_ip(text).map(|address| address.to_string()),
    )
}

pub fn canonical_cidr(text: &str) -> Vec<String> {
    or_not_canonical(
        cidr(text),
        text,
        parse_cidr(text).map(|network| network.to_string()),
    )
}

/// An address with the length of its network's prefix: `10.9.8.7/24`.
pub fn interface_address(text: &str) -> Vec<String> {
    match parse_cidr(text) {
        None => vec![
            "must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)".to_owned(),
        ],
        Some(network) => or_not_canonical(Vec::new(), text, Some(network.to_string())),
    }
}

/// For an accepted address that is not written in its canonical form.
pub fn ip_warning(path: &str, text: &str) -> Option<String> {
    let canonical = parse_ip(text)?.to_canonical().to_string();
    if !ip(text).is_empty() {
        return Some(format!(
            "{path}: non-standard IP address {text:?} is invalid: use {canonical:?}"
        ));
    }

    (canonical != text).then(|| {
        format!(
            "{path}: IPv6 address {text:?} should be in RFC 5952 canonical format ({canonical:?})"
        )
    })
}

/// The same for a CIDR.
pub fn cidr_warning(path: &str, text: &str) -> Option<String> {
    let given = parse_cidr(text)?;
    let canonical = given.trunc().to_string();
    if given.trunc() != given {
        let single = IpNet::from(given.addr());
        return Some(format!(
            "{path}: CIDR value {text:?} is ambiguous in this context (should be {canonical:?} or \"{single}\"?)"
        ));
    }
    if !cidr(text).is_empty() {
        return Some(format!(
            "{path}: non-standard CIDR value {text:?} is invalid: use {canonical:?}"
        ));
    }

    (canonical != text).then(|| {
        format!("{path}: IPv6 CIDR value {text:?} should be in RFC 5952 canonical format ({canonical:?})")
    })
}

fn or_not_canonical(messages: Vec<String>, text: &str, canonical: Option<String>) -> Vec<String> {
    match canonical {
        Some(canonical) if messages.is_empty() && canonical != text => {
            vec![format!("must be in canonical form ({canonical:?})")]
        }
        _ => messages,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::formats::Format;

    #[test]
    fn ambiguous_forms_are_refused() {
        let rows: &[(Format, &str, &str)] = &[
            (ip, "10.0.0.1", ""),
            (ip, "2001:DB8::1", ""),
            (ip, "10.0.0", "must be a valid IP"),
            (ip, "10.0.0.01", "must not have leading 0s"),
            (ip, "::ffff:10.0.0.1", "must not be an IPv4-mapped"),
            (
                canonical_ip,
                "2001:DB8::1",
                "must be in canonical form (\"2001:db8::1\")",
            ),
            (cidr, "0.0.0.0/0", ""),
            (cidr, "10.0.0.0/33", "must be a valid CIDR"),
            (cidr, "10.0.0.0/08", "must not have leading 0s"),
            (cidr, "10.0.0.1/8", "must not have bits set"),
            (cidr, "::ffff:10.0.0.0/104", "must not have an IPv4-mapped"),
            (canonical_cidr, "fd00:0::/64", "must be in canonical form"),
            (interface_address, "10.0.0.1/8", ""),
            (interface_address, "10.0.0.1", "must be a valid address"),
        ];
        for (format, text, expected) in rows {
            let found = format(text).concat();
            assert!(
                found.starts_with(expected) && found.is_empty() == expected.is_empty(),
                "{text}: {found}"
            );
        }
    }
}
