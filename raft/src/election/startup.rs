//! A fast first election when all servers start together.
//!
//! openraft would wait for a full election timeout, but a server that has just started follows no leader. So the voters campaign at
//! once, staggered by id. Each campaign begins with a pre-vote, which disturbs nothing if a leader exists.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, sleep_until};

use crate::state_machine::Raft;
use crate::types::NodeId;

/// The stagger between two servers' campaigns. An election takes two round trips and a sync on the peer, which is slower during the heavy
/// I/O of start-up.
const STAGGER: Duration = Duration::from_millis(50);

/// Campaigns in this server's time slots until openraft's own election timeout takes over.
pub(crate) async fn campaign_at_start(
    id: NodeId,
    raft: Raft,
    may_campaign: impl Fn() -> bool,
    duration: Duration,
) {
    let started = Instant::now();
    let (offset, round) = {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        let voters: Vec<_> = metrics.membership_config.voter_ids().collect();
        let before = voters.iter().filter(|voter| **voter < id).count();
        (STAGGER * before as u32, STAGGER * voters.len() as u32)
    };
    if round.is_zero() {
        return;
    }
    let mut slot = offset;
    while slot < duration {
        sleep_until(started + slot).await;
        let campaigning = raft.metrics().borrow_watched().state == openraft::ServerState::Candidate;
        if may_campaign() && !campaigning && raft.trigger().elect(true).await.is_err() {
            return;
        }
        slot += round;
    }
}
