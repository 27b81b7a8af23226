//! Statistics of a store, for `reckon status` and metrics.

use crate::{Store, StoreError};
use eventstore::{Applied, Digest, Outcome, Position, Text, Time};
use seams::{DamageTracker, Statistics};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use uuid::Uuid;

/// A store's position and size, and its counters since it was opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub cluster: Uuid,
    pub level: u32,
    pub applied: Position,
    pub flushed: Position,
    pub revision: u64,
    pub digest: Digest,
    /// The log's clock at the last entry.
    pub clock: Time,
    pub horizon: u64,
    /// The horizons of resources with shorter retention.
    pub horizons: Vec<(Text, u64)>,
    /// The number of current objects, including hidden ones.
    pub objects: usize,
    /// Events since the beginning.
    pub events: u64,
    pub watch_cache_events: usize,
    pub watch_cache_bytes: usize,
    /// The number of open watches.
    pub watches: u64,
    /// The number of callers waiting for an outcome.
    pub outcome_waiters: usize,
    pub entries: u64,
    pub accepted: u64,
    pub rejected: u64,
    /// How often a watch read history because it had fallen behind the cache.
    pub history_reads: u64,
}

#[derive(Default)]
pub(crate) struct Counters {
    pub entries: AtomicU64,
    pub accepted: AtomicU64,
    pub rejected: AtomicU64,
}

impl Counters {
    pub fn count(&self, applied: &[Applied]) {
        let outcomes = applied.iter().flat_map(|applied| &applied.outcomes);
        let (mut accepted, mut rejected) = (0, 0);
        for (_, outcome) in outcomes {
            match outcome {
                Outcome::Accepted { .. } => accepted += 1,
                Outcome::Rejected(_) => rejected += 1,
            }
        }
        self.entries.fetch_add(applied.len() as u64, Relaxed);
        self.accepted.fetch_add(accepted, Relaxed);
        self.rejected.fetch_add(rejected, Relaxed);
    }
}

impl Store {
    pub fn status(&self) -> Status {
        let published = self.published();
        let view = &published.view;
        let watches = &self.0.watches;
        let (watch_cache_events, watch_cache_bytes) = watches.cache.held();
        let counters = &self.0.counters;
        let horizons = view.retention.resources();
        Status {
            cluster: view.cluster,
            level: view.level,
            applied: view.position,
            flushed: self.flushed(),
            revision: view.revision,
            digest: view.digest,
            clock: view.clock,
            horizon: view.retention.horizon(),
            horizons: horizons
                .map(|(resource, at)| (resource.clone(), at))
                .collect(),
            objects: view.resources().map(|resource| view.count(resource)).sum(),
            events: published.events,
            watch_cache_events,
            watch_cache_bytes,
            watches: watches.cursors.load(Relaxed),
            outcome_waiters: self.0.outcomes.waiting(),
            entries: counters.entries.load(Relaxed),
            accepted: counters.accepted.load(Relaxed),
            rejected: counters.rejected.load(Relaxed),
            history_reads: watches.history_reads.load(Relaxed),
        }
    }

    /// The corruption found in the database since it was opened.
    pub fn damages(&self) -> Arc<DamageTracker> {
        self.published().history.damages.clone()
    }

    /// The database's counters since it was opened.
    pub fn disk_statistics(&self) -> Statistics {
        self.published().history.disk.statistics()
    }

    /// Roughly how many bytes the database takes on disk.
    pub fn disk_usage(&self) -> Result<u64, StoreError> {
        Ok(self.published().history.disk.size()?)
    }
}
