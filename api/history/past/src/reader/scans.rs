//! Searches a range of the log, newest first. A search that reaches its bound fails, because a part of a selection is of no use.

use std::ops::RangeInclusive;
use std::sync::Arc;

use eventstore::{Envelope, Intent};
use types::error::StatusError;

use super::Reader;
use crate::history::Read;
use crate::version::Version;

const MAX_SCANNED_BYTES: usize = 1 << 30;
const BATCH_BYTES: usize = 256 << 10;
/// The changes that one search finds.
pub const MAX_SCANNED_CHANGES: usize = 200_000;

impl Reader {
    /// The newest events of the range, of about `max_bytes`. Empty only if it has none. [`Self::versions_of`] gives their changes.
    pub fn newest_events(
        &self,
        range: RangeInclusive<u64>,
        max_bytes: usize,
    ) -> Read<Vec<Envelope>> {
        self.history.newest_events(None, range, max_bytes)
    }

    /// Shows `visit` the events in `range` until it returns false.
    pub fn scan_events(
        &self,
        range: RangeInclusive<u64>,
        mut visit: impl FnMut(Arc<Envelope>) -> Read<bool>,
    ) -> Read<()> {
        let (from, mut to) = range.into_inner();
        for _ in 0..MAX_SCANNED_BYTES / BATCH_BYTES {
            let batch = self.newest_events(from.max(1)..=to, BATCH_BYTES)?;
            if batch.is_empty() {
                return Ok(());
            }

            for event in batch {
                to = event.first - 1;
                if !visit(Arc::new(event))? {
                    return Ok(());
                }
            }
        }
        Err(too_much_history())
    }

    /// The changes in `range` that pass `is_wanted`, apart from reports of status.
    pub fn scan_changes(
        &self,
        range: RangeInclusive<u64>,
        is_wanted: impl Fn(&Version) -> Read<bool>,
    ) -> Read<Vec<Version>> {
        let mut found = Vec::new();
        self.scan_events(range, |event| {
            if event.intent == Intent::Status {
                return Ok(true);
            }

            for version in self.versions_of(&event) {
                if is_wanted(&version)? {
                    found.push(version);
                }
            }
            if found.len() > MAX_SCANNED_CHANGES {
                return Err(too_much_history());
            }
            Ok(true)
        })?;
        Ok(found)
    }
}

pub fn too_much_history() -> StatusError {
    StatusError::bad_request(
        "the undo covers too much history; choose a later start or a revision, or use 'reckon restore'",
    )
}
