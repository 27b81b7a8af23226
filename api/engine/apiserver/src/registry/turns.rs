//! Lets the requests that contend for one object, such as a quota that all of them charge, propose one after another.
//!
//! Of the proposals that expect the same revision only one is accepted. Without turns, N requests would make N²/2 proposals, and an
//! unlucky one might never be accepted.

use eventstore::{Expectation, Expected, Key};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::{Mutex as Queue, OwnedMutexGuard};
use tokio::time::{Instant, sleep_until, timeout_at};

/// After this many consecutive turns the queue pauses. The leader learns of each commit first, so its requests would otherwise always
/// beat those of other servers, and the controllers' writes too.
const TURNS_BETWEEN_PAUSES: u32 = 8;
/// A pause lasts as long as this many turns took on average.
const TURNS_IN_A_PAUSE: u32 = 4;
const MAX_PAUSE: Duration = Duration::from_millis(250);
/// A request then goes on without its turn.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// One queue for each key that requests of this server contend for. A queue lasts as long as a request is in it.
#[derive(Default)]
pub(super) struct Turns(Mutex<BTreeMap<Key, Weak<Queue<Streak>>>>);

/// The turns since the last pause.
pub(super) struct Streak {
    since: Instant,
    turns: u32,
}

/// The next request goes on when this is dropped.
pub(super) type Turn = OwnedMutexGuard<Streak>;

impl Turns {
    /// The first of the expected keys that other requests are queued for.
    pub fn contended(&self, expectations: &[Expectation]) -> Option<Key> {
        let mut queues = self.queues();
        queues.retain(|_, queue| queue.strong_count() > 0);
        let read = expectations
            .iter()
            .filter(|one| matches!(one.is, Expected::Revision(_)));
        let mut keys = read.map(|expectation| &expectation.key);
        keys.find(|key| queues.contains_key(key)).cloned()
    }

    /// Waits behind the earlier requests for this key. None if that takes too long.
    pub async fn take(&self, key: Key, deadline: Instant) -> Option<Turn> {
        let queue = self.queue_of(key);
        let deadline = deadline.min(Instant::now() + MAX_WAIT);
        let mut turn = timeout_at(deadline, queue.lock_owned()).await.ok()?;
        if turn.turns == TURNS_BETWEEN_PAUSES {
            let pause = turn.since.elapsed() * TURNS_IN_A_PAUSE / TURNS_BETWEEN_PAUSES;
            sleep_until(deadline.min(Instant::now() + pause.min(MAX_PAUSE))).await;
            *turn = Streak::new();
        }
        turn.turns += 1;
        Some(turn)
    }

    fn queue_of(&self, key: Key) -> Arc<Queue<Streak>> {
        let mut queues = self.queues();
        let entry = queues.entry(key).or_default();
        entry.upgrade().unwrap_or_else(|| {
            let queue = Arc::new(Queue::new(Streak::new()));
            *entry = Arc::downgrade(&queue);
            queue
        })
    }

    fn queues(&self) -> MutexGuard<'_, BTreeMap<Key, Weak<Queue<Streak>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Streak {
    fn new() -> Self {
        Self {
            since: Instant::now(),
            turns: 0,
        }
    }
}
