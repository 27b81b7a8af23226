//! Who waits for a change is woken a few at a time.
//!
//! A thousand watches that all become ready at once would be a thousand tasks before everything else this server has to do, the next write
//! included. So they take turns with it: some are woken, what else is ready runs, then the next are. And they begin a moment after the
//! change, for who wrote it waits for his answer on this server or another.
//!
//! Where the processors don't suffice for both, waking everybody for each change would leave ever less to writes. So after each round watches
//! rest for longer than it took, and hear of all that happened meanwhile at once, which costs less than to be woken for each change.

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

/// As many times as long as a round took: so most writes meet none, though each passes several servers.
const REST_TIMES: u32 = 4;
/// No watch rests longer than this, however many there are.
const REST_MAX: Duration = Duration::from_millis(100);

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

    async fn keep(&self) {
        self.kept.store(true, Ordering::Release);
        let _kept = Kept(self);
        loop {
            self.handed.notified().await;
            sleep(ANSWERS_FIRST).await;
            let began = Instant::now();
            // Who comes while it lasts is of the next round: under load it would have no end.
            let mut round = self.due().len();
            loop {
                let woken = self.turn(round);
                if woken == 0 {
                    break;
                }
                round -= woken;
                yield_now().await;
            }
            sleep((began.elapsed() * REST_TIMES).min(REST_MAX)).await;
        }
    }

    /// Wakes the next few of so many who are due; how many that were.
    fn turn(&self, of: usize) -> usize {
        let mut due = self.due();
        let count = due.len().min(of).min(AT_ONCE);
        let next: Vec<_> = due.drain(..count).collect();
        drop(due);
        next.into_iter().for_each(Waker::wake);
        count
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
    pub async fn pace_watches(&self) {
        self.0.ring.pace.keep().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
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
            async move { pace.keep().await }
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

    /// Writes have most of the time.
    #[tokio::test(start_paused = true)]
    async fn after_a_round_watches_rest_for_longer_than_it_took() {
        let (pace, woken) = (Arc::new(Pace::default()), Arc::new(Woken::default()));
        let all = || {
            let each = |number: u64| (number, Waker::from(woken.clone()));
            (0..1_000).map(each).collect::<Sleepers>()
        };
        let count = || woken.0.load(Ordering::Relaxed);
        let kept = pace.clone();
        tokio::spawn(async move { kept.keep().await });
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
        sleep(took * REST_TIMES - Duration::from_millis(1)).await;
        assert_eq!(count(), 1_000);
        sleep(ANSWERS_FIRST * 4).await;
        assert_eq!(count(), 2_000);
    }
}
