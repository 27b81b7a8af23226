//! Makes the readers through which restore, recovery and diagnosis see a server's store.

use std::borrow::Cow;
use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

use apiserver::registry::mirror;
use apiserver::request::RequestContext;
use apiserver::response::past_error;
use apiserver::secrets::Secrets;
use eventstore::{Actor, ChangeRecord, Envelope, Folded, Key, Object, Outcome, View};
use eventstore_disk::Store;
use past::{Bounds, History, Read, Reader};
use seams::Order;
use serde_json::Value;
use uuid::Uuid;

use crate::viewer::Viewer;

struct Stored {
    store: Store,
    /// Whether a mirror's event gets the author that a later audit record named. That takes one more read.
    joins_authors: bool,
    /// For the annotations by which a Secret belongs to a Helm release.
    secrets: Secrets,
}

impl Stored {
    fn shown(&self, event: Envelope) -> Envelope {
        if self.joins_authors {
            return join_author(&self.store, event);
        }
        event
    }
}

/// For a command that has the store itself.
pub fn unrestricted(store: &Store) -> Reader {
    Reader::new(Arc::new(Stored {
        store: store.clone(),
        joins_authors: false,
        secrets: Secrets::default(),
    }))
}

/// For the links to Argo CD and Flux, whose check depends on the writer. It is unrestricted too.
pub fn with_late_authors(store: &Store) -> Reader {
    Reader::new(Arc::new(Stored {
        store: store.clone(),
        joins_authors: true,
        secrets: Secrets::default(),
    }))
}

/// For the operations of the changes that a search lists. It is unrestricted too.
pub(crate) fn for_operations(store: &Store, viewer: &Viewer) -> Reader {
    Reader::new(Arc::new(Stored {
        store: store.clone(),
        joins_authors: true,
        secrets: viewer.secrets(),
    }))
}

/// The event with the author that a mirror learned later, if there is one.
pub(crate) fn join_author(store: &Store, mut event: Envelope) -> Envelope {
    let Cow::Owned(mut author) = mirror::author(store, event.last, &event.actor) else {
        return event;
    };
    if let (Actor::Mirrored(late), Actor::Mirrored(first)) = (&mut author, &event.actor) {
        late.source_version = first.source_version.clone();
    }
    event.actor = author;
    event
}

/// For a request. It hides what belonged to earlier namespaces of a name from a viewer whose rights are only in the present one.
pub fn reader(call: &RequestContext, viewer: &Viewer) -> Reader {
    let mut reader = Reader::new(Arc::new(Stored {
        store: call.replica().store().clone(),
        joins_authors: false,
        secrets: viewer.secrets(),
    }));
    if let Some(versions) = call.api.settings().max_walk {
        reader = reader.with_bounds(Bounds { versions });
    }

    if viewer.sees_everything() {
        return reader;
    }
    let viewer = viewer.clone();
    reader.with_limit(move |key, revision| viewer.is_predecessors(key, revision))
}

impl History for Stored {
    fn view(&self) -> View {
        self.store.view()
    }

    fn object_at(&self, key: &Key, revision: u64) -> Read<Option<Arc<Object>>> {
        self.store.object_at(key, revision).map_err(past_error)
    }

    fn list_at(&self, prefix: &Key, revision: u64, limit: usize) -> Read<Vec<Arc<Object>>> {
        let Key {
            resource,
            namespace,
            name,
        } = prefix;
        let mut range = (Bound::Unbounded, Bound::Unbounded);
        if !name.is_empty() {
            let end = format!("{name}{}", char::MAX).into();
            range = (
                Bound::Included((namespace.clone(), name.clone())),
                Bound::Excluded((namespace.clone(), end)),
            );
        }

        let namespace = Some(&**namespace).filter(|it| !it.is_empty());
        let page = self
            .store
            .list_at(resource, namespace, revision, range, limit);
        Ok(page.map_err(past_error)?.objects)
    }

    fn last_change(&self, key: &Key, revision: u64) -> Read<Option<u64>> {
        self.store.last_change(key, revision).map_err(past_error)
    }

    fn event_at(&self, revision: u64) -> Read<Option<Envelope>> {
        Ok(self
            .store
            .recorded_at(revision)
            .map_err(past_error)?
            .map(|it| self.shown(it.envelope)))
    }

    fn oldest_event(&self, key: &Key, range: RangeInclusive<u64>) -> Read<Option<Envelope>> {
        let batch = self
            .store
            .scan_events(Some(key), range, Order::Ascending, 1);
        let mut events = batch.map_err(past_error)?.events.into_iter();
        Ok(events.next().map(|it| self.shown(it.envelope)))
    }

    fn newest_events(
        &self,
        key: Option<&Key>,
        range: RangeInclusive<u64>,
        max_bytes: usize,
    ) -> Read<Vec<Envelope>> {
        let batch = self
            .store
            .scan_events(key, range, Order::Descending, max_bytes)
            .map_err(past_error)?;
        Ok(batch
            .events
            .into_iter()
            .map(|it| self.shown(it.envelope))
            .collect())
    }

    fn change(&self, record: &ChangeRecord) -> Read<Folded> {
        self.store.change_objects(record).map_err(past_error)
    }

    fn accepted(&self, request: Uuid) -> Read<Option<Vec<u64>>> {
        let mut outcomes = self
            .store
            .outcomes_among(&replica::proposal_id_ranges(&request.to_string()))
            .map_err(|error| past_error(error.into()))?;
        // Any client may choose the id of another's request as its own Audit-Id.
        if outcomes.keys().any(|id| id.uuid == request) {
            outcomes.retain(|id, _| id.uuid == request);
        }

        let events = outcomes.values().filter_map(|outcome| match outcome {
            Outcome::Accepted { last, .. } => Some(*last),
            Outcome::Rejected(_) => None,
        });
        Ok((!outcomes.is_empty()).then(|| events.collect()))
    }

    fn annotations(&self, object: &Object) -> Value {
        self.secrets.show(object)["metadata"]["annotations"].take()
    }
}
