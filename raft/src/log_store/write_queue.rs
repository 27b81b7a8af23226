//! The queue of pending writes. The log's thread drains it, with one batch and one sync per group.

use std::io;
use std::sync::Arc;

use seams::{Batch, DiskError, Synced};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::stored::COMMITTED_KEY;
use super::{Completion, Log, LogInner, Shared, Write};
use crate::codec;
use crate::types::Position;

/// The most bytes in one group commit. A larger write is committed alone.
const GROUP_BYTES_MAX: usize = 16 << 20;

impl Shared {
    pub(super) fn enqueue(self: &Arc<Self>, write: Write) {
        self.enqueue_with(|_| write);
    }

    /// Updates the in-memory log and queues the write under one lock. Otherwise a cached entry that is not queued yet would count as
    /// synced, and could be evicted.
    pub(super) fn enqueue_with(self: &Arc<Self>, write: impl FnOnce(&mut Log) -> Write) {
        let start = {
            let mut log = self.inner.lock();
            let write = write(&mut log);
            log.queue.push_back(write);
            !std::mem::replace(&mut log.writing, true)
        };
        if start {
            self.start_writer();
        }
    }

    /// Makes the writer thread drain the queue.
    fn start_writer(&self) {
        let inner = self.inner.clone();
        let drain = move || while inner.write_group() {};
        if let Err(error) = self.writer.submit(Box::new(drain)) {
            self.inner.fail(&error.to_string());
        }
    }

    pub(super) async fn write_and_wait(
        self: &Arc<Self>,
        batch: Batch,
        synced: Synced,
    ) -> io::Result<()> {
        let (sender, receiver) = oneshot::channel();
        self.enqueue(Write {
            batch,
            synced,
            first_index: None,
            done: Completion::Wait(sender),
        });
        receiver
            .await
            .map_err(|_| io::Error::other("the Raft log's writer thread has exited"))?
    }
}

impl LogInner {
    /// Writes one group from the queue. Returns false if the queue was empty; the next `enqueue` then starts a new job.
    fn write_group(&self) -> bool {
        let Some((group, failed)) = self.take_group() else {
            return false;
        };
        let (batch, synced, done) = merge(group);
        let result = match failed {
            Some(reason) => Err(reason),
            None if batch.is_empty() && synced == Synced::No => Ok(()),
            None => self.write(batch, synced).map_err(|error| error.to_string()),
        };
        if let Err(reason) = &result {
            self.record_failure(reason);
        }
        {
            let mut log = self.lock();
            log.in_flight = None;
            log.write_started = None;
            if result.is_ok() {
                log.evict();
            }
        }
        for done in done {
            done.complete(&result);
        }
        true
    }

    fn write(&self, batch: Batch, synced: Synced) -> Result<(), DiskError> {
        let started = Instant::now();
        let result = self.disk.write(batch, synced);
        if synced == Synced::Yes {
            self.syncs.record_since(started);
        }
        result
    }

    fn take_group(&self) -> Option<(Vec<Write>, Option<String>)> {
        let mut log = self.lock();
        let mut group = Vec::new();
        let mut bytes = 0;
        while let Some(next) = log.queue.front() {
            bytes += next.batch.bytes();
            if !group.is_empty() && bytes > GROUP_BYTES_MAX {
                break;
            }
            group.extend(log.queue.pop_front());
        }
        if group.is_empty() {
            log.writing = false;
            return None;
        }
        // The commit index must not be written before the entries that it covers, which may still be queued.
        if log.queue.is_empty() && log.commit_changed_at.take().is_some() {
            let committed = codec::encode(&log.committed.map(Position::from));
            group[0].batch.put(COMMITTED_KEY, committed);
            log.acknowledged.write(&mut group[0].batch);
        }
        log.in_flight = group.iter().filter_map(|write| write.first_index).min();
        log.write_started = Some(Instant::now());
        Some((group, self.failed.borrow().clone()))
    }

    fn record_failure(&self, reason: &str) {
        self.failed.send_if_modified(|failed| {
            let first = failed.is_none();
            failed.get_or_insert_with(|| reason.to_owned());
            first
        });
    }

    fn fail(&self, reason: &str) {
        self.record_failure(reason);
        let queue = std::mem::take(&mut self.lock().queue);
        for write in queue {
            write.done.complete(&Err(reason.to_owned()));
        }
    }
}

impl Completion {
    fn complete(self, result: &Result<(), String>) {
        let result = result.clone().map_err(io::Error::other);
        match self {
            Self::Append(callback) => callback.io_completed(result),
            // The caller may have stopped waiting.
            Self::Wait(sender) => drop(sender.send(result)),
            Self::Ignore => {}
        }
    }
}

fn merge(group: Vec<Write>) -> (Batch, Synced, Vec<Completion>) {
    let mut merged = Batch::new();
    let mut synced = Synced::No;
    let mut done = Vec::with_capacity(group.len());
    for write in group {
        merged.append(write.batch);
        if write.synced == Synced::Yes {
            synced = Synced::Yes;
        }
        done.push(write.done);
    }
    (merged, synced, done)
}
