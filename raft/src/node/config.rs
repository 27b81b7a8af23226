//! A node's configuration: identity, timeouts, and the limits of snapshots and log retention.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use seams::Peer;

use crate::types::NodeId;

/// How a node is started.
#[derive(Debug, Clone)]
pub struct NodeConfig {
    pub id: NodeId,
    /// The cluster's id, the same on all its servers and never on another's. A disk that was recovered has it with an end of its
    /// own ([`Node::cluster`]).
    pub cluster: String,
    /// The first members, this server among them, where a cluster is to be formed; all of them may be given the same, at
    /// every start: it counts only on disks that are new. None for a server that is added to a running cluster.
    pub bootstrap: Option<Vec<Peer>>,
    pub timings: Timings,
    /// A snapshot is taken when so many bytes of log have come since the last.
    pub snapshot_log_bytes: u64,
    /// What is kept behind a snapshot, for followers that are a little late: so many entries, and of them the newest of so many bytes.
    pub keep_entries: u64,
    pub keep_bytes: u64,
    /// What a leader keeps besides for one that lags by more, or is away: so many bytes of log behind what that has. One that is further
    /// behind needs a snapshot. The start after a kill reads all that was kept.
    pub keep_away_bytes: u64,
    /// As after [`Node::step_down`], from the start: the first election is over before anyone could call that.
    pub stepped_down: bool,
    /// Bytes that are to stay free of its disk: with less, it takes no more of the log, and lags. Whoever starts it may change them later,
    /// as when the disk has grown. Zero for none.
    pub keep_free: Arc<AtomicU64>,
}

impl NodeConfig {
    pub fn new(id: NodeId, cluster: impl Into<String>) -> Self {
        Self {
            id,
            cluster: cluster.into(),
            bootstrap: None,
            timings: Timings::default(),
            snapshot_log_bytes: 64 << 20,
            keep_entries: 5_000,
            keep_bytes: 32 << 20,
            keep_away_bytes: 512 << 20,
            stepped_down: false,
            keep_free: Arc::default(),
        }
    }
}

/// When a leader counts as lost. A follower waits `election_max_ms` (as long as it owes the leader loyalty) and then a
/// random time between `election_min_ms` and `election_max_ms` without a message, before it stands for election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timings {
    pub heartbeat_ms: u64,
    pub election_min_ms: u64,
    pub election_max_ms: u64,
}

impl Default for Timings {
    /// A leader that is killed is replaced after 0.55 to 0.7 s, and one that is only slow has to miss seven heartbeats.
    fn default() -> Self {
        Self {
            heartbeat_ms: 75,
            election_min_ms: 200,
            election_max_ms: 350,
        }
    }
}

impl Timings {
    /// From the default to where an election still ends within the deadlines of reads and of a hand-over.
    pub const ELECTION_TIMEOUTS_MS: RangeInclusive<u64> = 550..=1_500;

    /// The default ones, all stretched alike, so that a follower bears this long a silence. Round trips may take a third of it.
    pub fn with_election_timeout(timeout_ms: u64) -> Self {
        let usual = Self::default();
        let stretched = |ms| ms * timeout_ms / usual.election_timeout_ms();
        let election_min_ms = stretched(usual.election_min_ms);
        Self {
            heartbeat_ms: stretched(usual.heartbeat_ms),
            election_min_ms,
            election_max_ms: timeout_ms - election_min_ms,
        }
    }

    /// The shortest silence of its leader after which a follower stands for election.
    pub fn election_timeout_ms(&self) -> u64 {
        self.election_max_ms + self.election_min_ms
    }
}
