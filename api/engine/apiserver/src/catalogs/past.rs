//! Catalogs of the past, compiled from the CustomResourceDefinitions in history.

use super::{Catalogs, assemble, lock};
use crate::errors;
use eventstore_disk::ReadError;
use kinds::catalog::{Catalog, Definitions};
use seams::blocking;
use std::collections::VecDeque;
use std::sync::Arc;
use types::definition::DEFINITIONS;
use types::error::StatusError;

/// Past catalogs that stay compiled. One kubectl command under `/at/` makes several requests for the same revision.
const MAX_CACHED: usize = 4;
/// The most recently deleted definitions whose resources can be named without a revision.
const MAX_DELETED: usize = 256;

#[derive(Default)]
pub(super) struct Cache {
    /// By revision, the most recently compiled first.
    past: VecDeque<Cached>,
    /// By the last change of a definition.
    deleted: Option<Cached>,
}

struct Cached {
    revision: u64,
    definitions: Definitions,
    catalog: Arc<Catalog>,
}

impl Catalogs {
    /// The catalog that was in force at `revision`.
    pub fn try_at(&self, revision: u64) -> Result<Arc<Catalog>, StatusError> {
        self.refreshed();
        let (base, current) = {
            let current = self.0.current.borrow();
            if current.since <= revision {
                return Ok(current.catalog.clone());
            }
            (current.base_at(revision), current.definitions.clone())
        };
        let compile = || -> Result<_, ReadError> {
            let mut cache = lock(&self.0.cache);
            if let Some(cached) = cache.past.iter().find(|one| one.revision == revision) {
                return Ok(cached.catalog.clone());
            }
            let page = self
                .0
                .store
                .list_at(DEFINITIONS, None, revision, .., usize::MAX)?;
            let known = cache.past.iter().map(|one| &one.definitions);
            let known = Vec::from_iter(known.chain([&*current]));
            let definitions = Definitions::fold(&page.objects, &known);
            let catalog = assemble(&base, &definitions);
            cache.past.truncate(MAX_CACHED - 1);
            cache.past.push_front(Cached {
                revision,
                definitions,
                catalog: catalog.clone(),
            });
            Ok(catalog)
        };
        blocking(compile).map_err(errors::past)
    }

    /// Like `try_at`, for callers that go on to read objects at `revision`, which reports history that is unreadable. The current
    /// catalog stands in then.
    pub fn at(&self, revision: u64) -> Arc<Catalog> {
        self.try_at(revision).unwrap_or_else(|_| self.current())
    }

    /// The current catalog plus the last kinds of deleted definitions, for questions about all of history.
    pub fn with_deleted(&self) -> Result<Arc<Catalog>, ReadError> {
        self.refreshed();
        let (revision, current) = {
            let current = self.0.current.borrow();
            (current.since, current.catalog.clone())
        };
        blocking(|| {
            let mut cache = lock(&self.0.cache);
            if let Some(cached) = cache
                .deleted
                .as_ref()
                .filter(|one| one.revision == revision)
            {
                return Ok(cached.catalog.clone());
            }
            let objects = self.0.store.deleted(DEFINITIONS, MAX_DELETED)?;
            let known = Vec::from_iter(cache.deleted.iter().map(|one| &one.definitions));
            let definitions = Definitions::fold(&objects, &known);
            let catalog = assemble(&current, &definitions);
            cache.deleted = Some(Cached {
                revision,
                definitions,
                catalog: catalog.clone(),
            });
            Ok(catalog)
        })
    }
}
