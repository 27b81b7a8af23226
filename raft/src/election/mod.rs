//! When a server stands for election: sooner than openraft would have it at a start, later behind a vote that was slow to sync, and not
//! together with another.
//!
//! Where all servers start, nobody leads, and openraft would have each wait as for a leader that has fallen silent, and then a random time,
//! which two may draw alike. But a server that has just started owes loyalty to nobody. So they stand at once, and in turns, one a moment
//! after the other. It is a pre-vote that each begins with: where somebody leads after all, those that hear of it refuse, and nothing has
//! happened. What does not come about so is left to openraft.

pub(crate) mod cluster_id_mismatch;
pub(crate) mod step_down;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, sleep_until};

use crate::node::rpc_handler::Raft;
use crate::types::NodeId;

/// By how much the turns of two servers are apart: an election takes two questions to a peer and a sync there, which takes longer at a
/// start, when much else is read and written.
const TURN: Duration = Duration::from_millis(50);

/// However long a vote took to sync, no more is needed for it to be counted.
const COUNTING_MAX: Duration = Duration::from_millis(500);

/// Has a server stand for election in its turns, until openraft would have it stand by itself.
pub(crate) async fn stand_at_start(
    id: NodeId,
    raft: Raft,
    may_stand: impl Fn() -> bool,
    for_so_long: Duration,
) {
    let started = Instant::now();
    let (place, round) = {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        let voters: Vec<_> = metrics.membership_config.voter_ids().collect();
        let before = voters.iter().filter(|voter| **voter < id).count();
        (TURN * before as u32, TURN * voters.len() as u32)
    };
    if round.is_zero() {
        return;
    }
    let mut turn = place;
    while turn < for_so_long {
        sleep_until(started + turn).await;
        let under_way = raft.metrics().borrow_watched().state == openraft::ServerState::Candidate;
        if may_stand() && !under_way && raft.trigger().elect(true).await.is_err() {
            return;
        }
        turn += round;
    }
}

/// openraft's election timeout runs while a vote is synced. On a slow disk it is over before the vote has left the server, and each election
/// would be overtaken by the next. So the time that the disk took is given back: for so long no pre-vote is asked for or answered.
#[derive(Default)]
pub(crate) struct Voting {
    until: Mutex<Option<Instant>>,
}

impl Voting {
    pub(crate) fn synced(&self, took: Duration) {
        let until = Instant::now() + took.min(COUNTING_MAX);
        *self.until.lock().unwrap_or_else(PoisonError::into_inner) = Some(until);
    }

    /// Whether another election may begin, or why not.
    pub(crate) fn is_over(&self) -> Result<(), &'static str> {
        match *self.until.lock().unwrap_or_else(PoisonError::into_inner) {
            Some(until) if Instant::now() < until => Err("an election is under way"),
            _ => Ok(()),
        }
    }
}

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
