//! The settings of a store, and the bounds on its memory.

use crate::history::layout;
use eventstore::MAX_SUPPORTED_VERSION;
use seams::DiskOptions;

#[derive(Clone, Debug)]
pub struct StoreConfig {
    pub disk: DiskOptions,
    /// The highest format level to apply. Only upgrade tests set it below this binary's maximum.
    pub max_supported_version: u32,
    /// The limits of the watch cache, in events and in bytes of objects and envelopes. A watch that falls behind the cache reads from disk.
    pub watch_cache_events: usize,
    pub watch_cache_bytes: usize,
    /// No new key set is written for up to this many creations and deletions of a resource, because they are quick to read.
    pub key_set_threshold: u64,
    /// The most changes that may be missing from the current-revision index on disk. Startup reads their events.
    pub max_unindexed_changes: usize,
    /// The number of outcomes cached in memory. Older ones are read from disk when a delayed proposal needs them.
    pub max_outcomes: usize,
    /// A separate limit for each of: callers waiting for an outcome, for a revision, for a log index, and open watches.
    pub max_waiters: usize,
}

impl StoreConfig {
    /// A few seconds of writes at full load, which covers most retries.
    pub const MAX_OUTCOMES: usize = 16_384;
}

impl Default for StoreConfig {
    fn default() -> Self {
        Self {
            disk: DiskOptions::without_wal().in_order(&layout::IN_ORDER),
            max_supported_version: MAX_SUPPORTED_VERSION,
            watch_cache_events: 16_384,
            watch_cache_bytes: 16 << 20,
            key_set_threshold: 256,
            max_unindexed_changes: 16_384,
            max_outcomes: Self::MAX_OUTCOMES,
            max_waiters: 65_536,
        }
    }
}
