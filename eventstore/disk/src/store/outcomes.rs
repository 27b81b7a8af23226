//! Looking up the outcome of a proposal, and waiting for it.

use crate::outcomes::outcome_waiters::{Place, Told};
use crate::outcomes::records;
use crate::{ReadError, Store, StoreError};
use eventstore::{Event, Outcome, ProposalId};
use seams::blocking;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use tokio::sync::oneshot;
use uuid::Uuid;

/// What came of a proposal.
#[derive(Clone, Debug)]
pub struct Settled {
    pub outcome: Outcome,
    /// The event, when it was accepted; also of a repetition, which gets the first one's.
    pub event: Option<Arc<Event>>,
}

/// A proposal whose outcome is waited for. Dropping it gives up waiting, which changes nothing about the proposal.
pub struct Expecting {
    store: Store,
    place: Place,
    receiver: oneshot::Receiver<Told>,
    known: Option<Outcome>,
}

impl Expecting {
    pub fn id(&self) -> ProposalId {
        self.place.0
    }

    /// Waits for the outcome; the caller bounds it. Cancelled, it may be awaited again.
    pub async fn settled(&mut self) -> Result<Settled, ReadError> {
        let (outcome, event) = match self.known.clone() {
            Some(outcome) => (outcome, None),
            None => match (&mut self.receiver).await {
                Ok((outcome, event)) => {
                    self.known = Some(outcome.clone());
                    (outcome, event)
                }
                // The sender goes with the store, which is held here, or by telling.
                Err(_) => unreachable!("an outcome is sent once and remembered afterwards"),
            },
        };
        let event = match (&outcome, event) {
            (Outcome::Accepted { last, .. }, None) => blocking(|| self.store.event_at(*last))?,
            (_, event) => event,
        };
        Ok(Settled { outcome, event })
    }
}

impl Drop for Expecting {
    fn drop(&mut self) {
        self.store.0.outcomes.unregister(self.place);
    }
}

impl Store {
    /// Registers for a proposal's outcome; to be called before the proposal is sent. One that is known already is told at once.
    /// `first_sent` is the proposal's own.
    pub fn expect_outcome(&self, id: ProposalId, first_sent: u64) -> Result<Expecting, StoreError> {
        let mut expecting = self.expect_new_outcome(id)?;
        // Looked up after registering: what is applied in between is told by the one or the other.
        expecting.known = self.known_outcome(id, first_sent)?;
        Ok(expecting)
    }

    /// The same of a proposal that was never sent: nothing can be known of it, and to look would be to wait for the entry that is being
    /// applied.
    pub fn expect_new_outcome(&self, id: ProposalId) -> Result<Expecting, StoreError> {
        let limit = self.0.config.max_waiters;
        let (place, receiver) = self.0.outcomes.register(id, limit)?;
        Ok(Expecting {
            store: self.clone(),
            place,
            receiver,
            known: None,
        })
    }

    /// What came of a proposal that was first sent when `first_sent` was applied, as far as it is kept, and published.
    pub fn known_outcome(
        &self,
        id: ProposalId,
        first_sent: u64,
    ) -> Result<Option<Outcome>, StoreError> {
        let mut known = self.outcomes_of(&[id.uuid].into(), first_sent)?;
        Ok(known.remove(&id))
    }

    /// What came of all tries of these requests, as far as it is kept, and published. What is not in memory is searched as far back as
    /// the log index with which they were first sent: all that is kept, where that is not known and 0.
    pub fn outcomes_of(
        &self,
        uuids: &BTreeSet<Uuid>,
        first_sent: u64,
    ) -> Result<BTreeMap<ProposalId, Outcome>, StoreError> {
        if uuids.is_empty() {
            return Ok(BTreeMap::new());
        }
        let each = uuids.iter().map(|uuid| *uuid..=*uuid);
        self.outcomes(each, first_sent, |uuid| uuids.contains(uuid))
    }

    /// The same of all requests whose ids lie in one of these ranges.
    pub fn outcomes_among(
        &self,
        ranges: &[RangeInclusive<Uuid>],
    ) -> Result<BTreeMap<ProposalId, Outcome>, StoreError> {
        self.outcomes(ranges.iter().cloned(), 0, |uuid| {
            ranges.iter().any(|range| range.contains(uuid))
        })
    }

    fn outcomes(
        &self,
        ranges: impl Iterator<Item = RangeInclusive<Uuid>>,
        first_sent: u64,
        is_asked_for: impl Fn(&Uuid) -> bool,
    ) -> Result<BTreeMap<ProposalId, Outcome>, StoreError> {
        let mut known = BTreeMap::new();
        let published = self.published();
        let away = {
            let state = self.state();
            let outcomes = state.outcomes();
            for kept in ranges.flat_map(|range| outcomes.of_requests(range)) {
                if kept.index <= published.view.position.index {
                    known.insert(kept.id, kept.outcome.clone());
                }
            }
            outcomes.away_for(first_sent)
        };
        if let Some(away) = away {
            let history = &published.history;
            let found = blocking(|| records::of_requests(history, away, first_sent, is_asked_for))?;
            known.extend(found.into_values().map(|kept| (kept.id, kept.outcome)));
        }
        Ok(known)
    }
}
