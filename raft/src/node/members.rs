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

/// A member counts as unresponsive after this long without an acknowledgement.
const RESPONSIVE_WINDOW: Duration = Duration::from_secs(2);
/// The time after its election within which a leader hears from all live members.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Why a membership change failed. An interrupted change may still take effect.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    #[error("this server is not the leader")]
    NotLeader { leader: Option<Peer> },
    /// The change is invalid or unsafe, or another is in progress.
    #[error("{0}")]
    Refused(String),
    #[error("this server is stopping")]
    Stopped,
}

impl Node {
    /// The progress of all members. `None` unless this server is the leader.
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
                answers: *id == me || heard.is_some_and(|at| at.elapsed() < RESPONSIVE_WINDOW),
            }
        });
        Some(ReplicationStatus {
            leader: me,
            last_log,
            members: members.collect(),
        })
    }

    /// Like [`Self::replication_status`], but waits for the members' first responses, until a second after the election. Use it for display
    /// and validation, because a new leader would report every member as unresponsive.
    pub async fn settled_replication_status(&self) -> Option<ReplicationStatus> {
        let is_probing = || {
            let metrics = self.raft().metrics();
            let metrics = metrics.borrow_watched();
            // Until a member has an entry of this term, the leader is still searching for where its log ends.
            let found = |id: LogId| Position::from(id).term == metrics.current_term.0;
            let mut members = metrics.replication.iter().flatten();
            members.any(|(_, matched)| !matched.is_some_and(found))
        };
        let is_new = || async {
            let elected = self
                .raft()
                .with_raft_state(|state| state.vote_last_modified());
            matches!(elected.await, Ok(Some(at)) if at.elapsed() < SETTLE_TIMEOUT)
        };
        // openraft answers nothing while it waits for a disk.
        let _ = timeout(SETTLE_TIMEOUT, async {
            while is_probing() && is_new().await {
                sleep(POLL_INTERVAL).await;
            }
        })
        .await;
        self.replication_status()
    }

    /// Adds a learner, which receives the log from now on. Leader only. The id must be unused, because a new disk would lack the votes and
    /// entries acknowledged under it.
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
        // A server whose addition was never committed can be added again, with the same disk.
        if self.is_removed(peer.id) {
            return Err(ChangeError::Refused(format!(
                "id {} has been used before; choose a new id",
                peer.id
            )));
        }
        self.term_established().await;
        let learner = self
            .raft()
            .add_learner(peer.id, Address::from(peer), false)
            .await;
        learner.map(drop).map_err(change_error)
    }

    /// Promotes a learner to voter, if [`ReplicationStatus::may_promote`] allows it. Leader only.
    pub async fn promote_member(&self, id: NodeId) -> Result<(), ChangeError> {
        self.leader_status()?
            .may_promote(id)
            .map_err(ChangeError::Refused)?;
        self.change(ChangeMembers::AddVoterIds(BTreeSet::from([id])))
            .await
    }

    /// Removes a member, if the rest keep a quorum. Its id can never be reused. Leader only; to remove the leader, transfer leadership
    /// first.
    pub async fn remove_member(&self, id: NodeId) -> Result<(), ChangeError> {
        let replication_status = self.leader_status()?;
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

    /// Calls a member at this address from now on, whatever the membership says.
    pub fn redirect(&self, peer: Peer) {
        self.inner.transport.network.redirect(peer);
    }

    /// Records a member's new address. Leader only. A wrong one cannot split the cluster, because each response carries its server's id.
    pub async fn set_address(&self, peer: &Peer) -> Result<(), ChangeError> {
        if self.leader_status()?.member(peer.id).is_none() {
            return Err(ChangeError::Refused(format!(
                "server {} is not a member",
                peer.id
            )));
        }
        self.change(ChangeMembers::SetNodes(
            [(peer.id, Address::from(peer))].into(),
        ))
        .await
    }

    /// Leaves a joint configuration that an earlier leader did not finish. Until then, commits need both majorities.
    pub async fn finish_change(&self) -> Result<(), ChangeError> {
        let is_joint = {
            let metrics = self.raft().metrics();
            let metrics = metrics.borrow_watched();
            let membership = metrics.membership_config.membership();
            membership.get_joint_config().len() > 1
        };
        if !is_joint {
            return Ok(());
        }
        self.change(ChangeMembers::AddVoterIds(BTreeSet::new()))
            .await
    }

    fn leader_status(&self) -> Result<ReplicationStatus, ChangeError> {
        self.replication_status()
            .ok_or_else(|| ChangeError::NotLeader {
                leader: self.status().leader,
            })
    }

    async fn change(&self, change: ChangeMembers<NodeId, Address>) -> Result<(), ChangeError> {
        self.term_established().await;
        let changed = self.raft().change_membership(change, false).await;
        changed.map(drop).map_err(change_error)
    }

    /// Waits briefly for a new leader's first commit, before which openraft refuses a membership change.
    async fn term_established(&self) {
        let mut metrics = self.raft().metrics();
        let established = metrics.wait_until(|it| {
            let applied_term = it.last_applied.map(|id| id.leader_id.term);
            it.state != openraft::ServerState::Leader || applied_term == Some(it.current_term)
        });
        let _ = timeout(SETTLE_TIMEOUT, established).await;
    }
}

fn change_error(error: RaftError<Types, ClientWriteError<Types>>) -> ChangeError {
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
