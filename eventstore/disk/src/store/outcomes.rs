//! Looking up the outcome of a proposal, and waiting for it.

use crate::outcomes::outcome_waiters::{Notification, WaiterKey};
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
pub struct ProposalResult {
    pub outcome: Outcome,
    /// The event of an accepted proposal. A duplicate gets the original's event.
    pub event: Option<Arc<Event>>,
}

/// A registration for a proposal's outcome. Dropping it stops the wait, but does not cancel the proposal.
pub struct OutcomeWaiter {
    store: Store,
    key: WaiterKey,
    receiver: oneshot::Receiver<Notification>,
    known: Option<Outcome>,
}

impl OutcomeWaiter {
    pub fn id(&self) -> ProposalId {
        self.key.0
    }

    /// Waits for the outcome; the caller sets the timeout. Cancel-safe.
    pub async fn wait(&mut self) -> Result<ProposalResult, ReadError> {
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
        Ok(ProposalResult { outcome, event })
    }
}

impl Drop for OutcomeWaiter {
    fn drop(&mut self) {
        self.store.0.outcomes.unregister(self.key);
    }
}

impl Store {
    /// Registers for a proposal's outcome. Call it before sending the proposal, with the proposal's `first_sent`. An outcome that
    /// is already known is available at once.
    pub fn expect_outcome(
        &self,
        id: ProposalId,
        first_sent: u64,
    ) -> Result<OutcomeWaiter, StoreError> {
        let mut waiter = self.expect_new_outcome(id)?;
        // Look up after registering, so that an outcome applied in between is not missed.
        waiter.known = self.known_outcome(id, first_sent)?;
        Ok(waiter)
    }

    /// Like [`Self::expect_outcome`], for a proposal that was never sent. It cannot have an outcome yet, so this skips the
    /// lookup, which would wait for the entry being applied.
    pub fn expect_new_outcome(&self, id: ProposalId) -> Result<OutcomeWaiter, StoreError> {
        let limit = self.0.config.max_waiters;
        let (key, receiver) = self.0.outcomes.register(id, limit)?;
        Ok(OutcomeWaiter {
            store: self.clone(),
            key,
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
        is_wanted: impl Fn(&Uuid) -> bool,
    ) -> Result<BTreeMap<ProposalId, Outcome>, StoreError> {
        let mut known = BTreeMap::new();
        let published = self.published();
        let uncached = {
            let state = self.state();
            let outcomes = state.outcomes();
            for record in ranges.flat_map(|range| outcomes.of_requests(range)) {
                if record.index <= published.view.position.index {
                    known.insert(record.id, record.outcome.clone());
                }
            }
            outcomes.uncached_for(first_sent)
        };
        if let Some(uncached) = uncached {
            let history = &published.history;
            let found =
                blocking(|| records::of_requests(history, uncached, first_sent, is_wanted))?;
            known.extend(
                found
                    .into_values()
                    .map(|record| (record.id, record.outcome)),
            );
        }
        Ok(known)
    }
}
