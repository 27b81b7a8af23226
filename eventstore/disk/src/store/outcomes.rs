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

/// A proposal's outcome, with its event.
#[derive(Clone, Debug)]
pub struct Settled {
    pub outcome: Outcome,
    /// The event of an accepted proposal. A duplicate gets the original's event.
    pub event: Option<Arc<Event>>,
}

/// A registration for a proposal's outcome. Dropping it stops the wait, but does not cancel the proposal.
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

    /// Waits for the outcome; the caller sets the timeout. Cancel-safe.
    pub async fn settled(&mut self) -> Result<Settled, ReadError> {
        let (outcome, event) = match self.known.clone() {
            Some(outcome) => (outcome, None),
            None => match (&mut self.receiver).await {
                Ok((outcome, event)) => {
                    self.known = Some(outcome.clone());
                    (outcome, event)
                }
                // The sender is dropped only after sending, or with the store, which `self` keeps alive.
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
    /// Registers for a proposal's outcome. Call it before sending the proposal, with the proposal's `first_sent`. An outcome that
    /// is already known is available at once.
    pub fn expect_outcome(&self, id: ProposalId, first_sent: u64) -> Result<Expecting, StoreError> {
        let mut expecting = self.expect_new_outcome(id)?;
        // Look up after registering, so that an outcome applied in between is not missed.
        expecting.known = self.known_outcome(id, first_sent)?;
        Ok(expecting)
    }

    /// Like [`Self::expect_outcome`], for a proposal that was never sent. It cannot have an outcome yet, so this skips the
    /// lookup, which would wait for the entry being applied.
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

    /// The outcome of a proposal first sent at the log index `first_sent`, if it is published and still retained.
    pub fn known_outcome(
        &self,
        id: ProposalId,
        first_sent: u64,
    ) -> Result<Option<Outcome>, StoreError> {
        let mut known = self.outcomes_of(&[id.uuid].into(), first_sent)?;
        Ok(known.remove(&id))
    }

    /// The published, retained outcomes of all attempts of these requests. The disk is searched back to the log index
    /// `first_sent`; pass 0 if that is unknown, to search all outcomes.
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

    /// Like [`Self::outcomes_of`], for all requests with an id in one of these ranges.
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
