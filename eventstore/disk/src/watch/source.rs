//! Where cursors read from: the cache, and history for what the cache has evicted.

use super::block::Block;
use super::cache::{Next, WatchCache};
use super::waiters::Topic;
use crate::history::published::Latest;
use crate::{ReadError, StoreConfig, StoreError};
use eventstore::{EventKind, Text};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Waker;

/// Events and bytes of objects read from the disk at once by a watch that has fallen behind.
const CATCH_UP_EVENTS: usize = 128;
const CATCH_UP_BYTES: usize = 1 << 20;

/// Shared by a store and all its cursors.
pub(crate) struct Source {
    pub published: Arc<Latest>,
    pub cache: WatchCache,
    /// How many cursors are open.
    pub cursors: AtomicU64,
    max_cursors: usize,
    /// How many blocks were read from history.
    pub history_reads: AtomicU64,
}

impl Source {
    pub fn new(published: Arc<Latest>, config: &StoreConfig) -> Self {
        Self {
            cache: WatchCache::new(
                config.watch_cache_events,
                config.watch_cache_bytes,
                &published.get().view,
            ),
            published,
            cursors: AtomicU64::new(0),
            max_cursors: config.max_waiters,
            history_reads: AtomicU64::new(0),
        }
    }

    /// Reads a block of the events after a revision. Events that do not change the resource are omitted, but count towards the
    /// block's range. The others are included with all their changes.
    pub fn read_block(&self, after: u64, resource: Option<&str>) -> Result<Arc<Block>, ReadError> {
        let published = self.published.get();
        self.history_reads.fetch_add(1, Relaxed);
        published.check_changes_retained(resource, after)?;
        let history = &published.history;
        let mut last = after;
        let mut bytes = 0;
        let mut events = Vec::new();
        let read = history.recorded(after + 1, published.view.revision, CATCH_UP_EVENTS);
        // Check the horizon again, to tell concurrent pruning from missing records.
        self.published
            .get()
            .check_changes_retained(resource, after)?;
        for recorded in read? {
            let first = recorded.envelope.first;
            if first > last + 1 && !history.may_have_expired(first - 1) {
                break;
            }
            let wanted =
                resource.is_none_or(|resource| touches(&recorded.envelope.happened, resource));
            last = recorded.revision();
            if wanted {
                let event = published.load_event(recorded);
                self.published
                    .get()
                    .check_changes_retained(resource, after)?;
                let event = event?;
                let bodies = event
                    .objects
                    .iter()
                    .filter_map(|folded| folded.after.as_ref());
                bytes += bodies.map(|object| object.bytes.len()).sum::<usize>();
                events.push(event);
            }
            if bytes > CATCH_UP_BYTES {
                break;
            }
        }
        if last == after {
            let missing = history.corrupt(
                format_args!("the event after revision {after}"),
                "record is missing",
            );
            return Err(missing.into());
        }
        Ok(Arc::new(Block::new(last, events)))
    }
}

fn touches(happened: &EventKind, resource: &str) -> bool {
    happened
        .changes()
        .iter()
        .any(|record| &*record.key.resource == resource)
}

/// An open cursor: counted against the limit and registered in the cache until it is dropped.
pub(super) struct Registration {
    pub source: Arc<Source>,
    resource: Option<Text>,
    topic: Topic,
    pub number: u64,
}

impl Registration {
    pub fn new(
        source: &Arc<Source>,
        resource: Option<Text>,
        topic: Topic,
    ) -> Result<Self, StoreError> {
        let limit = source.max_cursors;
        let registration = Self {
            source: source.clone(),
            number: source.cache.register(resource.as_ref()),
            resource,
            topic,
        };
        // On an error, dropping `open` undoes the increment.
        if source.cursors.fetch_add(1, Relaxed) >= limit as u64 {
            return Err(StoreError::TooMany {
                what: "watches",
                limit,
            });
        }
        Ok(registration)
    }

    /// Looks up the cache after a revision. If it has nothing yet, `waker` is registered for the next change.
    pub fn next(&self, after: u64, waker: Option<&Waker>) -> Next {
        let (cache, resource) = (&self.source.cache, self.resource.as_ref());
        cache.next(resource, &self.topic, self.number, after, waker)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.source.cursors.fetch_sub(1, Relaxed);
        self.source
            .cache
            .unregister(self.resource.as_ref(), &self.topic, self.number);
    }
}
