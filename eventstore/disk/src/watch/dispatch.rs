//! Who waits for a change is woken a few at a time.
//!
//! A thousand watches that all become ready at once would be a thousand tasks before everything else this server has to do, the next write
//! included. So they take turns with it: some are woken, what else is ready runs, then the next are. And they begin a moment after the
//! change, for who wrote it waits for his answer on this server or another.
//!
//! A write passes a dozen threads, and at each it would wait for a processor until a round's time slice is over. So a round pauses while
//! a write is under way here, and leaves the processor to other threads after each turn; both only as long as its [`Patience`] lasts.
//!
//! Where the processors don't suffice for both, waking everybody for each change would leave ever less to writes. So after each round watches
//! rest for as long as it took, and hear of all that happened meanwhile at once, which costs less than to be woken for each change.

use crate::Store;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

/// Woken at once.
const AT_ONCE: usize = 32;
/// A write is answered within this, once it is applied here. On two cores and 1,000 watches a write's p50 is 3.2 ms so, and 4.8 ms without
/// it, and a change is 1.3 ms later with a watch.
const ANSWERS_FIRST: Duration = Duration::from_millis(1);

/// No watch rests longer than this, however many there are.
const REST_MAX: Duration = Duration::from_millis(100);

/// Woken at once by a round that gives way: about 0.2 ms of work, which is what a write may have to wait for.
const AT_ONCE_PATIENTLY: usize = 8;
/// So long a round gives way in all: for each of its watches, and at most.
const PATIENCE_A_WATCH: Duration = Duration::from_micros(250);
const PATIENCE_MAX: Duration = Duration::from_millis(100);
/// Writes that leave no gap within this follow each other, or hang: it is no use to wait for them.
const GAP_WITHIN: Duration = Duration::from_millis(10);

/// Those who wait in a lane, each under the number of its cursor.
pub(crate) type Sleepers = BTreeMap<u64, Waker>;

#[derive(Default)]
pub(crate) struct Pace {
    due: Mutex<VecDeque<Waker>>,
    handed: Notify,
    /// Somebody takes from `due`.
    kept: AtomicBool,
}

impl Pace {
    fn due(&self) -> MutexGuard<'_, VecDeque<Waker>> {
        self.due.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Few are woken here and now; of many, it is left to who keeps the pace, if anybody does.
    pub fn wake(&self, sleepers: Sleepers) {
        let mut due = self.due();
        if !self.kept.load(Ordering::Acquire) || (due.is_empty() && sleepers.len() <= AT_ONCE) {
            drop(due);
            sleepers.into_values().for_each(Waker::wake);
            return;
        }
        due.extend(sleepers.into_values());
        drop(due);
        self.handed.notify_one();
    }

    async fn keep(&self, writing: impl Fn() -> bool) {
        self.kept.store(true, Ordering::Release);
        let _kept = Kept(self);
        loop {
            self.handed.notified().await;
            sleep(ANSWERS_FIRST).await;
            let took = self.round(&writing).await;
            sleep(took.min(REST_MAX)).await;
        }
    }

    /// Wakes those who are due now; how long their turns took.
    async fn round(&self, writing: &impl Fn() -> bool) -> Duration {
        // Who comes while it lasts is of the next round: under load it would have no end.
        let mut left = self.due().len();
        let mut patience = Patience::of(left);
        let mut took = Duration::ZERO;
        while left > 0 {
            let count = patience.give_way(writing).await.min(left);
            let began = Instant::now();
            self.turn(count);
            yield_now().await;
            took += began.elapsed();
            left -= count;
        }
        took
    }

    /// Wakes the next so many.
    fn turn(&self, count: usize) {
        let mut due = self.due();
        let count = due.len().min(count);
        let next: Vec<_> = due.drain(..count).collect();
        drop(due);
        next.into_iter().for_each(Waker::wake);
    }
}

/// For how long yet a round lets others go first. Neither writes without end nor a busy machine starve the watches.
struct Patience(Duration);

impl Patience {
    fn of(watches: usize) -> Self {
        let watches = u32::try_from(watches).unwrap_or(u32::MAX);
        Self((PATIENCE_A_WATCH * watches).min(PATIENCE_MAX))
    }

    /// Returns when it is the watches' turn, and of how many.
    async fn give_way(&mut self, writing: &impl Fn() -> bool) -> usize {
        if self.0.is_zero() {
            return AT_ONCE;
        }
        let began = Instant::now();
        std::thread::yield_now();
        while writing() {
            if began.elapsed() >= self.0.min(GAP_WITHIN) {
                self.0 = Duration::ZERO;
                break;
            }
            sleep(ANSWERS_FIRST).await;
        }
        self.0 = self.0.saturating_sub(began.elapsed());
        AT_ONCE_PATIENTLY
    }
}

/// Nobody keeps the pace any more: who still waits is woken at once.
struct Kept<'a>(&'a Pace);

impl Drop for Kept<'_> {
    fn drop(&mut self) {
        let mut due = self.0.due();
        self.0.kept.store(false, Ordering::Release);
        let left = std::mem::take(&mut *due);
        drop(due);
        left.into_iter().for_each(Waker::wake);
    }
}

impl Store {
    /// Lets watches take turns with everything else: to be run beside the store. Without it they are woken all at once.
    /// `logged_after`: whether the log here has entries behind an index.
    pub async fn pace_watches(&self, logged_after: impl Fn(u64) -> bool) {
        let writing = || self.0.outcomes.waiting() > 0 || logged_after(self.position().index);
        self.0.ring.pace.keep(writing).await;
    }

    /// How many watches have something to send, and wait for their turn.
    pub fn watches_due(&self) -> u64 {
        self.0.ring.pace.due().len() as u64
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
    async fn few_are_woken_at_once_and_many_a_moment_later() {
        let (pace, woken) = (Arc::new(Pace::default()), Arc::new(Woken::default()));
        let sleepers = |count: usize| {
            let each = |number: usize| (number as u64, Waker::from(woken.clone()));
            (0..count).map(each).collect::<Sleepers>()
        };
        let count = || woken.0.swap(0, Ordering::Relaxed);
        pace.wake(sleepers(AT_ONCE + 1));
        assert_eq!(count(), AT_ONCE + 1, "nobody keeps the pace yet");
        let kept = tokio::spawn({
            let pace = pace.clone();
            async move { pace.keep(|| false).await }
        });
        yield_now().await;
        for (sleeping, at_once) in [(AT_ONCE, AT_ONCE), (AT_ONCE + 1, 0), (1_000, 0)] {
            pace.wake(sleepers(sleeping));
            yield_now().await;
            assert_eq!(count(), at_once, "of {sleeping}");
            sleep(ANSWERS_FIRST * 2).await;
            assert_eq!(count(), sleeping - at_once, "of {sleeping}, later");
        }
        pace.wake(sleepers(1_000));
        kept.abort();
        assert!(kept.await.unwrap_err().is_cancelled());
        assert_eq!(count(), 1_000, "nobody keeps the pace any more");
    }

    /// Writes have the other half of the time, however many watch.
    #[tokio::test(start_paused = true)]
    async fn after_a_round_watches_rest_for_as_long_as_it_took() {
        let (pace, woken) = (Arc::new(Pace::default()), Arc::new(Woken::default()));
        let all = || {
            let each = |number: u64| (number, Waker::from(woken.clone()));
            (0..1_000).map(each).collect::<Sleepers>()
        };
        let count = || woken.0.load(Ordering::Relaxed);
        let kept = pace.clone();
        tokio::spawn(async move { kept.keep(|| false).await });
        yield_now().await;
        let (took, tick) = (Duration::from_millis(10), Duration::from_micros(100));
        pace.wake(all());
        while count() == 0 {
            advance(tick).await;
        }
        advance(took).await;
        while count() < 1_000 {
            yield_now().await;
        }
        pace.wake(all());
        sleep(took - Duration::from_millis(1)).await;
        assert_eq!(count(), 1_000);
        sleep(ANSWERS_FIRST * 4).await;
        assert_eq!(count(), 2_000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_round_waits_for_writes_but_not_for_ever() {
        type Writing = fn(u32) -> bool;
        // (whether a write is under way, by the number of the look; how long the round lasts)
        let rows: [(Writing, Duration); 5] = [
            (|_| false, Duration::ZERO),
            (|look| look < 4, ANSWERS_FIRST * 4),
            (|look| (20..23).contains(&look), ANSWERS_FIRST * 3),
            (|_| true, GAP_WITHIN),
            (|look| look % 5 != 0, PATIENCE_MAX),
        ];
        for (row, (writing, lasts)) in rows.into_iter().enumerate() {
            let (pace, woken) = (Pace::default(), Arc::new(Woken::default()));
            pace.due().resize(1_000, Waker::from(woken.clone()));
            let (looks, began) = (Cell::new(0), Instant::now());
            let took = pace
                .round(&|| writing(looks.replace(looks.get() + 1)))
                .await;
            assert_eq!(began.elapsed(), lasts, "{row}");
            assert_eq!(took, Duration::ZERO, "{row}: waiting needs no rest");
            assert_eq!(woken.0.load(Ordering::Relaxed), 1_000, "{row}");
        }
    }
}
