//! The delay before a finished daemon pod is replaced, so that a node that rejects every pod does not cause a hot loop.
//!
//! A replacement records in an annotation how many pods finished before it, so the controller remembers nothing.

use crate::world::{CachedObject, World};
use eventstore::Time;

pub const ANNOTATION: &str = "reckon.dev/replaced-pods";

const FIRST_DELAY_MS: i64 = 1_000;
const MAX_DELAY_MS: i64 = 15 * 60 * 1_000;
/// A pod that lasted this long starts the count again.
const RESET_AFTER_MS: i64 = 2 * MAX_DELAY_MS;
/// More doublings than this all give `MAX_DELAY_MS`.
const MAX_DOUBLINGS: u32 = 10;

/// The annotation's value for the pod that replaces this one now, or else the time until which this one stays.
pub fn next_count(world: &World, pod: &CachedObject, now: Time) -> Result<u32, Time> {
    let created = world.created(pod, now);
    let count = pod.meta.annotation(ANNOTATION);
    let count: u32 = count.and_then(|count| count.parse().ok()).unwrap_or(0);
    if count == 0 || created.plus_ms(RESET_AFTER_MS) <= now {
        return Ok(1);
    }
    let delay_ms = FIRST_DELAY_MS << (count - 1).min(MAX_DOUBLINGS);
    let until = created.plus_ms(delay_ms.min(MAX_DELAY_MS));
    if until <= now {
        Ok(count.saturating_add(1))
    } else {
        Err(until)
    }
}
