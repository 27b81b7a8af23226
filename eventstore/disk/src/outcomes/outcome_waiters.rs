//! Callers that wait for the outcome of a proposal. They register before it is sent, and are notified when this server applies it.

use crate::StoreError;
use eventstore::{Applied, Event, Outcome, ProposalId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::oneshot;
use uuid::Uuid;

/// A proposal id, and a number that tells its waiters apart.
pub(crate) type WaiterKey = (ProposalId, u64);
pub(crate) type Notification = (Outcome, Option<Arc<Event>>);

#[derive(Default)]
pub(crate) struct OutcomeWaiters {
    waiting: Mutex<Waiting>,
}

#[derive(Default)]
struct Waiting {
    next: u64,
    by_id: BTreeMap<WaiterKey, oneshot::Sender<Notification>>,
}

impl OutcomeWaiters {
    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a waiter, unless there are `limit` already.
    pub fn register(
        &self,
        id: ProposalId,
        limit: usize,
    ) -> Result<(WaiterKey, oneshot::Receiver<Notification>), StoreError> {
        let (sender, receiver) = oneshot::channel();
        let mut waiting = self.lock();
        if waiting.by_id.len() >= limit {
            return Err(StoreError::TooMany {
                what: "proposals",
                limit,
            });
        }
        waiting.next += 1;
        let key = (id, waiting.next);
        waiting.by_id.insert(key, sender);
        Ok((key, receiver))
    }

    pub fn unregister(&self, key: WaiterKey) {
        self.lock().by_id.remove(&key);
    }

    /// Sends the outcomes of an applied group to their waiters.
    pub fn notify(&self, group: &[Applied]) {
        let mut notifications = Vec::new();
        let mut waiting = self.lock();
        if waiting.by_id.is_empty() {
            return;
        }
        for applied in group {
            for (id, outcome) in &applied.outcomes {
                let senders = waiting.take(*id);
                if !senders.is_empty() {
                    notifications.push((senders, outcome.clone(), event_of(applied, outcome)));
                }
            }
        }
        drop(waiting);
        for (senders, outcome, event) in notifications {
            for sender in senders {
                // A caller that has stopped waiting retries under the same id.
                let _ = sender.send((outcome.clone(), event.clone()));
            }
        }
    }

    /// The ids of the requests that have waiters.
    pub fn requests(&self) -> BTreeSet<Uuid> {
        let waiting = self.lock();
        waiting.by_id.keys().map(|(id, _)| id.uuid).collect()
    }

    /// Sends the outcomes found in an installed snapshot to their waiters.
    pub fn notify_known(&self, known: BTreeMap<ProposalId, Outcome>) {
        for (id, outcome) in known {
            let senders = self.lock().take(id);
            for sender in senders {
                let _ = sender.send((outcome.clone(), None));
            }
        }
    }

    pub fn waiting(&self) -> usize {
        self.lock().by_id.len()
    }
}

impl Waiting {
    fn take(&mut self, id: ProposalId) -> Vec<oneshot::Sender<Notification>> {
        let places: Vec<_> = self
            .by_id
            .range((id, 0)..=(id, u64::MAX))
            .map(|(key, _)| *key)
            .collect();
        places
            .iter()
            .filter_map(|key| self.by_id.remove(key))
            .collect()
    }
}

fn event_of(applied: &Applied, outcome: &Outcome) -> Option<Arc<Event>> {
    match outcome {
        Outcome::Rejected(_) => None,
        Outcome::Accepted { last, .. } => {
            let at = applied
                .events
                .binary_search_by_key(last, |(event, _)| event.revision())
                .ok()?;
            Some(applied.events[at].0.clone())
        }
    }
}
