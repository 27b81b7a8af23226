//! Waiting for a revision or a log index to be applied. The caller sets the timeout; cancelling is free.

use crate::{Store, StoreError};
use eventstore::View;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{Notify, oneshot};

/// Callers that wait for a counter to reach a value. Each is woken once, in the order of their values.
#[derive(Default)]
pub(crate) struct ThresholdWaiters {
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    next: u64,
    waiting: BTreeMap<(u64, u64), oneshot::Sender<()>>,
}

struct Waiting<'a> {
    waits: &'a ThresholdWaiters,
    key: (u64, u64),
    reached: oneshot::Receiver<()>,
}

impl ThresholdWaiters {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn register(&self, at: u64, limit: usize) -> Result<Waiting<'_>, StoreError> {
        let (sender, reached) = oneshot::channel();
        let mut queue = self.lock();
        if queue.waiting.len() >= limit {
            return Err(StoreError::TooMany {
                what: "readers",
                limit,
            });
        }
        queue.next += 1;
        let key = (at, queue.next);
        queue.waiting.insert(key, sender);
        drop(queue);
        Ok(Waiting {
            waits: self,
            key,
            reached,
        })
    }

    pub fn reached(&self, at: u64) {
        let mut queue = self.lock();
        let later = queue.waiting.split_off(&(at.saturating_add(1), 0));
        let due = std::mem::replace(&mut queue.waiting, later);
        drop(queue);
        for sender in due.into_values() {
            // The waiter may have been cancelled.
            let _ = sender.send(());
        }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.waits.lock().waiting.remove(&self.key);
    }
}

/// A subscription to the applied index and revision. A slow subscriber sees only the latest values.
pub struct Progress {
    store: Store,
    moved: Arc<Notify>,
    seen: (u64, u64),
}

impl Progress {
    /// The index and revision applied last.
    pub fn now(&self) -> (u64, u64) {
        let published = self.store.published();
        (published.view.position.index, published.view.revision)
    }

    /// Waits until the index or revision differs from the last one returned, and returns both. Cancel-safe.
    pub async fn changed(&mut self) -> (u64, u64) {
        let moved = self.moved.clone();
        loop {
            let notified = moved.notified();
            tokio::pin!(notified);
            notified.as_mut().enable();
            let now = self.now();
            if now != self.seen {
                self.seen = now;
                return now;
            }
            notified.await;
        }
    }
}

impl Store {
    /// Waits until a revision is applied here, and gives a view that has it.
    pub async fn wait_revision(&self, revision: u64) -> Result<View, StoreError> {
        loop {
            let view = self.view();
            if view.revision >= revision {
                return Ok(view);
            }
            wait(&self.0.revisions, revision, self, |view| view.revision).await?;
        }
    }

    /// Waits until a log index is applied here, and gives a view that has it.
    pub async fn wait_index(&self, index: u64) -> Result<View, StoreError> {
        loop {
            let view = self.view();
            if view.position.index >= index {
                return Ok(view);
            }
            wait(&self.0.indexes, index, self, |view| view.position.index).await?;
        }
    }

    /// Subscribes to the progress of apply.
    pub fn changed(&self) -> Progress {
        let published = self.published();
        let seen = (published.view.position.index, published.view.revision);
        Progress {
            store: self.clone(),
            moved: self.0.moved.clone(),
            seen,
        }
    }
}

async fn wait(
    waits: &ThresholdWaiters,
    at: u64,
    store: &Store,
    reached: impl Fn(&View) -> u64,
) -> Result<(), StoreError> {
    let mut waiting = waits.register(at, store.0.config.max_waiters)?;
    // The value may have been reached between the caller's check and the registration.
    if reached(&store.published().view) < at {
        // The sender cannot be dropped unsent while the store is alive.
        let _ = (&mut waiting.reached).await;
    }
    Ok(())
}
