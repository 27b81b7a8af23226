//! Opening watches.

use crate::watch::cursor::{Watch, WatchRequest};
use crate::watch::events::Events;
use crate::{ReadError, Store};

impl Store {
    /// Watches a resource from a revision on.
    pub fn watch(&self, request: WatchRequest) -> Result<Watch, ReadError> {
        self.check_watchable(Some(&request.resource), request.from)?;
        // A client at such a revision may have seen changes that no later event undoes.
        self.not_lost(request.from)?;
        Ok(Watch::new(&self.0.watches, request)?)
    }

    /// Streams the events after a revision, past and future. A revision inside an event starts with that whole event.
    pub fn all_events(&self, from: u64) -> Result<Events, ReadError> {
        self.check_watchable(None, from)?;
        Ok(Events::new(&self.0.watches, from)?)
    }

    /// Whether history can be read from a revision on: a resource's, or everything.
    fn check_watchable(&self, resource: Option<&str>, from: u64) -> Result<(), ReadError> {
        let published = self.published();
        published.check_readable(None, from)?;
        published.check_changes_retained(resource, from)
    }
}
