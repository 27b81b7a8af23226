//! Counters that metrics and status read: proposals, compaction and digest checks.

use crate::ProposeError;
use eventstore_disk::Pruned;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::time::Instant;

/// Counts this server's proposals by result.
#[derive(Debug, Default)]
pub struct ProposalStats {
    accepted: AtomicU64,
    rejected: AtomicU64,
    too_busy: AtomicU64,
    too_large: AtomicU64,
    no_space: AtomicU64,
    unavailable: AtomicU64,
    unknown: AtomicU64,
}

impl ProposalStats {
    pub fn count<T>(&self, outcome: &Result<T, ProposeError>) {
        let counter = match outcome {
            Ok(_) => &self.accepted,
            Err(ProposeError::Rejected(_)) => &self.rejected,
            Err(ProposeError::TooBusy { .. }) => &self.too_busy,
            Err(ProposeError::TooLarge { .. }) => &self.too_large,
            Err(ProposeError::NoSpace(_)) => &self.no_space,
            Err(ProposeError::Unavailable(_)) => &self.unavailable,
            Err(ProposeError::Unknown(_)) => &self.unknown,
        };
        counter.fetch_add(1, Relaxed);
    }

    /// Each outcome's name and count.
    pub fn read(&self) -> [(&'static str, u64); 7] {
        [
            ("accepted", &self.accepted),
            ("rejected", &self.rejected),
            ("too_busy", &self.too_busy),
            ("too_large", &self.too_large),
            ("no_room", &self.no_space),
            ("unavailable", &self.unavailable),
            ("unknown", &self.unknown),
        ]
        .map(|(name, count)| (name, count.load(Relaxed)))
    }
}

/// A gauge of operations in flight. Clones share the count.
#[derive(Clone, Default)]
pub(crate) struct InFlight(Arc<AtomicU64>);

impl InFlight {
    pub fn begin(&self) -> InFlightGuard {
        self.0.fetch_add(1, Relaxed);
        InFlightGuard(self.clone())
    }

    pub fn count(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// Counts as one operation in flight until it is dropped.
pub(crate) struct InFlightGuard(InFlight);

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Relaxed);
    }
}

/// Progress of compaction since this server's start.
#[derive(Clone, Debug, Default)]
pub struct CompactionProgress {
    /// Events scanned.
    pub events: u64,
    pub failures: u64,
    /// The start of the current run of failures, and the last error.
    failing: Option<(Instant, String)>,
}

#[derive(Clone, Default)]
pub struct CompactionStats(Arc<Mutex<CompactionProgress>>);

impl CompactionStats {
    pub fn read(&self) -> CompactionProgress {
        self.lock().clone()
    }

    /// If compaction is failing: for how many seconds, and the last error.
    pub fn failing(&self) -> Option<(u64, String)> {
        let failing = self.lock().failing.clone();
        failing.map(|(since, error)| (since.elapsed().as_secs(), error))
    }

    pub(crate) fn removed(&self, pruned: Pruned) {
        let mut progress = self.lock();
        progress.events += pruned.events;
        progress.failing = None;
    }

    pub(crate) fn failed(&self, error: String) {
        let mut progress = self.lock();
        progress.failures += 1;
        let since = progress.failing.take().map(|(since, _)| since);
        progress.failing = Some((since.unwrap_or_else(Instant::now), error));
    }

    fn lock(&self) -> MutexGuard<'_, CompactionProgress> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Results of the digest checks since this server's start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HashCheckResults {
    /// Other members' answers: equal to this server's digest, different, or not comparable.
    pub equal: u64,
    pub differing: u64,
    pub unknown: u64,
    /// A difference in the last round that no majority resolves.
    pub inconclusive: Option<String>,
    /// Describes the members that have committed other entries, until one side is fenced.
    pub divergence: Option<String>,
    /// The members whose digest differed from this server's in the last round.
    pub differing_members: Vec<String>,
}

#[derive(Clone, Default)]
pub struct HashCheckStats(Arc<Mutex<HashCheckResults>>);

impl HashCheckStats {
    pub fn read(&self) -> HashCheckResults {
        self.lock().clone()
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, HashCheckResults> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
