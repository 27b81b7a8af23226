//! Reads the stored sizes of a range of history at a bounded cost: all of a short range, and an even sample of a long one.

use crate::retention_state::ledger::split;
use eventstore_disk::{ReadError, Recorded, Store};
use std::ops::Range;

/// A sample consists of windows of this many revisions.
const WINDOW: u64 = 4;
/// The fewest events that a budget allows, however large they are.
const EVENTS_MIN: u64 = 64;

/// An event that was read.
pub struct Sampled<'a> {
    pub event: &'a Recorded,
    /// The stored bytes of each change; one entry for an event without changes.
    pub bytes: &'a [u64],
    /// The number of events that it stands for.
    pub weight: f64,
}

/// The number of events that can be read for about `bytes`, by the average size of this store's events, and at most `events`.
pub fn budget(store: &Store, events: u64, bytes: u64) -> u64 {
    let revisions = store.view().revision.saturating_sub(store.horizon());
    let average = store.disk_usage().unwrap_or(0) / revisions.max(1);
    (bytes / average.max(1)).max(EVENTS_MIN).min(events)
}

/// Visits about `budget` of the events that end in `range`, and returns whether those were all. Events that are pruned meanwhile are left out.
pub fn visit(
    store: &Store,
    range: Range<u64>,
    budget: u64,
    mut visitor: impl FnMut(Sampled),
) -> Result<bool, ReadError> {
    let mut weigh = |events: Vec<Recorded>, weight: f64| {
        for event in &events {
            let bytes = &store.stored_bytes(event)?;
            visitor(Sampled {
                event,
                bytes,
                weight,
            });
        }
        Ok::<_, ReadError>(())
    };
    let head = read(store, &range, budget + 1)?;
    if head.len() as u64 <= budget {
        weigh(head, 1.0)?;
        return Ok(true);
    }
    // A restore and expired renewals leave long stretches without events, on which no window is spent.
    let windows = budget.div_ceil(WINDOW);
    let mut used = Vec::new();
    for part in split(range, windows) {
        if !read(store, &part, 1)?.is_empty() {
            used.push(part);
        }
    }
    let windows_each = windows / used.len().max(1) as u64;
    for part in used.into_iter().flat_map(|part| split(part, windows_each)) {
        let length = part.end - part.start;
        let width = WINDOW.min(length);
        let start = part.start + scatter(part.start) % (length - width + 1);
        let events = read(store, &(start..start + width), width)?;
        weigh(events, length as f64 / width as f64)?;
    }
    Ok(false)
}

/// The estimated bytes of the events that end in `range`.
pub(super) fn bytes(store: &Store, range: Range<u64>, budget: u64) -> Result<f64, ReadError> {
    let mut total = 0.0;
    visit(store, range, budget, |sampled| {
        total += sampled.weight * sampled.bytes.iter().sum::<u64>() as f64;
    })?;
    Ok(total)
}

fn read(store: &Store, range: &Range<u64>, limit: u64) -> Result<Vec<Recorded>, ReadError> {
    loop {
        let horizon = store.horizon();
        let retained = range.start.max(horizon).max(1)..=range.end.saturating_sub(1);
        match store.recorded(retained, limit as usize) {
            Err(ReadError::Compacted { .. }) if store.horizon() > horizon => {}
            events => return events,
        }
    }
}

/// A fixed pseudo-random offset. Evenly spaced windows could fall into step with a periodic workload.
fn scatter(revision: u64) -> u64 {
    let mixed = revision.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mixed ^ (mixed >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 16
}
