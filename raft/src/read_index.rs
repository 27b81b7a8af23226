//! Linearizable reads by read index. Reads that arrive during one confirmation round share the next.
//!
//! A follower's request carries its own vote. If leader and follower are a majority, as with three servers, the leader asks no other
//! member. This is safe because a vote is durable before it is announced, and is read after the round's reads began: at that moment
//! neither of the two had voted for a later leader. For its own reads, the leader likewise asks one follower for its vote.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{LinearizerOption, RaftState, ReadPolicy};
use seams::Peer;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::codec::WireVote;
use crate::log_store::LogStore;
use crate::state_machine::Raft;
use crate::transport::TransportShared;
use crate::transport::messages::{READ, READ_VOTE, READ_WITH_VOTE};
use crate::types::{LogId, NodeId, Position, Types, Vote};

/// A read's total deadline, for confirmation and for the local apply.
const READ_DEADLINE: Duration = Duration::from_secs(5);
/// The delay after a round that no leader confirmed. An election takes less than a second, so retries outlast it.
const RETRY_DELAY: Duration = Duration::from_millis(25);
/// How long the leader is given for one round.
const ROUND_DEADLINE: Duration = Duration::from_secs(1);
/// How long the leader waits for a round of heartbeats. The round may queue behind one in flight, and a round trip may take 500 ms.
const HEARTBEATS_DEADLINE: Duration = Duration::from_millis(1_500);
/// How long the leader waits for one follower's vote, before it asks all followers.
const VOTE_DEADLINE: Duration = Duration::from_millis(50);
/// After a follower has failed to confirm, rounds ask all followers for this long, and then the next one.
const VOTE_BACK_OFF: Duration = Duration::from_secs(1);
/// The most reads that may wait at once.
const READS_MAX: usize = 100_000;

/// Why a linearizable read failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// Until the deadline, no leader was known, reachable and confirmed by a majority.
    #[error("no leader confirmed the read: {0}")]
    NoLeader(String),
    /// This server did not apply the read index before the deadline.
    #[error("this server did not apply entry {index} in time")]
    Behind { index: u64 },
    #[error("more than {READS_MAX} reads are waiting")]
    Full,
    #[error("this server is stopping")]
    Stopped,
}

/// Batches a server's reads into confirmation rounds. Clones share the queues.
#[derive(Clone)]
pub(crate) struct ReadIndex {
    id: NodeId,
    raft: Raft,
    log: LogStore,
    transport: Arc<TransportShared>,
    applied: watch::Receiver<Option<Position>>,
    /// The queue of local reads, and that of followers' requests to this leader.
    local: Arc<Mutex<ReadQueue>>,
    leader: Arc<Mutex<ReadQueue>>,
    asked: Arc<Mutex<AskedFollower>>,
}

/// The follower whose vote confirms this leader's reads.
#[derive(Clone, Copy, Default)]
struct AskedFollower {
    /// Selects it among the other voters.
    failures: usize,
    not_before: Option<Instant>,
}

#[derive(Default)]
struct ReadQueue {
    running: bool,
    next: Vec<oneshot::Sender<Result<u64, ReadError>>>,
}

impl ReadIndex {
    pub(crate) fn new(
        id: NodeId,
        raft: Raft,
        log: LogStore,
        transport: Arc<TransportShared>,
        applied: watch::Receiver<Option<Position>>,
    ) -> Self {
        Self {
            id,
            raft,
            log,
            transport,
            applied,
            local: Arc::default(),
            leader: Arc::default(),
            asked: Arc::default(),
        }
    }

    /// Returns an index that covers every entry acknowledged before the call, once this server has applied it.
    pub(crate) async fn read(&self) -> Result<u64, ReadError> {
        let mut index = None;
        let mut unconfirmed = "timed out".to_owned();
        let read = async {
            let confirmed = loop {
                match self.wait(&self.local, false).await {
                    Err(ReadError::NoLeader(why)) => unconfirmed = why,
                    confirmed => break confirmed?,
                }
                sleep(RETRY_DELAY).await;
            };
            index = Some(confirmed);
            let mut applied = self.applied.clone();
            let reached = applied
                .wait_for(|at| at.is_some_and(|at| at.index >= confirmed))
                .await;
            reached.map(|_| confirmed).map_err(|_| ReadError::Stopped)
        };
        match timeout(READ_DEADLINE, read).await {
            Ok(result) => result,
            Err(_) => Err(match index {
                Some(index) => ReadError::Behind { index },
                None => ReadError::NoLeader(unconfirmed),
            }),
        }
    }

    /// The read index for `member`, if this server leads. `vote` is the member's vote, read after its reads began.
    pub(crate) async fn for_member(&self, member: NodeId, vote: Vote) -> Result<u64, ReadError> {
        match self.index_by_vote(member, vote).await? {
            Some(index) => Ok(index),
            // The member may remember this server as the leader of another history, in which the index means something else.
            None if !self.is_own_term(vote) => Err(ReadError::NoLeader(
                "the caller does not follow this server's term".to_owned(),
            )),
            None => self.as_leader().await,
        }
    }

    fn is_own_term(&self, vote: Vote) -> bool {
        let own = self.log.vote().map(|own| own.leader_id().term);
        own == Some(vote.leader_id().term)
    }

    pub(crate) fn own_vote(&self) -> Option<WireVote> {
        self.log.vote().as_ref().map(WireVote::from)
    }

    /// The commit index, if this server leads by its own vote and `member`'s, and the two are a majority.
    async fn index_by_vote(&self, member: NodeId, vote: Vote) -> Result<Option<u64>, ReadError> {
        let leader = self.id;
        let committed = move |state: &RaftState<Types>| {
            let committed = state.cluster_committed().copied()?;
            let membership = state.membership_state.effective().membership();
            let two = BTreeSet::from([leader, member]);
            (leads(leader, state.vote_ref(), &vote, committed)
                && are_majority(&two, membership.get_joint_config()))
            .then_some(committed.index)
        };
        self.raft
            .with_raft_state(committed)
            .await
            .map_err(|_| ReadError::Stopped)
    }

    /// The read index, if this server leads.
    pub(crate) async fn as_leader(&self) -> Result<u64, ReadError> {
        self.wait(&self.leader, true).await
    }

    async fn wait(
        &self,
        waiting: &Arc<Mutex<ReadQueue>>,
        as_leader: bool,
    ) -> Result<u64, ReadError> {
        let (sender, receiver) = oneshot::channel();
        let start = {
            let mut waiting = waiting.lock().unwrap_or_else(PoisonError::into_inner);
            if waiting.next.len() >= READS_MAX {
                return Err(ReadError::Full);
            }
            waiting.next.push(sender);
            !std::mem::replace(&mut waiting.running, true)
        };
        if start {
            // A separate task, so that a cancelled reader does not cancel the round for the others.
            tokio::spawn(tasks::finite(
                "read-index",
                self.clone().rounds(waiting.clone(), as_leader),
            ));
        }
        receiver.await.map_err(|_| ReadError::Stopped)?
    }

    /// Runs rounds until no read is waiting.
    async fn rounds(self, waiting: Arc<Mutex<ReadQueue>>, as_leader: bool) {
        loop {
            let readers = {
                let mut waiting = waiting.lock().unwrap_or_else(PoisonError::into_inner);
                if waiting.next.is_empty() {
                    waiting.running = false;
                    return;
                }
                std::mem::take(&mut waiting.next)
            };
            let result = self.round(as_leader).await;
            for reader in readers {
                // The reader may have timed out.
                let _ = reader.send(result.clone());
            }
        }
    }

    async fn round(&self, as_leader: bool) -> Result<u64, ReadError> {
        let leader = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let leader = metrics.current_leader;
            leader.and_then(|id| {
                metrics
                    .membership_config
                    .get_node(&id)
                    .map(|node| node.peer(id))
            })
        };
        match leader {
            Some(leader) if as_leader || leader.id == self.id => self.confirm().await,
            None if as_leader => self.confirm().await,
            Some(leader) => self.ask_leader(&leader).await,
            None => Err(ReadError::NoLeader("no leader is known".to_owned())),
        }
    }

    async fn ask_leader(&self, leader: &Peer) -> Result<u64, ReadError> {
        let response = match self.own_vote() {
            Some(vote) => {
                self.transport
                    .call(leader, READ_WITH_VOTE, vote, ROUND_DEADLINE)
                    .await
            }
            None => self.transport.call(leader, READ, (), ROUND_DEADLINE).await,
        };
        response.map_err(|error| ReadError::NoLeader(error.to_string()))
    }

    /// One of the voters that make a majority with this server.
    fn follower(&self, number: usize) -> Option<Peer> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let suffices = |id: &NodeId| {
            *id != self.id
                && are_majority(
                    &BTreeSet::from([self.id, *id]),
                    membership.get_joint_config(),
                )
        };
        let ids = Vec::from_iter(membership.voter_ids().filter(suffices));
        let id = ids[number.checked_rem(ids.len())?];
        Some(membership.get_node(&id)?.peer(id))
    }

    /// Takes two messages, where a round of heartbeats takes four and waits for the followers' disks.
    async fn confirm_by_vote(&self) -> Option<u64> {
        let lock = || self.asked.lock().unwrap_or_else(PoisonError::into_inner);
        let asked = *lock();
        if asked.not_before > Some(Instant::now()) {
            return None;
        }
        let follower = self.follower(asked.failures)?;
        let index = async {
            self.transport.may_lead(follower.id).ok()?;
            let call = self
                .transport
                .probe(&follower, READ_VOTE, self.own_vote()?, ROUND_DEADLINE);
            let vote: Option<WireVote> = timeout(VOTE_DEADLINE, call).await.ok()?.ok()?;
            self.index_by_vote(follower.id, vote?.into()).await.ok()?
        };
        let index = index.await;
        if index.is_none() {
            *lock() = AskedFollower {
                failures: asked.failures + 1,
                not_before: Some(Instant::now() + VOTE_BACK_OFF),
            };
        }
        index
    }

    async fn confirm(&self) -> Result<u64, ReadError> {
        if let Some(index) = self.confirm_by_vote().await {
            return Ok(index);
        }
        // Followers respond only after syncing the entries sent before, which can be slow.
        let confirmed =
            LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(HEARTBEATS_DEADLINE);
        match self.raft.get_read_linearizer(confirmed).await {
            Ok(linearizer) => Ok(linearizer.read_log_id().index()),
            Err(RaftError::Fatal(_)) => Err(ReadError::Stopped),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(_))) => Err(
                ReadError::NoLeader("this server is not the leader".to_owned()),
            ),
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(quorum))) => {
                let voters = self
                    .raft
                    .metrics()
                    .borrow_watched()
                    .membership_config
                    .membership()
                    .voter_ids()
                    .count();
                Err(ReadError::NoLeader(format!(
                    "{} of {voters} servers answered, which is not a majority",
                    quorum.got.len()
                )))
            }
        }
    }
}

/// Whether both votes name this server as the leader, and its commit index is current, which requires a committed entry of its own term.
fn leads(me: NodeId, mine: &Vote, others: &Vote, committed: LogId) -> bool {
    let leader = mine.leader_id();
    mine.is_committed()
        && leader.voted_for == me
        && leader == others.leader_id()
        && leader.term == committed.leader_id.term
}

/// Whether `members` are a majority of every configuration, as joint consensus requires.
fn are_majority(members: &BTreeSet<NodeId>, configurations: &[BTreeSet<NodeId>]) -> bool {
    !configurations.is_empty()
        && configurations
            .iter()
            .all(|voters| 2 * voters.intersection(members).count() > voters.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::term::Term;

    #[test]
    fn fast_path_needs_matching_votes_and_a_commit_in_this_term() {
        let committed = |term| LogId::from(Position { term, index: 9 });
        let (mine, voted) = (Vote::new_committed(Term(4), 1), Vote::new(Term(4), 1));
        for (mine, others, term, expected) in [
            (mine, mine, 4, true),
            // The follower has voted, but does not know the result yet.
            (mine, voted, 4, true),
            // The leader has committed no entry of its term yet.
            (mine, mine, 3, false),
            // The leader has restarted, so its vote is no longer committed.
            (voted, mine, 4, false),
            // The follower has voted for a later leader, or heard from one.
            (mine, Vote::new(Term(5), 3), 4, false),
            (mine, Vote::new_committed(Term(5), 3), 4, false),
            // The follower still follows an earlier leader.
            (mine, Vote::new_committed(Term(3), 2), 4, false),
            // This server is a follower.
            (
                Vote::new_committed(Term(4), 2),
                Vote::new_committed(Term(4), 2),
                4,
                false,
            ),
            (Vote::new(Term(5), 3), mine, 4, false),
        ] {
            assert_eq!(
                leads(1, &mine, &others, committed(term)),
                expected,
                "{mine} {others} {term}"
            );
        }
    }

    #[test]
    fn majority_is_required_in_every_configuration() {
        type Ids = &'static [u64];
        let rows: [(Ids, &[Ids], bool); 10] = [
            (&[1, 2], &[], false),
            (&[1, 2], &[&[1, 2, 3]], true),
            (&[1, 4], &[&[1, 2, 3]], false),
            (&[1], &[&[1]], true),
            (&[1], &[&[1, 2]], false),
            (&[1, 2], &[&[1, 2]], true),
            (&[1, 2], &[&[1, 2, 3, 4]], false),
            (&[1, 2], &[&[1, 2, 3], &[1, 2, 4]], true),
            (&[1, 2], &[&[1, 2, 3], &[1, 3, 4]], false),
            (&[1, 2, 3], &[&[1, 2, 3, 4, 5]], true),
        ];
        for (members, configurations, majority) in rows {
            let set = |ids: &[u64]| ids.iter().copied().collect::<BTreeSet<_>>();
            let configurations: Vec<_> = configurations.iter().map(|ids| set(ids)).collect();
            assert_eq!(
                are_majority(&set(members), &configurations),
                majority,
                "{members:?} of {configurations:?}"
            );
        }
    }
}
