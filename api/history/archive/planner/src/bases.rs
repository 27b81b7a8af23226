//! When an archive gets a new base, so that a restore's time follows the live objects and not all history.

use crate::inventory::Inventory;
use crate::names::SegmentName;

/// The event files since a base are this many times its size before the next is due. That bounds the share of bases in an archive.
const EVENT_BYTES_PER_BASE_BYTE: u64 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// Once the event files since the last base have at least this many bytes, and outweigh that base.
    Due(u64),
    Now,
}

/// The latest revision at which a base may be written. None follows a hold, because a cluster that is restored from it would lack the
/// held history. An expiry relies on that to find the holds in the events since the newest base.
fn limit(archived: u64, hold: Option<u64>) -> u64 {
    hold.map_or(archived, |hold| hold.min(archived))
}

/// The revision of the next base. None: none is due, or there is one already.
pub fn next(inventory: &Inventory, archived: u64, hold: Option<u64>, when: When) -> Option<u64> {
    let limit = limit(archived, hold);
    let newest = inventory.bases.last_key_value();
    let previous = newest.map_or(0, |(revision, _)| *revision);
    if limit <= previous {
        return None;
    }
    let When::Due(least_bytes) = when else {
        return Some(limit);
    };
    let base_bytes = newest.map_or(0, |(_, base)| base.bytes);
    let needed_bytes = least_bytes.max(base_bytes.saturating_mul(EVENT_BYTES_PER_BASE_BYTE));
    let newest_first = inventory
        .segments
        .range(..SegmentName::of_first(limit + 1))
        .rev();
    let since = newest_first.take_while(|(name, _)| name.reaches() > previous);
    let event_bytes: u64 = since.map(|(_, segment)| segment.bytes).sum();
    (event_bytes >= needed_bytes).then_some(limit)
}

/// Where a base replaces a damaged one. It passes a hold only if the archive begins at or after that hold, because the damaged base may
/// then be the only one, and nothing could be recovered otherwise.
pub(crate) fn for_repair(inventory: &Inventory, archived: u64, hold: Option<u64>) -> u64 {
    let first_file = inventory
        .segments
        .keys()
        .next()
        .map_or(0, |name| name.first);
    let is_in_archive = |hold: &u64| *hold > inventory.expired && *hold >= first_file;
    limit(archived, hold.filter(is_in_archive))
}
