//! Prevents repeated split votes between two candidates whose pre-votes cross.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::types::NodeId;

/// If two servers' pre-votes cross, both are granted, both campaign, and the vote splits. That repeats when the round trip is as long as
/// the difference between their timeouts. So the server with the higher id abandons its pending pre-vote.
#[derive(Default)]
pub(crate) struct TieBreak {
    /// Pre-votes granted to lower ids.
    yielded: AtomicU64,
}

impl TieBreak {
    pub(crate) fn granted(&self, by: NodeId, to: NodeId) {
        self.yielded
            .fetch_add(u64::from(to < by), Ordering::Relaxed);
    }

    /// Runs this server's pre-vote. Returns its result, and whether a pre-vote was granted to a lower id meanwhile.
    pub(crate) async fn during<T>(&self, pre_vote: impl Future<Output = T>) -> (T, bool) {
        let before = self.yielded.load(Ordering::Relaxed);
        let answer = pre_vote.await;
        (answer, self.yielded.load(Ordering::Relaxed) != before)
    }
}
