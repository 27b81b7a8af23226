//! The watch dispatcher: wakes watches in small batches, so that they do not delay writes.
//!
//! A thousand watches woken together would all run before the next write. So a pass starts shortly after a change, which lets the writer's
//! reply go first, and yields between batches. While a write is in progress it also pauses, within a [`YieldBudget`].
//!
//! After each pass the dispatcher rests for as long as the pass took. Writes therefore keep half of the time on a saturated machine, and
//! each watch receives the changes of the rest period in one batch.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

/// The number of watches woken together.
const BATCH_SIZE: usize = 32;
/// The delay before a pass, within which an applied write is answered. It trades a little watch latency for lower write latency.
const REPLY_DELAY: Duration = Duration::from_millis(1);

/// The longest rest between two passes, whatever the number of watches.
const REST_MAX: Duration = Duration::from_millis(100);

/// Batch size while a pass yields to writes: about 0.2 ms of work, which is what a write may have to wait for.
const YIELDING_BATCH_SIZE: usize = 8;
/// The total time for which a pass yields: per watch, and at most.
const YIELD_PER_WATCH: Duration = Duration::from_micros(250);
const YIELD_MAX: Duration = Duration::from_millis(100);
/// If writes leave no gap within this time, they are continuous or stuck, and the pass stops yielding to them.
const WRITE_GAP_TIMEOUT: Duration = Duration::from_millis(10);

/// The wakers of waiting cursors, by cursor id.
pub(crate) type Waiters = BTreeMap<u64, Waker>;

#[derive(Default)]
pub(crate) struct Dispatcher {
    due: Mutex<VecDeque<Waker>>,
    queued: Notify,
    /// [`Self::run`] is taking from `due`.
    running: AtomicBool,
}

impl Dispatcher {
    fn due(&self) -> MutexGuard<'_, VecDeque<Waker>> {
        self.due.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Wakes a few watches directly. Many are left to [`Self::run`], if it is running.
    pub fn wake(&self, waiters: Waiters) {
        let mut due = self.due();
        if !self.running.load(Ordering::Acquire) || (due.is_empty() && waiters.len() <= BATCH_SIZE)
        {
            drop(due);
            waiters.into_values().for_each(Waker::wake);
            return;
        }
        due.extend(waiters.into_values());
        drop(due);
        self.queued.notify_one();
    }

    /// Dispatches until the future is dropped. `writing` tells whether a write is in progress.
    pub async fn run(&self, writing: impl Fn() -> bool) {
        self.running.store(true, Ordering::Release);
        let _running = Running(self);
        loop {
            self.queued.notified().await;
            sleep(REPLY_DELAY).await;
            let took = self.pass(&writing).await;
            sleep(took.min(REST_MAX)).await;
        }
    }

    /// Wakes the queued watches. Returns the time that they ran, excluding pauses for writes.
    async fn pass(&self, writing: &impl Fn() -> bool) -> Duration {
        // Watches queued during this pass wait for the next one; otherwise a pass would never end under load.
        let mut left = self.due().len();
        let mut budget = YieldBudget::of(left);
        let mut took = Duration::ZERO;
        while left > 0 {
            let count = budget.yield_to_writes(writing).await.min(left);
            let began = Instant::now();
            self.wake_batch(count);
            yield_now().await;
            took += began.elapsed();
            left -= count;
        }
        took
    }

    /// Wakes the next `count` watches.
    fn wake_batch(&self, count: usize) {
        let mut due = self.due();
        let count = due.len().min(count);
        let next: Vec<_> = due.drain(..count).collect();
        drop(due);
        next.into_iter().for_each(Waker::wake);
    }
}

/// How much longer a pass may yield to writes. It keeps continuous writes and a busy machine from starving the watches.
struct YieldBudget(Duration);

impl YieldBudget {
    fn of(watches: usize) -> Self {
        let watches = u32::try_from(watches).unwrap_or(u32::MAX);
        Self((YIELD_PER_WATCH * watches).min(YIELD_MAX))
    }

    /// Waits for a gap in the writes, within the budget. Returns the size of the next batch.
    async fn yield_to_writes(&mut self, writing: &impl Fn() -> bool) -> usize {
        if self.0.is_zero() {
            return BATCH_SIZE;
        }
        let began = Instant::now();
        std::thread::yield_now();
        while writing() {
            if began.elapsed() >= self.0.min(WRITE_GAP_TIMEOUT) {
                self.0 = Duration::ZERO;
                break;
            }
            sleep(REPLY_DELAY).await;
        }
        self.0 = self.0.saturating_sub(began.elapsed());
        YIELDING_BATCH_SIZE
    }
}

/// When the dispatcher stops, wakes all queued watches at once.
struct Running<'a>(&'a Dispatcher);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let mut due = self.0.due();
        self.0.running.store(false, Ordering::Release);
        let left = std::mem::take(&mut *due);
        drop(due);
        left.into_iter().for_each(Waker::wake);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::sync::Arc;
    use std::sync::atomic::AtomicUsize;
    use std::task::Wake;
    use tokio::time::advance;

    #[derive(Default)]
    struct Woken(AtomicUsize);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn small_batches_wake_directly_and_large_ones_after_a_delay() {
        let (dispatcher, woken) = (Arc::new(Dispatcher::default()), Arc::new(Woken::default()));
        let waiters = |count: usize| {
            let each = |number: usize| (number as u64, Waker::from(woken.clone()));
            (0..count).map(each).collect::<Waiters>()
        };
        let count = || woken.0.swap(0, Ordering::Relaxed);
        dispatcher.wake(waiters(BATCH_SIZE + 1));
        assert_eq!(count(), BATCH_SIZE + 1, "the dispatcher is not running yet");
        let running = tokio::spawn({
            let dispatcher = dispatcher.clone();
            async move { dispatcher.run(|| false).await }
        });
        yield_now().await;
        for (sleeping, at_once) in [(BATCH_SIZE, BATCH_SIZE), (BATCH_SIZE + 1, 0), (1_000, 0)] {
            dispatcher.wake(waiters(sleeping));
            yield_now().await;
            assert_eq!(count(), at_once, "of {sleeping}");
            sleep(REPLY_DELAY * 2).await;
            assert_eq!(count(), sleeping - at_once, "of {sleeping}, later");
        }
        dispatcher.wake(waiters(1_000));
        running.abort();
        assert!(running.await.unwrap_err().is_cancelled());
        assert_eq!(count(), 1_000, "the dispatcher has stopped");
    }

    /// Writes get half of the time, whatever the number of watches.
    #[tokio::test(start_paused = true)]
    async fn dispatcher_rests_as_long_as_the_pass_took() {
        let (dispatcher, woken) = (Arc::new(Dispatcher::default()), Arc::new(Woken::default()));
        let all = || {
            let each = |number: u64| (number, Waker::from(woken.clone()));
            (0..1_000).map(each).collect::<Waiters>()
        };
        let count = || woken.0.load(Ordering::Relaxed);
        let running = dispatcher.clone();
        tokio::spawn(async move { running.run(|| false).await });
        yield_now().await;
        let (took, tick) = (Duration::from_millis(10), Duration::from_micros(100));
        dispatcher.wake(all());
        while count() == 0 {
            advance(tick).await;
        }
        advance(took).await;
        while count() < 1_000 {
            yield_now().await;
        }
        dispatcher.wake(all());
        sleep(took - Duration::from_millis(1)).await;
        assert_eq!(count(), 1_000);
        sleep(REPLY_DELAY * 4).await;
        assert_eq!(count(), 2_000);
    }

    #[tokio::test(start_paused = true)]
    async fn pass_yields_to_writes_within_its_budget() {
        type Writing = fn(u32) -> bool;
        // (whether a write is in progress at the nth check, duration of the pass)
        let rows: [(Writing, Duration); 5] = [
            (|_| false, Duration::ZERO),
            (|check| check < 4, REPLY_DELAY * 4),
            (|check| (20..23).contains(&check), REPLY_DELAY * 3),
            (|_| true, WRITE_GAP_TIMEOUT),
            (|check| check % 5 != 0, YIELD_MAX),
        ];
        for (row, (writing, lasts)) in rows.into_iter().enumerate() {
            let (dispatcher, woken) = (Dispatcher::default(), Arc::new(Woken::default()));
            dispatcher.due().resize(1_000, Waker::from(woken.clone()));
            let (checks, began) = (Cell::new(0), Instant::now());
            let took = dispatcher
                .pass(&|| writing(checks.replace(checks.get() + 1)))
                .await;
            assert_eq!(began.elapsed(), lasts, "{row}");
            assert_eq!(took, Duration::ZERO, "{row}: pauses do not count as work");
            assert_eq!(woken.0.load(Ordering::Relaxed), 1_000, "{row}");
        }
    }
}
