//! The outcome of a proposal. The last 200,000 are retained, so that a retried proposal gets the same answer as the first try.

use crate::{Expected, Key, ProposalId};
use serde::{Deserialize, Serialize};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::ops::{Range, RangeInclusive};
use uuid::Uuid;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The proposal became the event with the revisions `first..=last`.
    Accepted { first: u64, last: u64 },
    /// Nothing changed. Boxed, because rejections are rare and large, and up to 200,000 outcomes can be in memory.
    Rejected(Box<Rejection>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// An expectation did not hold. `current`: the key's revision now, None when it is absent.
    #[error("expected {key} to be {expected}, but {}", describe(*current))]
    Expectation {
        key: Key,
        expected: Expected,
        current: Option<u64>,
    },
    /// The proposal was first sent before the oldest retained outcome, so apply cannot tell whether it is a duplicate.
    #[error(
        "outcome unknown: the proposal was first sent at log index {first_sent}, before the oldest retained outcome"
    )]
    TooOld { first_sent: u64 },
    /// A reconciler's proposal reached the log in a different term than it was decided in.
    #[error("the leader changed: decided in term {decided}, applied in term {applied}")]
    OtherTerm { decided: u64, applied: u64 },
    /// The agent's session was superseded or lost.
    #[error("the session of node {node} with epoch {epoch} is not open")]
    Fenced { node: String, epoch: u64 },
    /// The command does not fit the current state, for example a second bootstrap. The text is stored with the outcome by every
    /// server, so it is part of apply and must be the same in all releases.
    #[error("{0}")]
    NotNow(String),
}

fn describe(current: Option<u64>) -> String {
    match current {
        Some(revision) => format!("it is at revision {revision}"),
        None => "it does not exist".to_owned(),
    }
}

/// A retained outcome as stored on disk, with its sequence number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutcomeRecord {
    pub sequence: u64,
    /// The log index of its entry.
    pub index: u64,
    pub id: ProposalId,
    pub outcome: Outcome,
}

/// The sequence number of an outcome, and the log entry that produced it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutcomePosition {
    pub sequence: u64,
    /// The log index of its entry.
    pub index: u64,
}

/// The outcomes of the most recent proposals, by which apply detects duplicates and so executes each write once. Reconcilers'
/// outcomes are not included, because the term check rejects their duplicates.
///
/// Only the newest are cached in memory; the rest are on disk. A proposal's outcome always has a higher log index than its
/// `first_sent`, so only a long-delayed proposal needs an uncached one. Apply does no I/O, so before each entry its caller must:
///
/// 1. load the outcomes that the entry may need ([`Self::uncached_for`], [`Self::load_older`]), so that no duplicate is missed;
/// 2. supply the log indexes of the outcomes that will expire next ([`Self::missing_indexes`], [`Self::supply_indexes`]).
#[derive(Clone, Debug)]
pub struct Outcomes {
    /// The newest outcomes, with consecutive sequence numbers.
    cached: VecDeque<OutcomeRecord>,
    /// The sequence number of the newest cached outcome of each id.
    by_id: BTreeMap<ProposalId, u64>,
    /// The retained outcomes have the sequence numbers `oldest..next`.
    oldest: u64,
    next: u64,
    /// An upper bound on the log indexes of the uncached outcomes.
    uncached_up_to: u64,
    /// The position of the last outcome of each of the oldest entries. It gives the log index of an uncached outcome when that expires.
    entries: VecDeque<OutcomePosition>,
    /// The log index of the outcome that expired last.
    expired_up_to: u64,
}

impl Default for Outcomes {
    fn default() -> Self {
        Self::on_disk(1..1, 0, 0)
    }
}

impl Outcomes {
    pub const MAX_RETAINED: usize = 200_000;

    /// Starts with an empty cache. The outcomes in `sequences` are on disk, and none has a log index above `up_to`.
    pub fn on_disk(sequences: Range<u64>, up_to: u64, expired_up_to: u64) -> Self {
        Self {
            cached: VecDeque::new(),
            by_id: BTreeMap::new(),
            oldest: sequences.start,
            next: sequences.end,
            uncached_up_to: up_to,
            entries: VecDeque::new(),
            expired_up_to,
        }
    }

    pub(crate) fn get(&self, id: ProposalId) -> Option<&OutcomeRecord> {
        let sequence = *self.by_id.get(&id)?;
        self.cached.get((sequence - self.first_cached()) as usize)
    }

    /// The outcome of an earlier copy of this proposal. An outcome at or before `first_sent` belongs to another proposal even if
    /// the id matches. It is ignored, because only some servers may have it cached, and apply must be deterministic.
    pub(crate) fn original_outcome(&self, id: ProposalId, first_sent: u64) -> Option<&Outcome> {
        let record = self.get(id).filter(|record| record.index > first_sent);
        record.map(|record| &record.outcome)
    }

    /// The cached outcomes of all attempts of the requests in this range of ids.
    pub fn of_requests(&self, uuids: RangeInclusive<Uuid>) -> impl Iterator<Item = &OutcomeRecord> {
        let (uuid, last) = (*uuids.start(), *uuids.end());
        let attempts = ProposalId { uuid, attempt: 0 }..=ProposalId {
            uuid: last,
            attempt: u32::MAX,
        };
        let first = self.first_cached();
        self.by_id
            .range(attempts)
            .filter_map(move |(_, sequence)| self.cached.get((sequence - first) as usize))
    }

    /// A proposal first sent before this log index may have been applied, with its outcome expired since.
    pub(crate) fn expired_up_to(&self) -> u64 {
        self.expired_up_to
    }

    /// Adds an outcome. Returns its record, and the oldest outcome if that expired as a result.
    pub(crate) fn insert(
        &mut self,
        index: u64,
        id: ProposalId,
        outcome: Outcome,
    ) -> (OutcomeRecord, Option<OutcomePosition>) {
        let record = OutcomeRecord {
            sequence: self.next,
            index,
            id,
            outcome,
        };
        self.by_id.insert(id, record.sequence);
        self.cached.push_back(record.clone());
        self.next += 1;
        let expired =
            (self.next - self.oldest > Self::MAX_RETAINED as u64).then(|| self.expire_oldest());
        (record, expired)
    }

    fn expire_oldest(&mut self) -> OutcomePosition {
        let sequence = self.oldest;
        let is_expired = |entry: &mut OutcomePosition| entry.sequence < sequence;
        while self.entries.pop_front_if(is_expired).is_some() {}
        let index = if self.first_cached() == sequence {
            self.evict_oldest()
        } else {
            self.entries.front().map(|entry| entry.index)
        };
        self.oldest += 1;
        self.expired_up_to =
            index.expect("the caller of apply supplies the log indexes of the oldest outcomes");
        OutcomePosition {
            sequence,
            index: self.expired_up_to,
        }
    }

    /// The sequence number of the oldest cached outcome, or `next` if the cache is empty.
    fn first_cached(&self) -> u64 {
        self.cached
            .front()
            .map_or(self.next, |record| record.sequence)
    }

    /// Evicts the oldest cached outcome and returns its log index.
    fn evict_oldest(&mut self) -> Option<u64> {
        let record = self.cached.pop_front()?;
        if let Entry::Occupied(newest) = self.by_id.entry(record.id)
            && *newest.get() == record.sequence
        {
            newest.remove();
        }
        Some(record.index)
    }

    /// The sequence numbers of the uncached outcomes, if one of them could belong to a proposal first sent at this log index.
    pub fn uncached_for(&self, first_sent: u64) -> Option<Range<u64>> {
        let uncached = self.oldest..self.first_cached();
        (first_sent < self.uncached_up_to && !uncached.is_empty()).then_some(uncached)
    }

    /// Extends the cache backwards. `older` is in ascending order and ends just before the oldest cached outcome.
    /// `uncached_up_to` bounds the log indexes of the outcomes that remain uncached.
    pub fn load_older(
        &mut self,
        older: impl DoubleEndedIterator<Item = OutcomeRecord>,
        uncached_up_to: u64,
    ) {
        for record in older.rev() {
            assert_eq!(
                record.sequence + 1,
                self.first_cached(),
                "outcome sequence numbers must be consecutive"
            );
            self.by_id.entry(record.id).or_insert(record.sequence);
            self.cached.push_front(record);
        }
        self.uncached_up_to = uncached_up_to;
    }

    /// Shrinks the cache towards `limit`, counting `incoming` new outcomes. It evicts at most two for each new one, so a large
    /// load drains gradually. All cached outcomes must already be on disk.
    pub fn evict(&mut self, limit: usize, incoming: usize) {
        let excess = (self.cached.len() + incoming).saturating_sub(limit);
        for _ in 0..excess.min(2 * incoming) {
            let Some(index) = self.evict_oldest() else {
                return;
            };
            self.uncached_up_to = self.uncached_up_to.max(index);
        }
    }

    /// The sequence numbers that would expire with `incoming` more outcomes, and whose log indexes have not been supplied.
    pub fn missing_indexes(&self, incoming: usize) -> Range<u64> {
        let supplied = self.entries.back().map_or(0, |entry| entry.sequence);
        let end = (self.next + incoming as u64).saturating_sub(Self::MAX_RETAINED as u64);
        self.oldest.max(supplied + 1)..end.min(self.next)
    }

    /// Supplies the log indexes of the oldest outcomes: the position of each entry's last outcome, in order.
    pub fn supply_indexes(&mut self, entries: impl IntoIterator<Item = OutcomePosition>) {
        self.entries.extend(entries);
    }
}
