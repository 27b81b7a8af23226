//! The range of Service addresses, and the random choice of a free member of a range.

use crate::error::StatusError;
use crate::resources::networking::servicecidr::PREFIX_LENGTHS;
use std::net::Ipv4Addr;
use std::ops::Range;

/// Random draws before the range is searched in order.
const DRAWS: usize = 32;
/// As in Kubernetes, the start of a large range is left to Services that name their address.
const STATIC_BAND: u64 = 256;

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

/// An IPv4 CIDR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AddressRange {
    network: u32,
    bits: u32,
}

impl AddressRange {
    pub fn parse(cidr: &str) -> Result<Self, StatusError> {
        let read = || {
            let (address, bits) = cidr.split_once('/')?;
            let (address, bits): (Ipv4Addr, u32) = (address.parse().ok()?, bits.parse().ok()?);
            PREFIX_LENGTHS.contains(&bits).then(|| Self {
                network: u32::from(address) & (u32::MAX << (32 - bits)),
                bits,
            })
        };
        read().ok_or_else(|| {
            StatusError::internal(&format!(
                "the service CIDR {cidr:?} is not an IPv4 range between /8 and /30"
            ))
        })
    }

    fn size(self) -> u64 {
        1 << (32 - self.bits)
    }

    /// The network address and the broadcast address are excluded.
    pub fn holds(self, address: Ipv4Addr) -> bool {
        let offset = u64::from(u32::from(address).wrapping_sub(self.network));
        (1..self.size() - 1).contains(&offset)
    }

    /// The offsets that may be allocated at random. Offset 1 is the API's own Service.
    pub fn dynamic(self) -> Range<u64> {
        let first = if self.size() >= 4 * STATIC_BAND {
            STATIC_BAND
        } else {
            2
        };
        first..self.size() - 1
    }

    pub fn at(self, offset: u64) -> Ipv4Addr {
        Ipv4Addr::from(self.network + offset as u32)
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
        for bad in ["", "10.0.0.0", "10.0.0.0/31", "fd00::/108", "x/16"] {
            assert_eq!(
                AddressRange::parse(bad).map_err(|error| error.code),
                Err(500),
                "{bad}"
            );
        }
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
