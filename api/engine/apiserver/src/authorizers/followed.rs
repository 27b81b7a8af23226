//! A compiled form of some resources that is never older than the store.
//!
//! A reader that finds it behind brings it up to date, so there is no task, and nothing is done while nobody asks. The changed keys come
//! from a watch. If that is too far behind, they come from comparing revisions. Only changed objects are decoded.

use eventstore::{Key, View};
use eventstore_disk::{Store, Watch, WatchRequest};
use seams::blocking;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{PoisonError, RwLock};

/// Reads of a watch in one catch-up, and changes in each.
const MAX_READS: usize = 16;
const MAX_BATCH: usize = 4_096;

pub(super) trait Compiled: Default {
    const RESOURCES: &'static [&'static str];

    /// None: the object was deleted.
    fn apply(&mut self, key: &Key, object: Option<&Value>);
}

pub(super) struct Followed<T>(RwLock<State<T>>);

struct State<T> {
    compiled: T,
    cursors: Vec<Cursor>,
}

impl<T: Compiled> Default for Followed<T> {
    fn default() -> Self {
        let cursors = T::RESOURCES.iter().map(|resource| Cursor {
            resource,
            ..Cursor::default()
        });
        Self(RwLock::new(State {
            compiled: T::default(),
            cursors: cursors.collect(),
        }))
    }
}

impl<T: Compiled> Followed<T> {
    /// `read` sees all resources at one revision.
    pub fn read<R>(&self, store: &Store, read: impl FnOnce(&T) -> R) -> R {
        let view = store.view();
        if let Ok(state) = self.0.try_read()
            && !state.cursors.iter().any(|cursor| cursor.is_behind(&view))
        {
            return read(&state.compiled);
        }
        blocking(|| {
            let mut state = self.0.write().unwrap_or_else(PoisonError::into_inner);
            let State { compiled, cursors } = &mut *state;
            // Taken under the lock, so that the views of successive catch-ups only advance.
            let view = store.view();
            for cursor in cursors.iter_mut().filter(|cursor| cursor.is_behind(&view)) {
                cursor.catch_up(store, &view, &mut |key, object| compiled.apply(key, object));
            }
            read(compiled)
        })
    }
}

/// How far one resource has been applied.
#[derive(Default)]
struct Cursor {
    resource: &'static str,
    last_change: u64,
    /// The revision of each applied object.
    known: BTreeMap<Key, u64>,
    watch: Option<Watch>,
    /// Keys whose change the watch delivered before a view held it.
    ahead: BTreeSet<Key>,
}

impl Cursor {
    fn is_behind(&self, view: &View) -> bool {
        view.last_change(self.resource) > self.last_change
    }

    fn catch_up(
        &mut self,
        store: &Store,
        view: &View,
        apply: &mut dyn FnMut(&Key, Option<&Value>),
    ) {
        let mut watch = self.watch.take();
        let watched = watch.as_mut().and_then(|watch| self.watched(watch, view));
        let changed = watched.unwrap_or_else(|| {
            let request = WatchRequest {
                resource: self.resource.into(),
                namespace: None,
                name: None,
                node: None,
                labels: Vec::new(),
                from: view.revision,
            };
            watch = store.watch(request).ok();
            self.compared(view)
        });
        for key in changed {
            let object = view.get(&key);
            apply(&key, object.map(|object| object.to_value()).as_ref());
            match object {
                Some(object) => self.known.insert(key, object.revision()),
                None => self.known.remove(&key),
            };
        }
        (self.watch, self.last_change) = (watch, view.last_change(self.resource));
    }

    fn watched(&mut self, watch: &mut Watch, view: &View) -> Option<BTreeSet<Key>> {
        let mut changed = std::mem::take(&mut self.ahead);
        for _ in 0..MAX_READS {
            if watch.cursor() >= view.last_change(self.resource) {
                return Some(changed);
            }
            let batch = watch.ready(MAX_BATCH).ok()?;
            for change in batch.into_iter().flat_map(|batch| batch.changes) {
                if change.revision > view.revision {
                    self.ahead.insert(change.key.clone())
                } else {
                    changed.insert(change.key.clone())
                };
            }
        }
        None
    }

    /// One pass over both, which are in the same order.
    fn compared(&self, view: &View) -> BTreeSet<Key> {
        let (mut changed, mut known) = (BTreeSet::new(), self.known.iter().peekable());
        for object in view.list(self.resource, None) {
            while let Some((deleted, _)) = known.next_if(|(key, _)| **key < object.key) {
                changed.insert(deleted.clone());
            }
            let before = known.next_if(|(key, _)| **key == object.key);
            if before.is_none_or(|(_, revision)| *revision != object.revision()) {
                changed.insert(object.key.clone());
            }
        }
        changed.extend(known.map(|(deleted, _)| deleted.clone()));
        changed
    }
}
