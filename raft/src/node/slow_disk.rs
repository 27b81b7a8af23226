//! A leader whose disk is slower than its followers' transfers leadership.
//!
//! The followers can commit without the leader's disk, but clients wait until the leader has applied their entries. The comparison is
//! with a majority of the other voters, so nothing moves when all disks are slow.

use std::collections::VecDeque;
use std::sync::Weak;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, sleep};

use super::{Inner, Node};
use crate::types::NodeId;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The disk is slow if it has not synced an entry that a majority has had for this long.
const BEHIND_MAX: Duration = Duration::from_secs(1);
/// The shortest interval between two transfers, because the other disks may be no faster.
const LEAVE_EVERY: Duration = Duration::from_secs(60);

pub(crate) async fn watch(node: Weak<Inner>) {
    let mut others = Others::default();
    let mut left: Option<Instant> = None;
    loop {
        sleep(POLL_INTERVAL).await;
        let Some(node) = node.upgrade().map(Node::from) else {
            return;
        };
        let now = Instant::now();
        let has = others_have(&node);
        let unsynced = node.inner().log.unsynced_from();
        if !others.are_ahead(has, unsynced, now) || left.is_some_and(|at| now - at < LEAVE_EVERY) {
            continue;
        }
        left = Some(now);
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
fn others_have(node: &Node) -> Option<u64> {
    let metrics = node.raft().metrics();
    let metrics = metrics.borrow_watched();
    let matched = metrics.replication.as_ref()?;
    let voters: Vec<NodeId> = metrics.membership_config.voter_ids().collect();
    let others = voters.iter().filter(|id| **id != node.id());
    let others = others.map(|id| matched.get(id).copied().flatten().map(|last| last.index));
    nth_furthest(others.collect(), voters.len() / 2 + 1)
}

/// The highest index that at least `count` members have.
fn nth_furthest(mut matched: Vec<Option<u64>>, count: usize) -> Option<u64> {
    matched.sort_unstable_by(|one, other| other.cmp(one));
    matched.get(count - 1).copied().flatten()
}

/// Recent samples of the last index that a majority has without this server.
#[derive(Default)]
struct Others(VecDeque<(Instant, u64)>);

impl Others {
    /// Adds a sample. Returns whether the followers have had this server's first unsynced entry for `BEHIND_MAX`.
    fn are_ahead(&mut self, has: Option<u64>, unsynced: Option<u64>, now: Instant) -> bool {
        let Some(has) = has else {
            self.0.clear();
            return false;
        };
        self.0.push_back((now, has));
        // Compare with the newest sample that is old enough.
        while self.0.get(1).is_some_and(|(at, _)| now - *at >= BEHIND_MAX) {
            self.0.pop_front();
        }
        let then = self.0.front().filter(|(at, _)| now - *at >= BEHIND_MAX);
        unsynced.is_some_and(|from| then.is_some_and(|(_, had)| from <= *had))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_without_this_server_counts() {
        // Three voters need both followers; five need three of the four.
        for (matched, count, have) in [
            (vec![Some(7), Some(9)], 2, Some(7)),
            (vec![Some(7), None], 2, None),
            (vec![Some(7), None, Some(9), Some(8)], 3, Some(7)),
            (vec![Some(7)], 2, None),
            (vec![], 1, None),
        ] {
            assert_eq!(nth_furthest(matched.clone(), count), have, "{matched:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_what_lasts_is_slow() {
        // Each sample: the followers' index, the first unsynced index, and whether the disk counts as slow.
        let check = |name: &str, looks: &[(Option<u64>, Option<u64>, bool)]| {
            let (mut others, start) = (Others::default(), Instant::now());
            for (number, (has, unsynced, slow)) in looks.iter().enumerate() {
                let now = start + POLL_INTERVAL * number as u32;
                let said = others.are_ahead(*has, *unsynced, now);
                assert_eq!(said, *slow, "{name}, look {number}");
            }
        };
        let stuck = (Some(10), Some(10), false);
        check(
            "one write takes long",
            &[stuck, stuck, stuck, stuck, (Some(90), Some(10), true)],
        );
        check(
            "much is always under way, and none of it for long",
            &[10, 20, 30, 40, 50, 60, 70].map(|has| (Some(has), Some(has - 5), false)),
        );
        check(
            "each write goes on, and all are late",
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
            "it led, and leads again",
            &[stuck, stuck, stuck, (None, Some(10), false), stuck, stuck],
        );
        check("nothing is under way", &[(Some(10), None, false); 9]);
    }
}
