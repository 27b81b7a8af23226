//! Decides what to do when a former member refuses this server because it has another cluster id, as after a recovery from one disk.
//!
//! A node that has seen a leader since it started still has a quorum, and ignores the refusal. A node that has not can no longer win an
//! election, and exits if no leader contacts it within 5 s. So two old members cannot form a second cluster beside the recovered one.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// A live leader contacts a newly started server well within this time.
const LEADER_WAIT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct ClusterIdMismatch {
    /// There has been a leader since this server was started.
    leader_seen: AtomicBool,
    /// When a server of another cluster first refused this one.
    first_refusal: OnceLock<Instant>,
}

impl ClusterIdMismatch {
    /// Records that a leader of this cluster has called, or that this server is the leader.
    pub(crate) fn record_leader_contact(&self) {
        self.leader_seen.store(true, Ordering::Relaxed);
    }

    /// Records a refusal by another cluster. Returns true if this server must stop, because its own cluster has shown no leader.
    pub(crate) fn record_refusal(&self, why: &str) -> bool {
        let first = self.first_refusal.get_or_init(|| {
            tracing::warn!(why, "a former member has a different cluster id");
            Instant::now()
        });
        first.elapsed() >= LEADER_WAIT && self.blocks_election()
    }

    /// Whether votes granted to this server must be ignored.
    pub(crate) fn blocks_election(&self) -> bool {
        self.first_refusal.get().is_some() && !self.has_seen_leader()
    }

    pub(crate) fn has_seen_leader(&self) -> bool {
        self.leader_seen.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Columns, timed from the first refusal: when a leader appears, when the check runs, whether votes count, and whether another refusal
    /// stops the server.
    #[tokio::test(start_paused = true)]
    async fn refusal_stops_the_server_only_if_no_leader_appears() {
        for (leader_after_ms, at_ms, counts, stops) in [
            (None, 0, false, false),
            (None, 4_999, false, false),
            (None, 5_000, false, true),
            (Some(0), 0, true, false),
            (Some(4_999), 60_000, true, false),
        ] {
            let id_mismatch = ClusterIdMismatch::default();
            assert!(!id_mismatch.blocks_election());
            assert!(!id_mismatch.record_refusal("cluster id mismatch"));
            let mut waited = 0;
            if let Some(after_ms) = leader_after_ms {
                tokio::time::advance(Duration::from_millis(after_ms)).await;
                waited = after_ms;
                id_mismatch.record_leader_contact();
            }
            tokio::time::advance(Duration::from_millis(at_ms - waited)).await;
            let row = (leader_after_ms, at_ms);
            assert_eq!(
                id_mismatch.record_refusal("cluster id mismatch"),
                stops,
                "{row:?}"
            );
            assert_eq!(!id_mismatch.blocks_election(), counts, "{row:?}");
        }
    }
}
