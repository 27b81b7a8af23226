//! The queue between requests and one audit backend, bounded in events and in bytes. A request never waits for it.

use apiserver::audit::{Backend, Counters};
use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

const MAX_QUEUED_BYTES: usize = 64 << 20;
/// A batch ends with the event that reaches this size.
const MAX_BATCH_BYTES: usize = 4 << 20;

pub(super) struct Sender {
    events: mpsc::Sender<Bytes>,
    shared: Arc<Shared>,
}

pub(super) struct Receiver {
    events: mpsc::Receiver<Bytes>,
    shared: Arc<Shared>,
}

struct Shared {
    backend: &'static str,
    bytes: AtomicUsize,
    counters: Counters,
}

pub(super) fn new(backend: &'static str, events: usize, counters: &Counters) -> (Sender, Receiver) {
    for reason in ["full", "failed"] {
        counters.dropped(backend, reason, 0);
    }
    let shared = Arc::new(Shared {
        backend,
        bytes: AtomicUsize::new(0),
        counters: counters.clone(),
    });
    let (sender, events) = mpsc::channel(events.max(1));
    let sender = Sender {
        events: sender,
        shared: shared.clone(),
    };
    (sender, Receiver { events, shared })
}

impl Backend for Sender {
    fn send(&self, event: Bytes) {
        let (shared, size) = (&self.shared, event.len());
        let queued = shared.bytes.fetch_add(size, Ordering::Relaxed) + size;
        if queued > MAX_QUEUED_BYTES || self.events.try_send(event).is_err() {
            shared.bytes.fetch_sub(size, Ordering::Relaxed);
            shared.counters.dropped(shared.backend, "full", 1);
        }
    }
}

impl Receiver {
    /// The next event, and those that follow within `wait`. None once the sender is gone.
    pub async fn batch(&mut self, max_events: usize, wait: Duration) -> Option<Vec<Bytes>> {
        let first = self.events.recv().await?;
        let (until, mut bytes, mut batch) = (Instant::now() + wait, first.len(), vec![first]);
        while batch.len() < max_events && bytes < MAX_BATCH_BYTES {
            let Ok(Some(event)) = timeout_at(until, self.events.recv()).await else {
                break;
            };
            bytes += event.len();
            batch.push(event);
        }
        self.shared.bytes.fetch_sub(bytes, Ordering::Relaxed);
        Some(batch)
    }

    /// Counts events that the backend could not deliver.
    pub fn failed(&self, events: usize) {
        let shared = &self.shared;
        shared.counters.dropped(shared.backend, "failed", events);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_full_queue_drops_and_counts() {
        let counters = Counters::default();
        let (sender, mut receiver) = new("log", 3, &counters);
        sender.send(vec![0; MAX_QUEUED_BYTES + 1].into());
        for event in ["a", "b", "c", "d"] {
            sender.send(event.into());
        }
        assert_eq!(counters.count_dropped("log", "full"), 2);
        assert_eq!(receiver.batch(2, Duration::ZERO).await.unwrap(), ["a", "b"]);
        sender.send("e".into());
        assert_eq!(receiver.batch(9, Duration::ZERO).await.unwrap(), ["c", "e"]);
    }
}
