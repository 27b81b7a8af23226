//! Publishes a written group: first the new view, then outcomes, then revision and index waiters, then watches.
//! In this order, a caller that is notified of a change can read it.

use crate::Store;
use crate::history::published::Published;
use crate::watch::block::Block;
use eventstore::{Applied, Event, State};
use std::sync::Arc;

/// The previously published view, and the events applied since.
pub(crate) struct Replaced {
    published: Arc<Published>,
    events: Vec<Arc<Event>>,
}

impl Replaced {
    /// Lets the state reuse the previous view, which usually has no readers left when the next group arrives. If it still has
    /// one, the state keeps its current view and copies nodes on write.
    pub fn reuse(self, state: &mut State) {
        if let Ok(published) = Arc::try_unwrap(self.published) {
            state.reuse_view(published.view, &self.events);
        }
    }
}

impl Store {
    pub(crate) fn publish(&self, published: Published, applied: &[Applied]) -> Replaced {
        let (revision, index) = (published.view.revision, published.view.position.index);
        let before = self.0.published.replace(published);
        self.0.counters.count(applied);
        self.0.outcomes.notify(applied);
        self.reached(revision, index);
        let events: Vec<_> = applied
            .iter()
            .flat_map(|applied| applied.events.iter().map(|(event, _)| event.clone()))
            .collect();
        if !events.is_empty() {
            self.0
                .watches
                .cache
                .push(Block::new(revision, events.clone()));
        }
        Replaced {
            published: before,
            events,
        }
    }

    /// Publishes the state of a newly installed database.
    pub(crate) fn publish_switched(&self, published: Published) {
        let (revision, index) = (published.view.revision, published.view.position.index);
        let view = published.view.clone();
        self.0.published.replace(published);
        // If the outcomes cannot be read, their waiters retry or report an unknown outcome.
        let known = self.outcomes_of(&self.0.outcomes.requests(), 0);
        self.0.outcomes.notify_known(known.unwrap_or_default());
        self.reached(revision, index);
        self.0.watches.cache.restart(&view);
    }

    fn reached(&self, revision: u64, index: u64) {
        self.0.revisions.reached(revision);
        self.0.indexes.reached(index);
        self.0.moved.notify_waiters();
    }
}
