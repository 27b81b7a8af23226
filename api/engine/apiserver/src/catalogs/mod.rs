//! One server's catalog: a fold of the built-in resources and the stored CustomResourceDefinitions.
//!
//! The catalog is derived from the store's state and never stored, so a restart or a received snapshot needs no step of its own.
//! Whoever needs it up to date folds it; [`Catalogs::follow`] does so after each change, which ends the watches of outdated kinds.

mod past;

use eventstore_disk::{Store, WatchRequest};
use kinds::catalog::{Catalog, CatalogError, Definitions};
use kinds::kind::{Kind, Resource};
use seams::blocking;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use types::definition::DEFINITIONS;

/// Changes by `register` and `remove` that are remembered. Earlier revisions are read with the oldest.
const MAX_BASES: usize = 256;
/// Kinds whose last revision is remembered. A watch that notices later ends at once.
const MAX_RETIRED: usize = 64;
/// Changes of definitions that are folded at once.
const MAX_BATCH: usize = 1_024;
/// The pause after history could not be followed.
const RETRY: Duration = Duration::from_millis(100);

/// Cheap to clone.
#[derive(Clone)]
pub struct Catalogs(Arc<Inner>);

struct Inner {
    store: Store,
    current: watch::Sender<Current>,
    /// Held while `current` is computed, so that readers of `current` never wait for a compilation.
    folding: Mutex<()>,
    cache: Mutex<past::Cache>,
}

struct Current {
    catalog: Arc<Catalog>,
    /// The first revision at which `catalog` is known to be in force.
    since: u64,
    definitions: Arc<Definitions>,
    /// The last change of a definition that `definitions` holds.
    folded: u64,
    /// The resources that no definition describes, with the revision from which they apply. Oldest first, and never empty.
    bases: VecDeque<(u64, Arc<Catalog>)>,
    /// Kinds that have left the catalog, with the revision at which they did. Oldest first.
    retired: VecDeque<(Kind, u64)>,
}

impl Catalogs {
    pub fn new(store: Store) -> Self {
        Self(Arc::new(Inner {
            store,
            current: watch::Sender::new(Current {
                catalog: Catalog::builtin(),
                since: 0,
                definitions: Arc::default(),
                folded: 0,
                bases: VecDeque::from([(0, Catalog::builtin())]),
                retired: VecDeque::new(),
            }),
            folding: Mutex::default(),
            cache: Mutex::default(),
        }))
    }

    /// The catalog as last folded. It never waits, and may lack the latest change of a definition.
    pub fn current(&self) -> Arc<Catalog> {
        self.0.current.borrow().catalog.clone()
    }

    /// The resources that no definition describes.
    pub fn base(&self) -> Arc<Catalog> {
        self.0.current.borrow().base_at(u64::MAX)
    }

    /// The compiled definitions of `current`.
    pub fn definitions(&self) -> Arc<Definitions> {
        self.0.current.borrow().definitions.clone()
    }

    /// The catalog with every definition that this server has applied.
    pub fn refreshed(&self) -> Arc<Catalog> {
        let changed = self.0.store.view().last_change(DEFINITIONS);
        let folded = self.0.current.borrow().folded;
        if changed > folded {
            blocking(|| self.fold());
        }
        self.current()
    }

    /// Folds each change of a definition, until the task is aborted.
    pub async fn follow(self) {
        loop {
            let request = WatchRequest {
                resource: DEFINITIONS.into(),
                namespace: None,
                name: None,
                node: None,
                labels: Vec::new(),
                from: self.0.store.view().revision,
            };
            let watch = self.0.store.watch(request);
            self.refreshed();
            if let Ok(mut watch) = watch {
                while watch.next_batch(MAX_BATCH).await.is_ok() {
                    self.refreshed();
                }
            }
            // A snapshot has replaced the history that was being read.
            tokio::time::sleep(RETRY).await;
        }
    }

    fn fold(&self) {
        let _folding = lock(&self.0.folding);
        let view = self.0.store.view();
        let (changed, folded) = (
            view.last_change(DEFINITIONS),
            self.0.current.borrow().folded,
        );
        if changed <= folded {
            return;
        }
        let objects = Vec::from_iter(view.list(DEFINITIONS, None).cloned());
        let definitions = Definitions::fold(&objects, &[&self.definitions()]);
        self.0.current.send_modify(|current| {
            current.definitions = Arc::new(definitions);
            current.folded = changed;
            current.publish(changed);
        });
    }

    /// Adds a resource that has code of its own, and so no definition, from `revision` on. It lasts until the server stops.
    pub fn register(&self, revision: u64, resource: Resource) -> Result<(), CatalogError> {
        self.change_base(revision, |base| base.with_resource(resource))
    }

    /// Removes a registered resource, named as in the store, from `revision` on. Its objects stay in the store, and its watches end.
    pub fn remove(&self, revision: u64, resource: &str) -> Result<(), CatalogError> {
        self.change_base(revision, |base| base.without_resource(resource))
    }

    fn change_base(
        &self,
        revision: u64,
        change: impl FnOnce(&Catalog) -> Result<Catalog, CatalogError>,
    ) -> Result<(), CatalogError> {
        let _folding = lock(&self.0.folding);
        let base = Arc::new(change(&self.base())?);
        self.0.current.send_modify(|current| {
            if current.bases.len() == MAX_BASES {
                current.bases.pop_front();
            }
            current.bases.push_back((revision, base));
            current.publish(revision);
        });
        *lock(&self.0.cache) = past::Cache::default();
        Ok(())
    }

    /// Waits until `kind` is not in the current catalog, because its definition was deleted or changed, and returns the revision at
    /// which it left.
    pub async fn removed(&self, kind: &Kind) -> u64 {
        let mut changes = self.0.current.subscribe();
        let current = changes
            .wait_for(|current| !current.catalog.contains(kind))
            .await
            .expect("self holds the sender");
        let mut retired = current.retired.iter().rev();
        let found = retired.find(|(retired, _)| retired.is_same_resource(kind));
        found.map_or(0, |(_, revision)| *revision)
    }
}

impl Current {
    fn base_at(&self, revision: u64) -> Arc<Catalog> {
        let found = self.bases.iter().rposition(|(since, _)| *since <= revision);
        self.bases[found.unwrap_or(0)].1.clone()
    }

    /// Puts `catalog` together again. If its kinds are the same it stays, with the documents that it has rendered.
    fn publish(&mut self, revision: u64) {
        self.since = self.since.max(revision);
        let new = assemble(&self.base_at(u64::MAX), &self.definitions);
        let gone = Vec::from_iter(
            self.catalog
                .stored()
                .filter(|kind| !new.contains(kind))
                .cloned(),
        );
        if gone.is_empty() && new.stored().count() == self.catalog.stored().count() {
            return;
        }
        self.retired
            .extend(gone.into_iter().map(|kind| (kind, revision)));
        self.retired
            .drain(..self.retired.len().saturating_sub(MAX_RETIRED));
        new.reuse_openapi(&self.catalog);
        self.catalog = new;
    }
}

fn assemble(base: &Arc<Catalog>, definitions: &Definitions) -> Arc<Catalog> {
    match definitions.established().next() {
        None => base.clone(),
        Some(_) => Arc::new(base.with_kinds(definitions.established())),
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
