//! Prevents repeated split votes between two candidates whose pre-votes cross.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::types::NodeId;

/// Two whose pre-votes cross are both granted theirs, both stand, and split the vote: again and again, where a round trip is as long as
/// their timeouts differ. So the one with the higher id drops the pre-vote that it has under way.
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

    /// The answer to a pre-vote of this server's, and whether it has yielded meanwhile.
    pub(crate) async fn during<T>(&self, pre_vote: impl Future<Output = T>) -> (T, bool) {
        let before = self.yielded.load(Ordering::Relaxed);
        let answer = pre_vote.await;
        (answer, self.yielded.load(Ordering::Relaxed) != before)
    }
}
