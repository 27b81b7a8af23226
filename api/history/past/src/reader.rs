//! The one reader of history. This file has the single reads, `walks` the versions of one key, and `scans` the searches of the log.
//!
//! A namespace's name can be used again by another team. For a caller with a limit, the objects of the previous owner never existed.

mod scans;
mod walks;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use eventstore::{ChangeRecord, Envelope, Folded, Key, Object, Text, View};
use serde_json::Value;
use types::error::StatusError;
use uuid::Uuid;

use crate::history::{History, Read, retained};
use crate::version::Version;
pub use scans::{MAX_SCANNED_CHANGES, too_much_history};

/// The cache starts again when its events have this many changes.
const MAX_CACHED_CHANGES: usize = 200_000;

/// Whether a key, at a revision, belonged to a previous owner of its namespace, whose objects the caller may not read.
type Limit = dyn Fn(&Key, u64) -> bool + Send + Sync;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The versions of one key that one walk reads.
    pub versions: usize,
}

impl Default for Bounds {
    fn default() -> Self {
        Self { versions: 10_000 }
    }
}

/// What a reader has left out.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cut {
    /// A walk reached its bound, and this key has earlier versions.
    EarlierVersions(Key),
    /// Objects of this resource belonged to a previous owner of their namespace.
    PreviousOwner(Text),
}

/// A clone shares the cache and the cuts.
#[derive(Clone)]
pub struct Reader {
    history: Arc<dyn History>,
    limit: Option<Arc<Limit>>,
    bounds: Bounds,
    /// The newest revision that a walk reads.
    head: u64,
    memory: Arc<Mutex<Memory>>,
}

#[derive(Default)]
struct Memory {
    /// By their last revision. One event may have changed hundreds of the objects in question.
    events: BTreeMap<u64, Arc<Envelope>>,
    cached_changes: usize,
    cuts: BTreeSet<Cut>,
}

impl Reader {
    /// For a caller who may read all history.
    pub fn new(history: Arc<dyn History>) -> Self {
        Self {
            head: history.view().revision,
            history,
            limit: None,
            bounds: Bounds::default(),
            memory: Arc::default(),
        }
    }

    /// `is_previous_owners` says whether a key, at a revision, belonged to a deleted namespace that the caller has no rights in.
    #[must_use]
    pub fn with_limit(
        mut self,
        is_previous_owners: impl Fn(&Key, u64) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.limit = Some(Arc::new(is_previous_owners));
        self
    }

    #[must_use]
    pub fn with_bounds(mut self, bounds: Bounds) -> Self {
        self.bounds = bounds;
        self
    }

    /// A reader with the same limit and bounds, whose walks begin at the present revision, and which has cut nothing.
    #[must_use]
    pub fn renewed(&self) -> Self {
        Self {
            head: self.view().revision,
            memory: Arc::default(),
            ..self.clone()
        }
    }

    pub fn bounds(&self) -> Bounds {
        self.bounds
    }

    /// What was left out since the last call.
    pub fn take_cuts(&self) -> BTreeSet<Cut> {
        std::mem::take(&mut self.memory().cuts)
    }

    /// Runs some reads, and also returns whether one of their walks reached its bound.
    pub fn noting_cuts<T>(&self, reads: impl FnOnce() -> Read<T>) -> Read<(T, bool)> {
        let earlier = self.take_cuts();
        let result = reads();

        let mut memory = self.memory();
        let mut cuts = memory.cuts.iter();
        let is_cut = cuts.any(|cut| matches!(cut, Cut::EarlierVersions(_)));
        memory.cuts.extend(earlier);
        Ok((result?, is_cut))
    }

    /// The newest state.
    pub fn view(&self) -> View {
        self.history.view()
    }

    /// The oldest retained revision of a resource.
    pub fn horizon(&self, resource: &str) -> u64 {
        self.view().retention.horizon_of(resource)
    }

    /// False if the key belonged to a previous owner of its namespace at that revision. An empty name stands for the collection.
    pub fn reaches(&self, key: &Key, revision: u64) -> bool {
        let limit = self.limit.as_ref().filter(|_| !key.hidden());
        if limit.is_some_and(|is_previous_owners| is_previous_owners(key, revision)) {
            self.record(Cut::PreviousOwner(key.resource.clone()));
            return false;
        }
        true
    }

    /// Fails if that history is gone.
    pub fn object_at(&self, key: &Key, revision: u64) -> Read<Option<Arc<Object>>> {
        let object = self.history.object_at(key, revision)?;
        Ok(object.filter(|_| self.reaches(key, revision)))
    }

    /// The same, but an object whose history is gone counts as absent.
    pub fn object(&self, key: &Key, revision: u64) -> Read<Option<Arc<Object>>> {
        Ok(retained(self.object_at(key, revision))?.flatten())
    }

    /// Of the first `limit` objects whose names start with that of `prefix`, those that the caller reaches. An empty namespace stands for all.
    pub fn list_at(&self, prefix: &Key, revision: u64, limit: usize) -> Read<Vec<Arc<Object>>> {
        let mut objects = self.unlimited_list_at(prefix, revision, limit)?;
        objects.retain(|object| self.reaches(&object.key, revision));
        Ok(objects)
    }

    /// For a cache, which must apply [`Self::reaches`] to each answer, because a webhook may widen the limit meanwhile.
    pub(crate) fn unlimited_list_at(
        &self,
        prefix: &Key,
        revision: u64,
        limit: usize,
    ) -> Read<Vec<Arc<Object>>> {
        self.history.list_at(prefix, revision, limit)
    }

    /// The versions before and after a change.
    pub fn change(&self, record: &ChangeRecord) -> Read<Folded> {
        let key = &record.key;
        if !self.reaches(key, record.revision) {
            let why = "it belonged to an earlier namespace of that name";
            return Err(StatusError::forbidden("", &key.resource, &key.name, why));
        }
        self.history.change(record)
    }

    /// The changes of the event that has this revision, without those of hidden objects. Fails if that history is gone.
    pub fn changes_at(&self, revision: u64) -> Read<Vec<Version>> {
        let event = self.history.event_at(revision)?.map(Arc::new);
        Ok(event.iter().flat_map(|it| self.versions_of(it)).collect())
    }

    /// The changes of an event, without those of hidden objects.
    pub fn versions_of<'a>(
        &'a self,
        event: &'a Arc<Envelope>,
    ) -> impl Iterator<Item = Version> + 'a {
        let records = event.happened.changes().iter();
        let shown = records.filter(|it| !it.key.hidden() && self.reaches(&it.key, it.revision));
        shown.map(|record| Version {
            event: event.clone(),
            record: record.clone(),
        })
    }

    /// The last revisions of a request's events. None if its outcomes are no longer kept.
    pub fn accepted(&self, request: Uuid) -> Read<Option<Vec<u64>>> {
        self.history.accepted(request)
    }

    /// The event that has this revision, if it is retained.
    pub fn event(&self, revision: u64) -> Read<Option<Arc<Envelope>>> {
        let memory = self.memory();
        let cached = memory.events.range(revision..).next();
        if let Some((_, event)) = cached.filter(|(_, event)| event.first <= revision) {
            return Ok(Some(event.clone()));
        }
        drop(memory);

        let recorded = retained(self.history.event_at(revision))?.flatten();
        let recorded = recorded.filter(|recorded| recorded.first <= revision);
        Ok(recorded.map(|recorded| self.remember(recorded)))
    }

    fn remember(&self, event: Envelope) -> Arc<Envelope> {
        let event = Arc::new(event);
        let mut memory = self.memory();
        if memory.cached_changes > MAX_CACHED_CHANGES {
            memory.events.clear();
            memory.cached_changes = 0;
        }

        memory.cached_changes += event.happened.changes().len() + 1;
        memory.events.insert(event.last, event.clone());
        event
    }

    /// Also of a Secret that the caller may not read, so they must reach no answer.
    pub(crate) fn annotations(&self, object: &Object) -> Value {
        self.history.annotations(object)
    }

    fn record(&self, cut: Cut) {
        self.memory().cuts.insert(cut);
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The namespace whose rights apply to a key. As in the Kubernetes API, a Namespace counts as being in itself.
pub fn namespace_of(key: &Key) -> &str {
    if key.resource == "namespaces" {
        &key.name
    } else {
        &key.namespace
    }
}
