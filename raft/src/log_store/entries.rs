//! Reads entries: the newest from the cache, older ones from disk.
//!
//! A missing entry is always an error. openraft would take a short read for the end of the entries to apply, and skip the rest.

use std::io;
use std::ops::{Range, RangeBounds};

use seams::DiskError;

use super::LogStore;
use super::storage::{lower, upper};
use super::stored::{corrupt, entry_key, read_disk};
use crate::codec::entry_bytes;
use crate::types::Entry;

impl LogStore {
    /// Reads a range of entries up to `bytes_max`, but at least one if the range has any. [`usize::MAX`] reads all.
    pub(super) async fn read(
        &self,
        range: impl RangeBounds<u64>,
        bytes_max: usize,
    ) -> io::Result<Vec<Entry>> {
        let (from, to) = (lower(&range), upper(&range));
        loop {
            let trim_count = self.shared.inner.lock().trim_count;
            match self.read_once(from, to, bytes_max).await {
                Err(error) if DiskError::wraps_corruption(&error) => {
                    // Entries that were truncated or purged during the read are not corruption: retry without them.
                    if self.shared.inner.lock().trim_count == trim_count {
                        self.shared.inner.damages.record(&error);
                        return Err(error);
                    }
                }
                read => return read,
            }
        }
    }

    async fn read_once(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let (from, to, mut cached) = {
            let log = self.shared.inner.lock();
            let end = log.last.map_or(0, |id| id.index + 1);
            let (from, to) = (from.max(log.first), to.min(end));
            if from >= to {
                return Ok(Vec::new());
            }
            let cached: Vec<Entry> = log
                .cache
                .range(from..to)
                .map(|(_, entry)| entry.clone())
                .collect();
            (from, to, cached)
        };
        let cached_from = cached.first().map_or(to, |entry| entry.log_id.index);
        let mut entries = Vec::new();
        if from < cached_from {
            let disk = self.shared.inner.disk.clone();
            let read = move || read_disk(&*disk, from, cached_from, bytes_max);
            entries = seams::run(&*self.shared.reader, read)
                .await
                .map_err(io::Error::other)??;
            let read_to = entries
                .last()
                .map_or(from, |entry: &Entry| entry.log_id.index + 1);
            if read_to < cached_from {
                // The disk read reached the byte limit, or an entry is missing on disk.
                cached.clear();
            }
        }
        entries.append(&mut cached);
        truncate_to_bytes(&mut entries, bytes_max);
        check_consecutive(&entries)?;
        // With a byte limit only the first entry is required. The next read detects a later gap.
        let required_end = if bytes_max == usize::MAX {
            to
        } else {
            from + 1
        };
        match first_missing(&entries, from..required_end) {
            None => Ok(entries),
            Some(missing) => Err(corrupt(
                &entry_key(missing),
                "the entry is missing from both memory and disk",
            )),
        }
    }
}

/// Keeps the entries that fit into `bytes_max`, and at least one.
fn truncate_to_bytes(entries: &mut Vec<Entry>, bytes_max: usize) {
    let mut bytes = 0_usize;
    let fit = entries.iter().take_while(|entry| {
        bytes = bytes.saturating_add(entry_bytes(entry));
        bytes <= bytes_max
    });
    let fit = fit.count().max(1);
    entries.truncate(fit);
}

fn check_consecutive(entries: &[Entry]) -> io::Result<()> {
    match entries
        .array_windows()
        .find(|[one, next]| one.log_id.index + 1 != next.log_id.index)
    {
        None => Ok(()),
        Some([one, _]) => Err(corrupt(
            &entry_key(one.log_id.index),
            "the next entry is missing",
        )),
    }
}

/// The first index of `needed` that is not in `entries`, which must be consecutive.
fn first_missing(entries: &[Entry], needed: Range<u64>) -> Option<u64> {
    let begins = entries
        .first()
        .is_some_and(|first| first.log_id.index == needed.start);
    let present = if begins { entries.len() as u64 } else { 0 };
    let missing = needed.start + present;
    needed.contains(&missing).then_some(missing)
}
