//! A server's store as the history that the rules of a restore read.

use std::ops::RangeInclusive;
use std::sync::Arc;

use apiserver::response::past_error;
use eventstore::{ChangeRecord, Envelope, Folded, Key, Object, Outcome, View};
use eventstore_disk::Store;
use restore_rules::{History, Read};
use seams::Order;
use uuid::Uuid;

struct Stored(Store);

pub fn of(store: &Store) -> Arc<dyn History> {
    Arc::new(Stored(store.clone()))
}

impl History for Stored {
    fn view(&self) -> View {
        self.0.view()
    }

    fn object_at(&self, key: &Key, revision: u64) -> Read<Option<Arc<Object>>> {
        self.0.object_at(key, revision).map_err(past_error)
    }

    fn list_at(
        &self,
        resource: &str,
        namespace: Option<&str>,
        revision: u64,
        limit: usize,
    ) -> Read<Vec<Arc<Object>>> {
        Ok(self
            .0
            .list_at(resource, namespace, revision, .., limit)
            .map_err(past_error)?
            .objects)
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

    fn newest_events(&self, range: RangeInclusive<u64>, max_bytes: usize) -> Read<Vec<Envelope>> {
        let batch = self
            .0
            .scan_events(None, range, Order::Descending, max_bytes)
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
