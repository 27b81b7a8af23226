//! Bounds the agents' writes that one server handles at once.
//!
//! When their sessions cannot resume, thousands of nodes repeat all their reports at once. Without a bound, each message of Raft and
//! each client's write would wait behind all of them.

use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

const SLOTS: usize = 64;
/// A longer write waits for a webhook or a leader. It goes on without its slot, so that other nodes are not held up.
const HOLD_MAX: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(crate) struct WriteSlots(Arc<Semaphore>);

impl Default for WriteSlots {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(SLOTS)))
    }
}

impl WriteSlots {
    /// Boxed, because a session's future would otherwise keep the space of its largest write.
    pub async fn run<T>(&self, mut write: BoxFuture<'_, T>) -> T {
        let slot = self.0.acquire().await;
        // A report that changes nothing awaits nothing, and would otherwise never count against the bound.
        tokio::task::yield_now().await;
        let early = timeout(HOLD_MAX, &mut write).await;
        drop(slot);
        match early {
            Ok(result) => result,
            Err(_) => write.await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{Instant, sleep};

    #[tokio::test(start_paused = true)]
    async fn writes_take_turns_and_slow_ones_give_up_their_slots() {
        for (takes, waits) in [(HOLD_MAX / 10, HOLD_MAX / 10), (HOLD_MAX * 10, HOLD_MAX)] {
            let (slots, start) = (WriteSlots::default(), Instant::now());
            let write = || async move {
                let began = start.elapsed();
                sleep(takes).await;
                began
            };
            let began =
                futures::future::join_all((0..=SLOTS).map(|_| slots.run(Box::pin(write())))).await;
            assert_eq!(began[SLOTS - 1..], [Duration::ZERO, waits]);
        }
    }
}
