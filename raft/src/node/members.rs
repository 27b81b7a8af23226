//! Membership changes on the leader, one at a time. A server joins as a learner and is promoted to voter once it has caught up.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::{ChangeMembers, Instant as _};
use seams::Peer;
use tokio::time::{sleep, timeout};

use super::Node;
use crate::membership::{MemberProgress, ReplicationStatus};
use crate::types::{Address, LogId, NodeId, Position, Types};

/// Who has acknowledged nothing for so long does not count as answering.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);
/// How long after its election a leader has heard from all who live, and how often it is looked whether it has.
const HEARD_ALL_WITHIN: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Why the membership is as it was, or may be.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    #[error("this server is not the leader")]
    NotLeader { leader: Option<Peer> },
    /// It makes no sense, or another change is under way.
    #[error("{0}")]
    Refused(String),
    #[error("this server is stopping")]
    Stopped,
}

impl Node {
    /// What this server knows of all members, if it leads.
    pub fn replication_status(&self) -> Option<ReplicationStatus> {
        let metrics = self.raft().metrics().borrow_watched().clone();
        if metrics.state != openraft::ServerState::Leader {
            return None;
        }
        let me = self.id();
        let last_log = metrics.last_log_index.unwrap_or(0);
        let (replication, heartbeat) = (metrics.replication?, metrics.heartbeat?);
        let membership = &metrics.membership_config;
        let voters: BTreeSet<NodeId> = membership.voter_ids().collect();
        let members = membership.nodes().map(|(id, node)| {
            let matched = replication.get(id).copied().flatten();
            let heard = heartbeat.get(id).copied().flatten();
            MemberProgress {
                id: *id,
                name: node.name.clone(),
                address: node.address.clone(),
                voter: voters.contains(id),
                matched: if *id == me {
                    Some(last_log)
                } else {
                    matched.map(|id| id.index)
                },
                answers: *id == me || heard.is_some_and(|at| at.elapsed() < ANSWERS_WITHIN),
            }
        });
        Some(ReplicationStatus {
            leader: me,
            last_log,
            members: members.collect(),
        })
    }

    /// The same, to be shown or to refuse something by. A leader that was just elected has heard from nobody yet, and would call all of
    /// them silent: it waits for them, until a second after its election.
    pub async fn settled_replication_status(&self) -> Option<ReplicationStatus> {
        let unheard = || {
            let metrics = self.raft().metrics();
            let metrics = metrics.borrow_watched();
            // Until a member has an entry of this term, the leader is still searching for where its log ends.
            let found = |id: LogId| Position::from(id).term == metrics.current_term;
            let mut members = metrics.replication.iter().flatten();
            members.any(|(_, matched)| !matched.is_some_and(found))
        };
        let is_new = || async {
            let elected = self
                .raft()
                .with_raft_state(|state| state.vote_last_modified());
            matches!(elected.await, Ok(Some(at)) if at.elapsed() < HEARD_ALL_WITHIN)
        };
        // openraft answers nothing while it waits for a disk.
        let _ = timeout(HEARD_ALL_WITHIN, async {
            while unheard() && is_new().await {
                sleep(POLL_INTERVAL).await;
            }
        })
        .await;
        self.replication_status()
    }

    /// Takes a server in, on the leader: it receives the log from now on. Its id must never have been used, for another disk
    /// would not know what was promised under it.
    pub async fn add_learner(&self, peer: &Peer) -> Result<(), ChangeError> {
        let members = self.status().members;
        if let Some(same) = members.iter().find(|member| member.peer.id == peer.id) {
            return if same.peer == *peer {
                Ok(())
            } else {
                Err(ChangeError::Refused(format!(
                    "id {} already belongs to {}",
                    peer.id, same.peer
                )))
            };
        }
        // One that was only ever taken in by a leader whose word did not last may be taken in again: with the disk that it was seen with.
        if self.is_gone(peer.id) {
            return Err(ChangeError::Refused(format!(
                "id {} has been used before; choose a new id",
                peer.id
            )));
        }
        let learner = self
            .raft()
            .add_learner(peer.id, Address::from(peer), false)
            .await;
        learner.map(drop).map_err(refused)
    }

    /// Gives a learner its vote, on the leader, if it may have it.
    pub async fn promote_member(&self, id: NodeId) -> Result<(), ChangeError> {
        self.leading()?
            .may_promote(id)
            .map_err(ChangeError::Refused)?;
        self.change(ChangeMembers::AddVoterIds(BTreeSet::from([id])))
            .await
    }

    /// Sends a server away, on the leader, if the rest can go on without it; another than the leader itself, which has to hand
    /// over leadership first. Its id is used up.
    pub async fn remove_member(&self, id: NodeId) -> Result<(), ChangeError> {
        let replication_status = self.leading()?;
        replication_status
            .may_remove(id)
            .map_err(ChangeError::Refused)?;
        if id == self.id() {
            return Err(ChangeError::Refused(
                "the leader cannot be removed; transfer leadership first".to_owned(),
            ));
        }
        let ids = BTreeSet::from([id]);
        let voter = replication_status
            .member(id)
            .is_some_and(|member| member.voter);
        self.change(if voter {
            ChangeMembers::RemoveVoters(ids)
        } else {
            ChangeMembers::RemoveNodes(ids)
        })
        .await
    }

    /// Ends a change that a leader before this one left half done: two majorities would be needed until then.
    pub async fn finish_change(&self) -> Result<(), ChangeError> {
        let half = {
            let metrics = self.raft().metrics();
            let metrics = metrics.borrow_watched();
            let membership = metrics.membership_config.membership();
            membership.get_joint_config().len() > 1
        };
        if !half {
            return Ok(());
        }
        self.change(ChangeMembers::AddVoterIds(BTreeSet::new()))
            .await
    }

    fn leading(&self) -> Result<ReplicationStatus, ChangeError> {
        self.replication_status()
            .ok_or_else(|| ChangeError::NotLeader {
                leader: self.status().leader,
            })
    }

    async fn change(&self, change: ChangeMembers<NodeId, Address>) -> Result<(), ChangeError> {
        let changed = self.raft().change_membership(change, false).await;
        changed.map(drop).map_err(refused)
    }
}

fn refused(error: RaftError<Types, ClientWriteError<Types>>) -> ChangeError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => ChangeError::NotLeader {
            leader: forward
                .leader_id
                .zip(forward.leader_node)
                .map(|(id, node)| node.peer(id)),
        },
        RaftError::APIError(error) => ChangeError::Refused(error.to_string()),
        RaftError::Fatal(_) => ChangeError::Stopped,
    }
}
