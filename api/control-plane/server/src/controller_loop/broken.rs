//! The decisions that panicked, for the metrics.

use eventstore::Key;
use reconcilers::{RoundOutcome, Waiting, World};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// By key and reconciler. Empty on a server that does not lead.
#[derive(Clone, Debug, Default)]
pub struct BrokenDecisions(Arc<Mutex<BTreeSet<(Key, &'static str)>>>);

impl BrokenDecisions {
    pub(crate) fn count(&self) -> usize {
        self.lock().len()
    }

    /// A key stays listed until it is decided without a panic, or its object is gone.
    pub fn note(&self, outcome: &RoundOutcome, world: &World) {
        let mut broken = self.lock();
        for (name, key) in &outcome.decided {
            broken.remove(&(key.clone(), *name));
        }
        for (name, key, reason) in &outcome.waiting {
            if matches!(reason, Waiting::Broken { .. }) {
                tracing::error!(reconciler = name, %key, %reason, "failed to reconcile; skipping the object until it changes");
                broken.insert((key.clone(), *name));
            }
        }
        broken.retain(|(key, _)| world.get(key).is_some());
    }

    pub(super) fn clear(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<(Key, &'static str)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
