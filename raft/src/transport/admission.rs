//! Lets votes, terms, entries and snapshots pass only within one history.
//!
//! A candidate or a leader is admitted if its log provably has all that this server has committed or acknowledged. The proof comes from
//! this server's own lineage, or from the sender's last summary. If neither has it, the sender runs an exchange and calls again.

use std::time::Duration;

use bytes::Bytes;
use seams::{Network, NetworkError, Peer};
use serde::de::DeserializeOwned;

use super::TransportShared;
use super::peer_table::PeerRecord;
use crate::ancestry::{Denied, Lineage, UNPROVED};
use crate::membership::{Rejection, RejectionKind};
use crate::term::has_id;
use crate::types::{NodeId, Position};

/// What a message shows of its sender's log.
struct SenderLog<'a> {
    /// Its last entry. For a leader that is any future entry of its term.
    end: Option<Position>,
    /// Other entries that it has.
    entries: &'a [Option<Position>],
    /// Raft will reject the message, and answer with this server's term.
    is_stale: bool,
}

impl TransportShared {
    /// `entries` are any that the leader is known to have.
    pub(crate) async fn admit_leader(
        &self,
        leader: NodeId,
        term: u64,
        entries: &[Option<Position>],
    ) -> Result<(), Denied> {
        self.rollback.peers_asked().await?;
        let own_term = self.log.vote().map(|vote| vote.leader_id().term.0);
        let end = Position {
            term,
            index: u64::MAX,
        };
        let log = SenderLog {
            end: Some(end),
            entries,
            is_stale: Some(term) < own_term,
        };
        self.admit(leader, &log)
    }

    /// Returns the last entry by which Raft must judge the candidate's log.
    pub(crate) async fn admit_candidate(
        &self,
        candidate: NodeId,
        term: u64,
        last: Option<Position>,
    ) -> Result<Option<Position>, Denied> {
        self.rollback.peers_asked().await?;
        let own_last = self.log.last();
        let log = SenderLog {
            end: last,
            entries: &[],
            is_stale: last < own_last,
        };
        self.admit(candidate, &log)?;
        self.rollback.may_vote_in(term)?;
        // After a rollback, this server's uncommitted tail can have a higher term than a committed entry that it contradicts. That tail
        // can never be committed, and would block every election.
        let record = self.peers.get(candidate);
        let has = |entry| self.sender_has(&record, entry, last) == Some(true);
        let committed = record.summary.as_ref().and_then(|it| it.committed.last());
        let mut known = committed.into_iter().chain(self.rollback.missing());
        // One id tells the two terms apart. The term in which the format level was raised has none.
        let tail_has_id = own_last.is_some_and(|it| has_id(it.term));
        let is_distinct = |entry: Position| tail_has_id || has_id(entry.term);
        let has_more = known.any(|entry| is_distinct(entry) && self.log.lacks(entry) && has(entry));
        Ok(if has_more && self.required().is_none_or(has) {
            last.max(own_last)
        } else {
            last
        })
    }

    /// Checks that the lineage of a leader's snapshot is known, so that it outlives the installation.
    pub(crate) fn admit_snapshot(&self, last: Option<Position>) -> Result<(), Denied> {
        let Some(last) = last.filter(|last| has_id(last.term)) else {
            return Ok(());
        };
        let has_term = |lineage: &Lineage| lineage.up_to(last).is_some();
        let is_known = self.log.with_lineage(has_term)
            || self.log.evidence().ahead.as_ref().is_some_and(has_term)
            || Some(last) <= self.log.committed();
        is_known.then_some(()).ok_or(Denied::Unproved)
    }

    /// Whether this server may ask `peer` for a vote, or send it entries.
    pub(crate) fn may_lead(&self, peer: NodeId) -> Result<(), Denied> {
        if self.has_diverged(peer) {
            return Err(Denied::Diverged);
        }
        match self.rollback.missing() {
            Some(_) => Err(Denied::RolledBack),
            None => Ok(()),
        }
    }

    /// Sends a candidate's or a leader's message, with the exchanges that either side needs for its proof.
    pub(super) async fn call_as_leader<A: DeserializeOwned>(
        &self,
        to: &Peer,
        method: &'static str,
        message: Bytes,
        deadline: Duration,
    ) -> Result<A, NetworkError> {
        let denied = |denied: Denied| NetworkError::Unreachable {
            peer: to.to_string(),
            reason: denied.to_string(),
        };
        self.rollback.peers_asked().await.map_err(denied)?;
        if !self.rollback.is_new() && !self.peers.get(to.id).is_introduced() {
            match self.exchange(to).await {
                // A removed server is refused the exchange, and must still learn of its removal.
                Ok(()) | Err(NetworkError::Refused { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        self.may_lead(to.id).map_err(denied)?;
        let mut response = self
            .network
            .call(to, method, message.clone(), deadline)
            .await;
        if response.as_ref().is_err_and(needs_exchange) && self.exchange(to).await.is_ok() {
            self.may_lead(to.id).map_err(denied)?;
            response = self.network.call(to, method, message, deadline).await;
        }
        self.receive(to, response)
    }

    /// The last entry that a candidate or a leader must have.
    fn required(&self) -> Option<Position> {
        self.rollback.missing().or_else(|| self.log.committed())
    }

    fn admit(&self, sender: NodeId, log: &SenderLog<'_>) -> Result<(), Denied> {
        let record = self.peers.get(sender);
        if !self.rollback.is_new() && !record.is_introduced() {
            return Err(Denied::Unproved);
        }
        if self.has_diverged(sender) {
            return Err(Denied::Diverged);
        }
        let Some(required) = self.required() else {
            return Ok(());
        };
        let has_required = |later| self.sender_has(&record, required, later);
        if log.entries.iter().any(|it| has_required(*it) == Some(true)) {
            return Ok(());
        }
        // Terms without ids prove nothing, and the lack of a proof must not stop a healthy cluster.
        let needs_proof = has_id(required.term);
        let can_exchange = needs_proof || record.log().is_some();
        let is_summary_current = || {
            let end = log.end.zip(record.log());
            record.is_heard() && end.is_none_or(|(end, theirs)| theirs.up_to(end).is_some())
        };
        match has_required(log.end) {
            Some(true) => Ok(()),
            None if can_exchange && !is_summary_current() => Err(Denied::Unproved),
            None if !needs_proof => Ok(()),
            // Its term may pass only if it has not diverged since its last summary.
            _ if can_exchange && !record.is_heard() => Err(Denied::Unproved),
            Some(false) if log.is_stale => Ok(()),
            Some(false) | None => Err(Denied::LacksEntries),
        }
    }

    /// Whether a log that has `later` has `entry`. None if no known lineage tells.
    fn sender_has(
        &self,
        sender: &PeerRecord,
        entry: Position,
        later: Option<Position>,
    ) -> Option<bool> {
        let Some(later) = later else {
            return Some(false);
        };
        let precedes = |lineage: &Lineage| lineage.precedes(entry, later);
        let by_summary = sender.log().and_then(precedes);
        by_summary.or_else(|| self.log.with_lineage(precedes))
    }
}

/// A server of another history may know this server's id by another disk. That refusal must not stop this server.
fn needs_exchange(error: &NetworkError) -> bool {
    let is_unproved =
        matches!(error, NetworkError::Refused { message, .. } if message.contains(UNPROVED));
    is_unproved || Rejection::from_error(error).is_some_and(|it| it.kind == RejectionKind::Other)
}
