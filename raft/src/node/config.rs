//! A node's configuration: identity, timeouts, and the limits of snapshots and log retention.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use seams::Peer;

use crate::log_store::TERMS_KEPT;
use crate::types::NodeId;

/// The log between snapshots, before a snapshot, and for a lagging follower takes at most the disk's size divided by these.
const SNAPSHOT_LOG_DIVISOR: u64 = 32;
const KEEP_DIVISOR: u64 = 64;
const KEEP_LAGGING_DIVISOR: u64 = 8;

/// The configuration of a [`crate::Node`]. The sizes of the log are upper bounds, which a small disk lowers.
#[derive(Debug, Clone)]
pub struct NodeConfig {
    pub id: NodeId,
    /// The cluster's unique id, the same on all its servers. A recovered directory adds a suffix to it ([`crate::Node::cluster`]).
    pub cluster: String,
    /// The initial members of a new cluster, including this server. It applies only to a new data directory, so all of them can pass it at
    /// every start. `None` for a server that joins a running cluster.
    pub bootstrap: Option<Vec<Peer>>,
    pub timings: Timings,
    /// A snapshot is taken when the log has grown by this many bytes since the last one.
    pub snapshot_log_bytes: u64,
    /// The most entries kept before a snapshot's index, for followers that lag slightly.
    pub keep_entries: u64,
    /// The most bytes that those entries may take.
    pub keep_bytes: u64,
    /// The most bytes of log that the leader also retains for a follower that lags further or is down. Beyond that, the follower needs a
    /// snapshot. A start after a crash reads all retained entries.
    pub keep_lagging_bytes: u64,
    /// The most purged terms that are remembered. A server that has missed more cannot prove its ancestry, and must be replaced.
    pub keep_terms: usize,
    /// Starts as if [`crate::Node::step_down`] had been called. The first election can end before a caller could do that.
    pub stepped_down: bool,
    /// Follows a leader, but helps to elect none until [`crate::Node::allow_elections`].
    pub holds_elections: bool,

    /// The minimum free disk space in bytes, below which a follower refuses entries. It can be changed while the node runs, for example
    /// when the disk has grown. Zero disables it.
    pub keep_free: Arc<AtomicU64>,
}

impl NodeConfig {
    /// The default limits and timings, without bootstrapping.
    pub fn new(id: NodeId, cluster: impl Into<String>) -> Self {
        Self {
            id,
            cluster: cluster.into(),
            bootstrap: None,
            timings: Timings::default(),
            snapshot_log_bytes: 64 << 20,
            keep_entries: 5_000,
            keep_bytes: 32 << 20,
            keep_lagging_bytes: 512 << 20,
            keep_terms: TERMS_KEPT,
            stepped_down: false,
            holds_elections: false,

            keep_free: Arc::default(),
        }
    }

    /// Lowers the log's sizes to fit a disk of `total` bytes.
    pub(crate) fn fit_to_disk(&mut self, total: u64) {
        self.snapshot_log_bytes = self.snapshot_log_bytes.min(total / SNAPSHOT_LOG_DIVISOR);
        self.keep_bytes = self.keep_bytes.min(total / KEEP_DIVISOR);
        self.keep_lagging_bytes = self.keep_lagging_bytes.min(total / KEEP_LAGGING_DIVISOR);
    }
}

/// Heartbeat and election timeouts. A follower campaigns when it has not heard from the leader for `election_max_ms` (the leader's lease)
/// plus a random time between `election_min_ms` and `election_max_ms`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timings {
    pub heartbeat_ms: u64,
    pub election_min_ms: u64,
    pub election_max_ms: u64,
}

impl Default for Timings {
    /// A dead leader is replaced after 0.55 to 0.7 s. A slow one must miss seven heartbeats.
    fn default() -> Self {
        Self {
            heartbeat_ms: 75,
            election_min_ms: 200,
            election_max_ms: 350,
        }
    }
}

impl Timings {
    /// The allowed election timeouts: from the default to the longest with which an election ends within the deadlines of reads and
    /// leadership transfers.
    pub const ELECTION_TIMEOUTS_MS: RangeInclusive<u64> = 550..=1_500;

    /// Scales all default timings to this election timeout. Round trips may take up to a third of it.
    pub fn with_election_timeout(timeout_ms: u64) -> Self {
        let defaults = Self::default();
        let scaled = |ms| ms * timeout_ms / defaults.election_timeout_ms();
        let election_min_ms = scaled(defaults.election_min_ms);
        Self {
            heartbeat_ms: scaled(defaults.heartbeat_ms),
            election_min_ms,
            election_max_ms: timeout_ms - election_min_ms,
        }
    }

    /// The shortest time without a leader's message after which a follower campaigns.
    pub fn election_timeout_ms(&self) -> u64 {
        self.election_max_ms + self.election_min_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_disk_lowers_the_sizes_of_the_log() {
        for (total_mib, expected) in [(512, [16, 8, 64]), (100 << 10, [64, 32, 512])] {
            let mut config = NodeConfig::new(1, "cluster");
            config.fit_to_disk(total_mib << 20);
            let sizes = [
                config.snapshot_log_bytes,
                config.keep_bytes,
                config.keep_lagging_bytes,
            ];
            assert_eq!(sizes.map(|bytes| bytes >> 20), expected);
        }
    }
}
