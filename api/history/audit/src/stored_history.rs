//! Makes the readers through which restore, recovery and diagnosis see a server's store.

use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

use apiserver::request::RequestContext;
use apiserver::response::past_error;
use eventstore::{ChangeRecord, Envelope, Folded, Key, Object, Outcome, View};
use eventstore_disk::Store;
use past::{Bounds, History, Read, Reader};
use seams::Order;
use uuid::Uuid;

use crate::viewer::Viewer;

struct Stored(Store);

/// For a command that has the store itself.
pub fn unrestricted(store: &Store) -> Reader {
    Reader::new(Arc::new(Stored(store.clone())))
}

/// For a request. It hides what belonged to earlier namespaces of a name from a viewer whose rights are only in the present one.
pub fn reader(call: &RequestContext, viewer: &Viewer) -> Reader {
    let mut reader = unrestricted(call.replica().store());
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
        self.0.view()
    }

    fn object_at(&self, key: &Key, revision: u64) -> Read<Option<Arc<Object>>> {
        self.0.object_at(key, revision).map_err(past_error)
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
        let page = self.0.list_at(resource, namespace, revision, range, limit);
        Ok(page.map_err(past_error)?.objects)
    }

    fn last_change(&self, key: &Key, revision: u64) -> Read<Option<u64>> {
        self.0.last_change(key, revision).map_err(past_error)
    }

    fn event_at(&self, revision: u64) -> Read<Option<Envelope>> {
        Ok(self
            .0
            .recorded_at(revision)
            .map_err(past_error)?
            .map(|it| it.envelope))
    }

    fn oldest_event(&self, key: &Key, range: RangeInclusive<u64>) -> Read<Option<Envelope>> {
        let batch = self.0.scan_events(Some(key), range, Order::Ascending, 1);
        let mut events = batch.map_err(past_error)?.events.into_iter();
        Ok(events.next().map(|it| it.envelope))
    }

    fn newest_events(
        &self,
        key: Option<&Key>,
        range: RangeInclusive<u64>,
        max_bytes: usize,
    ) -> Read<Vec<Envelope>> {
        let batch = self
            .0
            .scan_events(key, range, Order::Descending, max_bytes)
            .map_err(past_error)?;
        Ok(batch.events.into_iter().map(|it| it.envelope).collect())
    }

    fn change(&self, record: &ChangeRecord) -> Read<Folded> {
        self.0.change_objects(record).map_err(past_error)
    }

    fn accepted(&self, request: Uuid) -> Read<Option<Vec<u64>>> {
        let outcomes = self
            .0
            .outcomes_of(&[request].into(), 0)
            .map_err(|error| past_error(error.into()))?;
        let events = outcomes.values().filter_map(|outcome| match outcome {
            Outcome::Accepted { last, .. } => Some(*last),
            Outcome::Rejected(_) => None,
        });
        Ok((!outcomes.is_empty()).then(|| events.collect()))
    }
}
