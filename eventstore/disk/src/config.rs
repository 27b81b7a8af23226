//! The settings of a store, and the bounds on its memory.

use crate::history::layout;
use eventstore::MAX_SUPPORTED_VERSION;
use seams::DiskOptions;

#[derive(Clone, Debug)]
pub struct StoreConfig {
    pub disk: DiskOptions,
    /// The highest level of the log that it applies: this program's own, but in tests of upgrades.
    pub max_supported_version: u32,
    /// Recent events kept in memory for watches: at most so many, and at most so many bytes of objects and envelopes. A watch that
    /// falls behind them goes on from the disk.
    pub watch_cache_events: usize,
    pub watch_cache_bytes: usize,
    /// Creations and deletions of a resource that never make a new key set worth while: so many are read quickly.
    pub few_births: u64,
    /// Changes whose keys' records of what lives are not written yet; a start reads their events.
    pub max_warm: usize,
    /// Outcomes kept in memory. Older ones are read from the disk for a proposal that was first sent so long ago.
    pub max_outcomes: usize,
    /// Callers that may wait at once for outcomes; as many again for revisions, and for indexes; and watches open at once.
    pub max_waiters: usize,
}

impl StoreConfig {
    /// Some seconds of writes under full load: what is asked for again was sent within them, mostly.
    pub const MAX_OUTCOMES: usize = 16_384;
}

impl Default for StoreConfig {
    fn default() -> Self {
        Self {
            disk: DiskOptions::without_wal().in_order(&layout::IN_ORDER),
            max_supported_version: MAX_SUPPORTED_VERSION,
            watch_cache_events: 16_384,
            watch_cache_bytes: 16 << 20,
            few_births: 256,
            max_warm: 16_384,
            max_outcomes: Self::MAX_OUTCOMES,
            max_waiters: 65_536,
        }
    }
}
