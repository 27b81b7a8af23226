//! A leader whose disk is slower than its followers' transfers leadership.
//!
//! The followers can commit without the leader's disk, but clients wait until the leader has applied their entries. The comparison is
//! with a majority of the other voters, so nothing moves when all disks are slow.

use std::collections::VecDeque;
use std::sync::Weak;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::{Inner, Node};
use crate::status::Status;
use crate::types::NodeId;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The disk is slow if it has not synced an entry that a majority has had for this long.
const BEHIND_MAX: Duration = Duration::from_secs(1);
/// The shortest interval between two transfers, because the other disks may be no faster.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) async fn watch(node: Weak<Inner>, mut status: watch::Receiver<Status>) {
    let mut others = QuorumSamples::default();
    let mut last_transfer: Option<Instant> = None;
    let mut is_synced = false;
    loop {
        // Each new entry changes the status.
        if is_synced && status.changed().await.is_err() {
            return;
        }
        sleep(POLL_INTERVAL).await;
        let Some(node) = node.upgrade().map(Node::from) else {
            return;
        };
        let now = Instant::now();
        let quorum_index = follower_quorum_index(&node);
        let unsynced = node.inner().log.unsynced_from();
        is_synced = unsynced.is_none();
        if !others.are_ahead(quorum_index, unsynced, now)
            || last_transfer.is_some_and(|at| now - at < TRANSFER_INTERVAL)
        {
            continue;
        }
        last_transfer = Some(now);
        match node.transfer_leadership(None).await {
            Ok(leader) => {
                tracing::warn!(
                    leader,
                    "transferred leadership because this server's disk is slow"
                );
            }
            Err(error) => {
                tracing::warn!(%error, "failed to transfer leadership; this server's disk is slow");
            }
        }
    }
}

/// The last index that a majority of the voters has, not counting this server. `None` if there is none, or if this server does not lead.
fn follower_quorum_index(node: &Node) -> Option<u64> {
    let metrics = node.raft().metrics();
    let metrics = metrics.borrow_watched();
    let matched = metrics.replication.as_ref()?;
    let voters: Vec<NodeId> = metrics.membership_config.voter_ids().collect();
    let others = voters.iter().filter(|id| **id != node.id());
    let others = others.map(|id| matched.get(id).copied().flatten().map(|last| last.index));
    nth_highest(others.collect(), voters.len() / 2 + 1)
}

/// The highest index that at least `count` members have.
fn nth_highest(mut matched: Vec<Option<u64>>, count: usize) -> Option<u64> {
    matched.sort_unstable_by(|one, other| other.cmp(one));
    matched.get(count - 1).copied().flatten()
}

/// Recent samples of the last index that a majority has without this server.
#[derive(Default)]
struct QuorumSamples(VecDeque<(Instant, u64)>);

impl QuorumSamples {
    /// Adds a sample. Returns whether the followers have had this server's first unsynced entry for `BEHIND_MAX`.
    fn are_ahead(
        &mut self,
        quorum_index: Option<u64>,
        unsynced: Option<u64>,
        now: Instant,
    ) -> bool {
        let Some(quorum_index) = quorum_index else {
            self.0.clear();
            return false;
        };
        self.0.push_back((now, quorum_index));
        // Compare with the newest sample that is old enough.
        while self.0.get(1).is_some_and(|(at, _)| now - *at >= BEHIND_MAX) {
            self.0.pop_front();
        }
        let oldest = self.0.front().filter(|(at, _)| now - *at >= BEHIND_MAX);
        unsynced.is_some_and(|from| oldest.is_some_and(|(_, index)| from <= *index))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quorum_index_excludes_the_leader() {
        // Three voters need both followers; five need three of the four.
        for (matched, count, expected) in [
            (vec![Some(7), Some(9)], 2, Some(7)),
            (vec![Some(7), None], 2, None),
            (vec![Some(7), None, Some(9), Some(8)], 3, Some(7)),
            (vec![Some(7)], 2, None),
            (vec![], 1, None),
        ] {
            assert_eq!(nth_highest(matched.clone(), count), expected, "{matched:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_sustained_lag_counts_as_slow() {
        // Each sample: the followers' index, the first unsynced index, and whether the disk counts as slow.
        let check = |name: &str, samples: &[(Option<u64>, Option<u64>, bool)]| {
            let (mut others, start) = (QuorumSamples::default(), Instant::now());
            for (number, (quorum_index, unsynced, slow)) in samples.iter().enumerate() {
                let now = start + POLL_INTERVAL * number as u32;
                let is_slow = others.are_ahead(*quorum_index, *unsynced, now);
                assert_eq!(is_slow, *slow, "{name}, sample {number}");
            }
        };
        let stuck = (Some(10), Some(10), false);
        check(
            "one write takes long",
            &[stuck, stuck, stuck, stuck, (Some(90), Some(10), true)],
        );
        check(
            "many writes in flight, each of them fast",
            &[10, 20, 30, 40, 50, 60, 70]
                .map(|quorum_index| (Some(quorum_index), Some(quorum_index - 5), false)),
        );
        check(
            "writes progress, but fall behind",
            &[
                (Some(100), Some(10), false),
                (Some(200), Some(30), false),
                (Some(300), Some(50), false),
                (Some(400), Some(70), false),
                (Some(500), Some(90), true),
                (Some(600), Some(110), true),
            ],
        );
        check("the others are as slow", &[(Some(9), Some(10), false); 9]);
        check(
            "leadership lost and regained",
            &[stuck, stuck, stuck, (None, Some(10), false), stuck, stuck],
        );
        check("no writes in flight", &[(Some(10), None, false); 9]);
    }
}
