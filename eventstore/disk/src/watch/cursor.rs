//! A watch: a cursor over the changes of one resource, from any retained revision on.
//!
//! It reads the cache, or history where the cache has evicted its position, and holds at most one block, so a slow watch uses bounded
//! memory. The cursor moves only when a batch is returned, so cancelling a read loses nothing. Selectors, encodings and bookmarks belong
//! to the API; a watch only reports where an event ends.

use super::block::Block;
use super::cache::Next;
use super::catch_up::Read;
use super::change::Change;
use super::source::{Registration, Source};
use super::waiters::Topic;
use crate::{ReadError, StoreError};
use eventstore::Text;
use seams::blocking;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchRequest {
    pub resource: Text,
    pub namespace: Option<Text>,
    pub name: Option<Text>,
    /// Only pods that are on this node before or after the change.
    pub node: Option<Text>,
    /// Unless it is empty, a change may be left out if its object has none of these labels, before and after.
    pub labels: eventstore::AnyLabel,
    /// Changes after this revision are delivered. If it is inside an event, the watch starts with the rest of that event.
    pub from: u64,
}

impl WatchRequest {
    fn topic(&self) -> Topic {
        match (self.name.clone(), self.node.clone(), self.namespace.clone()) {
            (Some(name), _, Some(namespace)) => Topic::Object(namespace, name),
            (Some(name), _, None) => Topic::Name(name),
            (None, Some(node), _) => Topic::Node(node),
            (None, None, namespace) if !self.labels.is_empty() => {
                Topic::Labels(namespace, self.labels.clone())
            }
            (None, None, Some(namespace)) => Topic::Namespace(namespace),
            (None, None, None) => Topic::All,
        }
    }

    fn matches(&self, change: &Change) -> bool {
        let allows = |wanted: &Option<Text>, own: &Text| wanted.as_ref().is_none_or(|it| it == own);
        let mut versions = change.after.iter().chain(&change.before);
        allows(&self.namespace, &change.key.namespace)
            && allows(&self.name, &change.key.name)
            && (self.node.is_none() || versions.any(|pod| allows(&self.node, &pod.node)))
    }
}

/// Changes in order. Every matching change up to `revision` has been delivered. `at_event_end` is set if that revision is an
/// event's last, and so valid for a bookmark.
#[derive(Debug)]
pub struct WatchBatch {
    pub changes: Vec<Arc<Change>>,
    pub revision: u64,
    pub at_event_end: bool,
}

/// A cursor over the changes of one resource.
pub struct Watch {
    request: WatchRequest,
    cursor: u64,
    /// Whether the cursor is at an event's last revision.
    at_event_end: bool,
    /// History that was read and not yet delivered.
    loaded: Option<Arc<Block>>,
    registration: Registration,
}

impl std::fmt::Debug for Watch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Watch")
            .field("request", &self.request)
            .field("cursor", &self.cursor)
            .finish_non_exhaustive()
    }
}

enum Step {
    Deliver(WatchBatch),
    /// Some history was read that holds nothing for this watch.
    Again,
    Wait,
}

impl Watch {
    pub(crate) fn new(source: &Arc<Source>, request: WatchRequest) -> Result<Self, StoreError> {
        let registration =
            Registration::new(source, Some(request.resource.clone()), request.topic())?;
        let cursor = request.from;
        Ok(Self {
            request,
            cursor,
            at_event_end: cursor == source.published.get().view.revision,
            loaded: None,
            registration,
        })
    }

    /// Waits for the next changes, and returns between one and `max`. Cancel-safe.
    pub async fn next_batch(&mut self, max: usize) -> Result<WatchBatch, ReadError> {
        loop {
            let next = poll_fn(|context| match self.step(max, Some(context.waker())) {
                Ok(Step::Deliver(batch)) => Poll::Ready(Ok(Some(batch))),
                Ok(Step::Again) => Poll::Ready(Ok(None)),
                Ok(Step::Wait) => Poll::Pending,
                Err(error) => Poll::Ready(Err(error)),
            });
            match next.await? {
                Some(batch) => return Ok(batch),
                None => tokio::task::yield_now().await,
            }
        }
    }

    /// The next change.
    pub async fn next(&mut self) -> Result<Arc<Change>, ReadError> {
        loop {
            if let Some(change) = self.next_batch(1).await?.changes.pop() {
                return Ok(change);
            }
        }
    }

    /// The available changes, without waiting. While the watch catches up from history, `None` does not mean that it is up to
    /// date; call again.
    pub fn ready(&mut self, max: usize) -> Result<Option<WatchBatch>, ReadError> {
        match self.step(max, None)? {
            Step::Deliver(batch) => Ok(Some(batch)),
            Step::Again | Step::Wait => Ok(None),
        }
    }

    /// A revision for a bookmark: an event's last revision, up to which all changes were delivered. `None` while changes are pending.
    pub fn bookmark(&mut self) -> Option<u64> {
        let behind = self
            .loaded
            .as_ref()
            .is_some_and(|block| block.last > self.cursor);
        match self.registration.next(self.cursor, None) {
            Next::Nothing(up_to) if !behind => {
                self.advance_to(up_to);
                self.at_event_end.then_some(self.cursor)
            }
            Next::Block(_) | Next::Skip(_) | Next::Nothing(_) | Next::Behind => None,
        }
    }

    /// The revision up to which all changes were delivered.
    pub fn cursor(&self) -> u64 {
        self.cursor
    }

    fn advance_to(&mut self, up_to: u64) {
        if up_to >= self.cursor {
            (self.cursor, self.at_event_end) = (up_to, true);
        }
    }

    /// Collects up to `max` changes. If there are none yet, `waker` is registered.
    fn step(&mut self, max: usize, waker: Option<&Waker>) -> Result<Step, ReadError> {
        let mut changes = Vec::new();
        let mut read_history = false;
        while changes.len() < max.max(1) {
            let block = match self.loaded.take().filter(|block| block.last > self.cursor) {
                Some(block) => block,
                // Register the waker only if there is nothing to deliver.
                None => match self
                    .registration
                    .next(self.cursor, waker.filter(|_| changes.is_empty()))
                {
                    Next::Block(block) => block,
                    Next::Skip(up_to) => {
                        self.advance_to(up_to);
                        continue;
                    }
                    Next::Nothing(up_to) => {
                        self.advance_to(up_to);
                        break;
                    }
                    // Read at most one block of history per step, so that other tasks can run, and none while changes await delivery.
                    Next::Behind if read_history || !changes.is_empty() => break,
                    Next::Behind => {
                        let Some(block) = self.history(waker)? else {
                            break;
                        };
                        read_history = true;
                        block
                    }
                },
            };
            self.take(&block, max, &mut changes);
            if block.last > self.cursor {
                self.loaded = Some(block);
            }
        }
        Ok(if !changes.is_empty() {
            Step::Deliver(WatchBatch {
                changes,
                revision: self.cursor,
                at_event_end: self.at_event_end,
            })
        } else if read_history {
            Step::Again
        } else {
            Step::Wait
        })
    }

    /// The next block of history. `None` while another watch is reading it; `waker` is woken when that read ends.
    fn history(&self, waker: Option<&Waker>) -> Result<Option<Arc<Block>>, ReadError> {
        let (resource, after) = (&self.request.resource, self.cursor);
        let source = &self.registration.source;
        let catch_up = &source.cache.catch_up;
        match catch_up.next(resource, after, self.registration.number, waker) {
            Read::Block(block) => {
                // It may have been read before the horizon passed the cursor.
                let published = source.published.get();
                published.check_changes_retained(Some(resource), after)?;
                Ok(Some(block))
            }
            Read::InProgress => Ok(None),
            Read::Miss(reading) => {
                let block = blocking(|| source.read_block(after, Some(resource)))?;
                reading.done(block.clone());
                Ok(Some(block))
            }
        }
    }

    /// Collects the matching changes of a block, and advances the cursor past them.
    fn take(&mut self, block: &Block, max: usize, changes: &mut Vec<Arc<Change>>) {
        let mut matching = block
            .changes(&self.request.resource, self.cursor)
            .iter()
            .filter(|change| self.request.matches(change));
        while changes.len() < max.max(1) {
            let Some(change) = matching.next() else {
                (self.cursor, self.at_event_end) = (block.last, true);
                return;
            };
            changes.push(change.clone());
            self.cursor = change.revision;
            self.at_event_end = false;
        }
        let Some(last) = changes.last() else { return };
        // The batch is full. The cursor moves to the event's end if no other change of this event matches.
        match matching.next() {
            None => (self.cursor, self.at_event_end) = (block.last, true),
            Some(next) if next.event.revision() > last.event.revision() => {
                (self.cursor, self.at_event_end) = (last.event.revision(), true);
            }
            Some(_) => {}
        }
    }
}
