//! The status that a node publishes about itself and the cluster.

use openraft::ServerState;
use seams::Peer;
use tokio::time::Instant;

use crate::types::{LogId, Member, NodeId, Position, StoredMembership, Types};

/// A node's state at one point in time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    pub id: NodeId,
    /// Users see its [`crate::term_number`].
    pub term: u64,
    pub role: Role,
    /// The leader of this term, if known.
    pub leader: Option<Peer>,
    /// The number of leader changes that this server has seen since its start.
    pub leader_changes: u64,
    /// The term and leader of the last counted change.
    last_leadership: Option<(u64, NodeId)>,
    /// The last entry in the log here, committed or not.
    pub last_log: Option<u64>,
    pub committed: Option<Position>,
    pub applied: Option<Position>,
    /// The newest snapshot.
    pub snapshot: Option<Position>,
    /// The last purged entry.
    pub purged: Option<Position>,
    pub members: Vec<Member>,
    /// When the term, role or leader last changed.
    pub since: Instant,
    /// Everything that this server may have served before its restart is applied again, so local reads cannot go back in time.
    pub recovered: bool,
    /// Why this node has stopped permanently, if it has: a log write or an apply failed, or its peers refuse it.
    pub failed: Option<String>,
    /// The cause of `failed` is this server's removal from the cluster, so a restart cannot help.
    pub removed: bool,
}

/// A node's Raft role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Receives the log, and doesn't vote.
    Learner,
    Follower,
    /// Asks for votes.
    Candidate,
    Leader,
    /// Stopped, or failed.
    Stopped,
}

impl Status {
    pub(crate) fn new(id: NodeId) -> Self {
        Self {
            id,
            term: 0,
            role: Role::Learner,
            leader: None,
            leader_changes: 0,
            last_leadership: None,
            last_log: None,
            committed: None,
            applied: None,
            snapshot: None,
            purged: None,
            members: Vec::new(),
            since: Instant::now(),
            recovered: false,
            failed: None,
            removed: false,
        }
    }

    /// Whether this server leads.
    pub fn leads(&self) -> bool {
        self.role == Role::Leader
    }

    /// Updates the members. Returns whether they changed.
    pub(crate) fn update_members(&mut self, membership: &StoredMembership) -> bool {
        let voters: Vec<NodeId> = membership.voter_ids().collect();
        let members: Vec<_> = membership
            .nodes()
            .map(|(id, node)| Member {
                peer: node.peer(*id),
                voter: voters.contains(id),
            })
            .collect();
        let changed = self.members != members;
        self.members = members;
        changed
    }

    /// Updates everything but the members from openraft's metrics. Returns whether anything changed.
    pub(crate) fn update(&mut self, metrics: &openraft::RaftMetrics<Types>) -> bool {
        let address = |id: NodeId| metrics.membership_config.get_node(&id);
        let role = match metrics.state {
            ServerState::Learner => Role::Learner,
            ServerState::Follower => Role::Follower,
            ServerState::Candidate => Role::Candidate,
            ServerState::Leader => Role::Leader,
            ServerState::Shutdown => Role::Stopped,
        };
        let leads = metrics
            .current_leader
            .and_then(|id| Some((id, address(id)?)));
        let same_leader = match (&self.leader, leads) {
            (None, None) => true,
            (Some(known), Some((id, address))) => {
                known.id == id && known.name == address.name && known.address == address.address
            }
            (None, Some(_)) | (Some(_), None) => false,
        };
        let mut changed = false;
        if !same_leader {
            self.leader = leads.map(|(id, address)| address.peer(id));
        }
        if !same_leader || (self.term, self.role) != (metrics.current_term.0, role) {
            self.since = Instant::now();
            (self.term, self.role) = (metrics.current_term.0, role);
            changed = true;
        }
        let last_leadership = self.leader.as_ref().map(|leader| (self.term, leader.id));
        if last_leadership.is_some() && last_leadership != self.last_leadership {
            self.last_leadership = last_leadership;
            self.leader_changes += 1;
            changed = true;
        }
        let mut set = |field: &mut Option<Position>, now: Option<LogId>| {
            let now = now.map(Position::from);
            changed |= *field != now;
            *field = now;
        };
        set(&mut self.committed, metrics.local_committed);
        set(&mut self.applied, metrics.last_applied);
        set(&mut self.snapshot, metrics.snapshot);
        set(&mut self.purged, metrics.purged);
        if self.last_log != metrics.last_log_index {
            self.last_log = metrics.last_log_index;
            changed = true;
        }
        if let Err(fatal) = &metrics.running_state
            && !matches!(fatal, openraft::errors::Fatal::Stopped)
            && self.failed.is_none()
        {
            self.failed = Some(fatal.to_string());
            changed = true;
        }
        changed
    }
}
