//! The range of Service addresses, and the random choice of a free member of a range.

use ipnet::IpNet;
use kinds::resources::networking::servicecidr::is_usable;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::Range;
use types::error::StatusError;

/// Random draws before the range is searched in order.
const DRAWS: usize = 32;
/// As in Kubernetes, the start of a large range is left to Services that name their address.
const STATIC_BAND: u64 = 256;
/// Of a larger range, only so many addresses are allocated at random.
const MAX_DYNAMIC: u64 = 1 << 32;

/// The first value that `try_one` accepts: among some random offsets, then among all from a random start.
pub(super) fn pick<T>(
    range: Range<u64>,
    draw: impl Fn(u64) -> u64,
    try_one: impl Fn(u64) -> Option<T>,
) -> Option<T> {
    let len = range.end.saturating_sub(range.start);
    if len == 0 {
        return None;
    }
    let drawn = (0..DRAWS).find_map(|_| try_one(range.start + draw(len)));
    drawn.or_else(|| {
        let first = draw(len);
        (0..len).find_map(|step| try_one(range.start + (first + step) % len))
    })
}

/// A CIDR without host bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AddressRange(pub IpNet);

impl AddressRange {
    pub fn parse(cidr: &str) -> Result<Self, StatusError> {
        let range = cidr.parse::<IpNet>().ok().filter(|range| is_usable(*range));
        range.map(|range| Self(range.trunc())).ok_or_else(|| {
            StatusError::internal(&format!(
                "the service CIDR {cidr:?} is neither an IPv4 range between /8 and /30 nor an IPv6 range between /48 and /126"
            ))
        })
    }

    /// The servers' own ranges, which are separated by commas. There is at least one.
    pub fn parse_all(cidrs: &str) -> Result<Vec<Self>, StatusError> {
        cidrs.split(',').map(Self::parse).collect()
    }

    pub fn is_ipv6(self) -> bool {
        self.0.addr().is_ipv6()
    }

    /// The network address and IPv4's broadcast address are excluded.
    pub fn holds(self, address: IpAddr) -> bool {
        self.0.contains(&address)
            && address != self.0.network()
            && (self.is_ipv6() || address != self.0.broadcast())
    }

    /// The offsets that may be allocated at random. Offset 1 is the API's own Service.
    pub fn dynamic(self) -> Range<u64> {
        let host_bits = self.0.max_prefix_len() - self.0.prefix_len();
        let size = 1_u64.checked_shl(host_bits.into());
        let size = size.map_or(MAX_DYNAMIC, |size| size.min(MAX_DYNAMIC));
        let first = if size >= 4 * STATIC_BAND {
            STATIC_BAND
        } else {
            2
        };
        first..size - 1
    }

    pub fn at(self, offset: u64) -> IpAddr {
        match self.0.network() {
            IpAddr::V4(network) => Ipv4Addr::from_bits(network.to_bits() + offset as u32).into(),
            IpAddr::V6(network) => {
                Ipv6Addr::from_bits(network.to_bits() + u128::from(offset)).into()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_excludes_its_network_and_broadcast_addresses() {
        let range = AddressRange::parse("10.96.0.0/16").unwrap();
        let rows = [
            ("10.96.0.0", false),
            ("10.96.0.1", true),
            ("10.96.255.254", true),
            ("10.96.255.255", false),
            ("10.97.0.0", false),
            ("10.95.255.255", false),
        ];
        for (address, holds) in rows {
            assert_eq!(range.holds(address.parse().unwrap()), holds, "{address}");
        }
        assert_eq!(
            (range.dynamic(), range.at(256).to_string()),
            (256..65_535, "10.96.1.0".to_owned())
        );
        assert_eq!(AddressRange::parse("10.0.0.0/28").unwrap().dynamic(), 2..15);
        for bad in ["", "10.0.0.0", "10.0.0.0/31", "fd00::/127", "x/16"] {
            assert_eq!(
                AddressRange::parse(bad).map_err(|error| error.code),
                Err(500),
                "{bad}"
            );
        }
    }

    #[test]
    fn an_ipv6_range_has_no_broadcast_address() {
        let range = AddressRange::parse("fd00::/112").unwrap();
        for (address, holds) in [
            ("fd00::", false),
            ("fd00::ffff", true),
            ("fd00::1:0", false),
            ("0.0.0.1", false),
        ] {
            assert_eq!(range.holds(address.parse().unwrap()), holds, "{address}");
        }
        assert_eq!(range.at(256).to_string(), "fd00::100");
        assert_eq!(
            AddressRange::parse("fd00::/48").unwrap().dynamic().start,
            256
        );
    }

    #[test]
    fn the_last_free_offset_is_found() {
        let rows = [(0..10, Some(7)), (0..7, None), (5..5, None)];
        for (range, expected) in rows {
            assert_eq!(
                pick(
                    range,
                    |end| 3 % end,
                    |offset| (offset == 7).then_some(offset)
                ),
                expected
            );
        }
    }
}
