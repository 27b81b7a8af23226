//! Leadership transfer.
//!
//! Once told to transfer, openraft's leader accepts no writes, confirms no reads and sends no heartbeats. So only a member that agrees to
//! lead is chosen. If it does not take over, openraft campaigns again. A leader that must not campaign, or finds no majority, ends its term.

use std::future::Future;
use std::time::Duration;

use futures::future::join_all;
use openraft::RaftState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::VoteRequest;
use seams::{NetworkError, Peer};
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::{Inner, Node};
use crate::state_machine::Raft;
use crate::status::Status;
use crate::term::{Term, first_after};
use crate::transport::messages::MAY_LEAD;
use crate::types::{LogId, NodeId, Types, Vote};

/// How long a member may take to say whether it would lead.
const MAY_LEAD_DEADLINE: Duration = Duration::from_secs(1);
/// How long the target may take to request this server's vote, which a slow disk delays. Writes are blocked meanwhile.
const CAMPAIGN_DEADLINE: Duration = Duration::from_secs(2);
/// How long the election may take after that. It needs several syncs in a row.
const ELECTION_DEADLINE: Duration = Duration::from_secs(2);
/// The caller's overall deadline, because a hung disk blocks every step.
const DEADLINE: Duration = Duration::from_secs(4);

/// Why a leadership transfer failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    #[error("this server is not the leader")]
    NotLeader,
    #[error("there is no other voting member to transfer leadership to")]
    NoOtherVoter,
    /// The transfer was not started.
    #[error("the transfer target is fenced, damaged or stopping")]
    NotElectable,
    /// The transfer was not started.
    #[error("the transfer target does not answer")]
    NoAnswer,
    #[error("the transfer target did not become the leader in time")]
    TimedOut,
    #[error("this server is stopping")]
    Stopped,
}

impl Node {
    /// Transfers leadership to `to`, or else to the most up-to-date electable voter, and returns the new leader. If no server takes over,
    /// this one may be re-elected.
    pub async fn transfer_leadership(&self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        let target = self.successor(to).await?;
        let leader = self.outgoing();
        // A separate task, because the transfer must finish even if the caller is cancelled.
        let (sender, ended) = oneshot::channel();
        self.inner.spawn(async move {
            let _ = sender.send(leader.transfer_to(target).await);
        });
        match timeout(DEADLINE, ended).await {
            Ok(ended) => ended.unwrap_or(Err(TransferError::Stopped)),
            Err(_) => Err(TransferError::TimedOut),
        }
    }

    /// Ends this server's term without a successor, which stops its heartbeats. Returns whether it did. It then campaigns like any
    /// follower.
    pub(super) async fn resign(&self) -> bool {
        let leader = self.outgoing();
        let other = {
            let metrics = self.inner.raft.metrics();
            let metrics = metrics.borrow_watched();
            let mut voters = metrics.membership_config.voter_ids();
            voters.find(|voter| *voter != leader.id)
        };
        match (leader.term().await, other) {
            (Some(term), Some(other)) => leader.end_term(term, other).await,
            _ => false,
        }
    }

    fn outgoing(&self) -> OutgoingLeader {
        OutgoingLeader {
            id: self.inner.id,
            raft: self.inner.raft.clone(),
            status: self.watch(),
        }
    }

    /// Chooses the transfer's target.
    async fn successor(&self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        let Inner { id, transport, .. } = &*self.inner;
        let others = {
            let metrics = self.inner.raft.metrics();
            let metrics = metrics.borrow_watched();
            if metrics.current_leader != Some(*id) {
                return Err(TransferError::NotLeader);
            }
            let members = &metrics.membership_config;
            let matched = metrics.replication.as_ref();
            let matched = |id: &NodeId| matched.and_then(|all| all.get(id).copied().flatten());
            let others = members
                .voter_ids()
                .filter(|other| other != id && to.is_none_or(|to| to == *other));
            others
                .filter_map(|other| Some((members.get_node(&other)?.peer(other), matched(&other))))
                .collect::<Vec<(Peer, Option<LogId>)>>()
        };
        if others.is_empty() {
            return Err(TransferError::NoOtherVoter);
        }
        let calls = others
            .iter()
            .map(|(other, _)| transport.call(other, MAY_LEAD, (), MAY_LEAD_DEADLINE));
        let answers: Vec<Result<bool, NetworkError>> = join_all(calls).await;
        let electable = others.iter().zip(&answers);
        let electable = electable.filter(|(_, answer)| matches!(answer, Ok(true)));
        // Ties go to the first, which keeps the simulation deterministic.
        let furthest = electable
            .map(|(other, _)| other)
            .reduce(|best, other| if other.1 > best.1 { other } else { best });
        match furthest {
            Some((other, _)) => Ok(other.id),
            None if answers.iter().any(Result::is_ok) => Err(TransferError::NotElectable),
            None => Err(TransferError::NoAnswer),
        }
    }
}

impl Inner {
    /// Spawns a task that is aborted when the node stops.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = self.tasks();
        tasks.retain(|task| !task.is_finished());
        tasks.push(tokio::spawn(tasks::finite("raft-transfer", task)));
    }
}

/// The old leader's side of a transfer.
struct OutgoingLeader {
    id: NodeId,
    raft: Raft,
    status: watch::Receiver<Status>,
}

impl OutgoingLeader {
    async fn transfer_to(mut self, target: NodeId) -> Result<NodeId, TransferError> {
        let (id, before) = (self.id, self.status.borrow().term);
        let triggered = self.raft.trigger().transfer_leader(target).await;
        triggered.map_err(|_| TransferError::Stopped)?;
        let term = self.term().await.unwrap_or(before);
        // The next term begins when the target requests this server's vote.
        let next = self.status.wait_for(|status| status.term > term);
        let campaigned = timeout(CAMPAIGN_DEADLINE, next).await.is_ok();
        if !campaigned && self.end_term(term, target).await {
            return Err(TransferError::TimedOut);
        }
        let has_new_leader = |status: &Status| status.term > term && status.leader.is_some();
        match timeout(ELECTION_DEADLINE, self.status.wait_for(has_new_leader)).await {
            Ok(Ok(status)) => match &status.leader {
                Some(leader) if leader.id != id => Ok(leader.id),
                Some(_) | None => Err(TransferError::TimedOut),
            },
            Ok(Err(_)) => Err(TransferError::Stopped),
            Err(_) => Err(TransferError::TimedOut),
        }
    }

    /// The term that this server leads, in which openraft has recorded the transfer. It may be later than the published term. `None` if the
    /// target has already taken over.
    async fn term(&self) -> Option<u64> {
        let id = self.id;
        let own_term = move |state: &RaftState<Types>| {
            let vote = *state.vote_ref();
            let term = vote.leader_id().term;
            (vote == Vote::new_committed(term, id)).then_some(term.0)
        };
        self.raft.with_raft_state(own_term).await.ok().flatten()
    }

    /// Ends `term` if this server still leads it, by voting for the target as if it had asked. Returns whether it did. The target may still
    /// win; if no server does, this one campaigns like any follower.
    async fn end_term(&self, term: u64, target: NodeId) -> bool {
        let own = Vote::new_committed(Term(term), self.id);
        let last = move |state: &RaftState<Types>| {
            (*state.vote_ref() == own).then(|| state.log_ids.last().copied())
        };
        let Ok(Some(last)) = self.raft.with_raft_state(last).await else {
            return false;
        };
        let mut request = VoteRequest::new(Vote::new(Term(first_after(term)), target), last);
        // Otherwise the leader's lease would reject the vote.
        request.leadership_transfer_from = Some(own);
        if let Err(error) = self.raft.vote(request).await {
            tracing::warn!(%error, "failed to step down as the leader");
        }
        true
    }
}
