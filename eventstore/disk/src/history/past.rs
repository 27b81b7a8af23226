//! Reads of the past within one published view. The caller checks that the revision is still retained.

use crate::StoreError;
use crate::history::database::Recorded;
use crate::history::key_sets;
use crate::history::layout::Name;
use crate::history::published::Published;
use crate::history::record::Versioned;
use eventstore::{Event, Key, Object};
use std::ops::Bound;
use std::sync::Arc;

pub(crate) type Bounds = (Bound<Name>, Bound<Name>);

/// One change in an object's history.
#[derive(Clone, Debug)]
pub struct Version {
    pub revision: u64,
    /// The event that contains the change.
    pub event: Recorded,
    pub before: Option<Arc<Object>>,
    /// `None` for a removal.
    pub after: Option<Arc<Object>>,
}

impl Published {
    pub fn unchanged_since(&self, key: &Key, revision: u64) -> Option<&Arc<Object>> {
        self.view
            .get(key)
            .filter(|object| object.revision() <= revision)
    }

    pub fn load_event(&self, recorded: Recorded) -> Result<Arc<Event>, StoreError> {
        let event = self.history.load_event(recorded, &self.view.retention)?;
        Ok(Arc::new(event))
    }

    /// For an expired renewal, an event that changes nothing.
    pub fn event_containing(&self, revision: u64) -> Result<Option<Recorded>, StoreError> {
        if revision == 0 {
            return Ok(None);
        }
        let found = self
            .history
            .event_containing(revision, self.view.revision)?;
        if found
            .as_ref()
            .is_some_and(|event| event.envelope.first <= revision)
        {
            return Ok(found);
        }
        Ok(self.expired_renewal(revision)?.or(found))
    }

    pub fn past_list(
        &self,
        resource: &str,
        revision: u64,
        bounds: &Bounds,
        limit: usize,
    ) -> Result<Vec<Arc<Object>>, StoreError> {
        // Objects unchanged since that revision come from memory; the others are read from disk.
        let (mut objects, mut replaced) = (Vec::new(), Vec::new());
        for (namespace, name) in
            key_sets::names_at(&self.history, resource, revision, bounds, limit)?
        {
            let key = Key::new(resource, namespace, name);
            let current = self.unchanged_since(&key, revision).cloned();
            if current.is_none() {
                replaced.push(key);
            }
            objects.push(current);
        }
        let mut past = self.history.objects_at(&replaced, revision)?.into_iter();
        let objects = objects.into_iter();
        Ok(objects
            .filter_map(|current| current.or_else(|| past.next()))
            .collect())
    }

    pub fn history_of(
        &self,
        key: &Key,
        newest: u64,
        limit: usize,
    ) -> Result<Vec<Version>, StoreError> {
        let horizon = self.view.retention.horizon_of(&key.resource);
        // One more than asked for: each change shows the version before it.
        let versions = self
            .history
            .versions(key, newest, horizon, limit.saturating_add(1))?;
        let versions: Vec<_> = versions
            .into_iter()
            .map(|(revision, version)| (revision, object_of(version)))
            .collect();
        let before = versions
            .iter()
            .skip(1)
            .map(|(_, object)| object.clone())
            .chain([None]);
        let mut history = Vec::new();
        for ((revision, after), before) in versions.iter().zip(before).take(limit) {
            // A version before the horizon is kept only as the object's state at the horizon. Its event may be pruned.
            if *revision < horizon {
                break;
            }
            let missing = || {
                self.history
                    .corrupt(format_args!("event {revision}"), "record is missing")
            };
            let event = self.event_containing(*revision)?.ok_or_else(missing)?;
            // The renewal has expired since its version was read.
            if event.envelope.happened.changes().is_empty() {
                continue;
            }
            history.push(Version {
                revision: *revision,
                event,
                before,
                after: after.clone(),
            });
        }
        Ok(history)
    }
}

pub(crate) fn object_of(version: Versioned) -> Option<Arc<Object>> {
    match version {
        Versioned::Object(object) => Some(object),
        Versioned::Tombstone => None,
    }
}
