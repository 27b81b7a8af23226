//! Authorization of other servers' calls. A certificate outlives its server's membership, so its name must be a member's.
//!
//! A server that missed a membership change must still be able to follow a leader that it has never heard of. So Raft's own
//! messages are accepted from any server certificate once there has been no leader for [`LEADERLESS`], and by a server that
//! has not joined yet. The methods of the layers above never are.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant as _, ServerState};
use seams::{PeerIdentity, Refusal, RefusalCode};
use tokio::time::Instant;

use crate::state_machine::Raft;

/// Longer than an election takes.
const LEADERLESS: Duration = Duration::from_secs(5);

pub(crate) struct CallerAuthorizer {
    raft: Raft,
    /// The sender and time of the last accepted append. Initially no sender, and this server's start time.
    last_leader: Mutex<(Option<String>, Instant)>,
    /// Methods that non-members may call.
    open_methods: Mutex<BTreeSet<String>>,
}

/// What this server knows of a caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Caller {
    /// A voter, a learner, or the leader that this server follows.
    Member,
    /// Not a known member, but this server may be out of date.
    Unknown,
    NonMember,
}

impl CallerAuthorizer {
    pub(crate) fn new(raft: Raft) -> Self {
        Self {
            raft,
            last_leader: Mutex::new((None, Instant::now())),
            open_methods: Mutex::default(),
        }
    }

    pub(crate) fn open(&self, method: &str) {
        lock(&self.open_methods).insert(method.to_owned());
    }

    pub(crate) fn record_leader_contact(&self, leader: &PeerIdentity) {
        let mut last = lock(&self.last_leader);
        if last.0.as_ref() != Some(&leader.name) {
            last.0 = Some(leader.name.clone());
        }
        last.1 = Instant::now();
    }

    /// Authorizes Raft's own messages. The refusal is not `Forbidden`, because that stops the sender permanently, and it may be a new
    /// member.
    pub(crate) fn check_raft(&self, from: &PeerIdentity) -> Result<(), Refusal> {
        match self.classify(from) {
            Caller::Member | Caller::Unknown => Ok(()),
            Caller::NonMember => Err(not_a_member(RefusalCode::Unavailable, from)),
        }
    }

    /// Authorizes every other method.
    pub(crate) fn check(&self, from: &PeerIdentity, method: &str) -> Result<(), Refusal> {
        if self.classify(from) == Caller::Member || lock(&self.open_methods).contains(method) {
            return Ok(());
        }
        Err(not_a_member(RefusalCode::Forbidden, from))
    }

    fn classify(&self, from: &PeerIdentity) -> Caller {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let (latest, committed) = (
            &metrics.membership_config,
            &metrics.committed_membership_config,
        );
        let mut members = latest.nodes().chain(committed.nodes());
        if members.any(|(_, member)| member.name == from.name) {
            return Caller::Member;
        }
        let has_leader = if metrics.state == ServerState::Leader {
            let acknowledged = metrics.last_quorum_acked;
            latest.voter_ids().count() == 1
                || acknowledged.is_some_and(|at| at.elapsed() < LEADERLESS)
        } else {
            let last = lock(&self.last_leader);
            let is_recent = last.1.elapsed() < LEADERLESS;
            if is_recent && last.0.as_ref() == Some(&from.name) {
                return Caller::Member;
            }
            is_recent && latest.nodes().next().is_some()
        };
        if has_leader {
            Caller::NonMember
        } else {
            Caller::Unknown
        }
    }
}

fn not_a_member(code: RefusalCode, from: &PeerIdentity) -> Refusal {
    let message = format!("{} is not a member of this cluster", from.name);
    Refusal::new(code, message)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
