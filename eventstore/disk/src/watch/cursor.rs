//! A watch: a cursor over the changes of one resource, from any retained revision on.
//!
//! It reads the cache, or history where the cache has evicted its position, and holds at most one block, so a slow watch uses bounded
//! memory. The cursor moves only when a batch is returned, so cancelling a read loses nothing. Selectors, encodings and bookmarks belong
//! to the API; a watch only reports where an event ends.

use super::block::Block;
use super::cache::Next;
use super::catch_up::Read;
use super::change::Change;
use super::source::{Open, Source};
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
    /// Changes after this revision are delivered. Inside an event: the rest of it, then what follows.
    pub from: u64,
}

/// Changes in order. `revision`: all that the watch asked for up to it has been delivered. `whole`: it is an event's end, where a
/// bookmark may stand.
#[derive(Debug)]
pub struct WatchBatch {
    pub changes: Vec<Arc<Change>>,
    pub revision: u64,
    pub whole: bool,
}

/// A cursor over the changes of one resource.
pub struct Watch {
    request: WatchRequest,
    cursor: u64,
    /// The cursor is an event's end.
    whole: bool,
    /// History that was read and not yet delivered.
    loaded: Option<Arc<Block>>,
    open: Open,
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
        let open = Open::new(source, Some(request.resource.clone()))?;
        let cursor = request.from;
        Ok(Self {
            request,
            cursor,
            whole: cursor == source.published.get().view.revision,
            loaded: None,
            open,
        })
    }

    /// The next changes, one at least and at most `max`; waits until there are some. Cancelling it loses nothing.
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

    /// What there is, without waiting: None when nothing is pending in memory. It may say None while it reads history: then ask again.
    pub fn ready(&mut self, max: usize) -> Result<Option<WatchBatch>, ReadError> {
        match self.step(max, None)? {
            Step::Deliver(batch) => Ok(Some(batch)),
            Step::Again | Step::Wait => Ok(None),
        }
    }

    /// Where a bookmark may stand now: all up to this revision was delivered, and it is an event's end. None while something is pending.
    pub fn bookmark(&mut self) -> Option<u64> {
        let behind = self
            .loaded
            .as_ref()
            .is_some_and(|block| block.last > self.cursor);
        match self.open.next(self.cursor, None) {
            Next::Nothing(up_to) if !behind => {
                self.pass(up_to);
                self.whole.then_some(self.cursor)
            }
            Next::Block(_) | Next::Nothing(_) | Next::Behind => None,
        }
    }

    /// All up to this revision was delivered.
    pub fn cursor(&self) -> u64 {
        self.cursor
    }

    fn pass(&mut self, up_to: u64) {
        if up_to >= self.cursor {
            (self.cursor, self.whole) = (up_to, true);
        }
    }

    /// `waker`: of the task that waits, should there be nothing.
    fn step(&mut self, max: usize, waker: Option<&Waker>) -> Result<Step, ReadError> {
        let mut changes = Vec::new();
        let mut read_history = false;
        while changes.len() < max.max(1) {
            let block = match self.loaded.take().filter(|block| block.last > self.cursor) {
                Some(block) => block,
                // Who has something to deliver does not wait.
                None => match self
                    .open
                    .next(self.cursor, waker.filter(|_| changes.is_empty()))
                {
                    Next::Block(block) => block,
                    Next::Nothing(up_to) => {
                        self.pass(up_to);
                        break;
                    }
                    // One piece of history a step, so that no other task waits for long, and none while there is something to deliver.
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
                whole: self.whole,
            })
        } else if read_history {
            Step::Again
        } else {
            Step::Wait
        })
    }

    /// The next piece of history. None while another watch reads it: then `waker` is woken once it has.
    fn history(&self, waker: Option<&Waker>) -> Result<Option<Arc<Block>>, ReadError> {
        let (resource, after) = (&self.request.resource, self.cursor);
        let source = &self.open.source;
        let catch_up = &source.cache.catch_up;
        match catch_up.next(resource, after, self.open.number, waker) {
            Read::Block(block) => {
                // It may have been read before the horizon passed the cursor.
                let published = source.published.get();
                published.reached_back(Some(resource), after)?;
                Ok(Some(block))
            }
            Read::UnderWay => Ok(None),
            Read::Nobody(reading) => {
                let block = blocking(|| source.read_block(after, Some(resource)))?;
                reading.done(block.clone());
                Ok(Some(block))
            }
        }
    }

    /// Takes what it asked for out of a block, and moves the cursor behind it.
    fn take(&mut self, block: &Block, max: usize, changes: &mut Vec<Arc<Change>>) {
        let mut mine = block
            .changes(&self.request.resource, self.cursor)
            .iter()
            .filter(|change| {
                self.request
                    .namespace
                    .as_ref()
                    .is_none_or(|namespace| change.key.namespace == *namespace)
                    && self
                        .request
                        .name
                        .as_ref()
                        .is_none_or(|name| change.key.name == *name)
            });
        while changes.len() < max.max(1) {
            let Some(change) = mine.next() else {
                (self.cursor, self.whole) = (block.last, true);
                return;
            };
            changes.push(change.clone());
            self.cursor = change.revision;
            self.whole = false;
        }
        let Some(last) = changes.last() else { return };
        // Full. The cursor stands at an event's end if the rest of this event is not for this watch.
        match mine.next() {
            None => (self.cursor, self.whole) = (block.last, true),
            Some(next) if next.event.revision() > last.event.revision() => {
                (self.cursor, self.whole) = (last.event.revision(), true);
            }
            Some(_) => {}
        }
    }
}
