//! Divides a capacity, such as streams or bytes, so that no holder can take all of it.
//!
//! A holder may have at most as much as stays free: one alone gets half, and the next a quarter. A holder that has nothing gets
//! whatever fits. Nothing is set aside in advance, so the number of holders need not be known.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// Cheap to clone.
#[derive(Clone, Debug)]
pub struct Pool(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    capacity: usize,
    state: Mutex<State>,
    released: Notify,
    /// The holders that have nothing wait here, in order, and go before all others.
    empty_handed: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    used: usize,
    /// Only those that have a `Share`.
    holders: BTreeMap<String, Holder>,
}

#[derive(Debug, Default)]
struct Holder {
    shares: usize,
    held: usize,
    /// Only the first of a holder's waiters competes, so that holders take turns.
    queue: Arc<tokio::sync::Mutex<()>>,
}

/// An amount that is held until this is dropped.
#[derive(Debug)]
pub struct Share {
    pool: Pool,
    holder: String,
    amount: usize,
}

/// Wakes the waiters that stood back for an empty-handed one, whether that was served or cancelled.
struct WakeOnDrop<'a>(&'a Notify);

impl Drop for WakeOnDrop<'_> {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}

impl Pool {
    pub fn new(capacity: usize) -> Self {
        Self(Arc::new(Inner {
            capacity,
            state: Mutex::default(),
            released: Notify::new(),
            empty_handed: tokio::sync::Mutex::default(),
        }))
    }

    /// A share that can grow.
    pub fn empty_share(&self, holder: &str) -> Share {
        self.lock()
            .holders
            .entry(holder.to_owned())
            .or_default()
            .shares += 1;
        Share {
            pool: self.clone(),
            holder: holder.to_owned(),
            amount: 0,
        }
    }

    pub fn try_take(&self, holder: &str, amount: usize) -> Option<Share> {
        let mut share = self.empty_share(holder);
        share.try_grow_to(amount).then_some(share)
    }

    /// Waits until the amount is available. Cancel-safe.
    pub async fn take(&self, holder: &str, amount: usize) -> Share {
        let mut share = self.empty_share(holder);
        let queue = self.lock().of(&share).queue.clone();
        let _first = queue.lock().await;
        // Declared first, so that it is dropped after the turn, or after the place in its queue.
        let mut wake_others = None;
        let mut turn = None;
        loop {
            let released = self.0.released.notified();
            let is_empty_handed = self.lock().of(&share).held == 0;
            if is_empty_handed && turn.is_none() {
                wake_others.get_or_insert_with(|| WakeOnDrop(&self.0.released));
                turn = Some(self.0.empty_handed.lock().await);
            }
            if (turn.is_some() || self.0.empty_handed.try_lock().is_ok())
                && share.try_grow_to(amount)
            {
                return share;
            }
            released.await;
        }
    }

    /// Accounts for an amount that is in use already, even beyond the holder's share.
    pub fn force(&self, holder: &str, amount: usize) -> Share {
        let mut share = self.empty_share(holder);
        share.amount = amount;
        self.lock().add(&share, amount);
        share
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn of(&mut self, share: &Share) -> &mut Holder {
        self.holders
            .get_mut(&share.holder)
            .expect("a holder is listed while it has a share")
    }

    fn add(&mut self, share: &Share, amount: usize) {
        self.used += amount;
        self.of(share).held += amount;
    }
}

impl Share {
    /// An amount counts as at most half of the capacity, so that any amount can be had in an idle pool.
    pub fn try_grow_to(&mut self, amount: usize) -> bool {
        let capacity = self.pool.0.capacity;
        let more = amount.min(capacity.div_ceil(2)).saturating_sub(self.amount);
        let mut state = self.pool.lock();
        let held = state.of(self).held;
        let free = capacity.checked_sub(state.used + more);
        let fits = more == 0 || free.is_some_and(|free| held == self.amount || held + more <= free);
        if fits {
            state.add(self, more);
            self.amount += more;
        }
        fits
    }

    pub fn shrink_to(&mut self, amount: usize) {
        let less = self.amount.saturating_sub(amount);
        let mut state = self.pool.lock();
        state.used -= less;
        state.of(self).held -= less;
        drop(state);
        self.amount -= less;
        self.pool.0.released.notify_waiters();
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut state = self.pool.lock();
        state.used -= self.amount;
        let holder = state.of(self);
        holder.held -= self.amount;
        holder.shares -= 1;
        if holder.shares == 0 {
            state.holders.remove(&self.holder);
        }
        drop(state);
        if self.amount > 0 {
            self.pool.0.released.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::{Context, Waker};
    use std::time::Duration;

    #[test]
    fn each_greedy_holder_gets_half_of_what_is_left() {
        let pool = Pool::new(16);
        let all = |holder| Vec::from_iter(std::iter::from_fn(|| pool.try_take(holder, 1)));
        let held = ["a", "b", "c", "d", "e", "f"].map(all);
        assert_eq!(held.each_ref().map(Vec::len), [8, 4, 2, 1, 1, 0]);
        drop(held);
        assert!(pool.lock().holders.is_empty());
        let (_huge, _forced) = (pool.try_take("a", 100).unwrap(), pool.force("a", 4));
        assert_eq!([all("a").len(), all("b").len()], [0, 2]);
    }

    #[test]
    fn a_waiter_is_woken_when_the_one_before_it_is_cancelled_or_served() {
        let context = &mut Context::from_waker(Waker::noop());
        for is_cancelled in [true, false] {
            let pool = Pool::new(100);
            let half = pool.try_take("a", 50).unwrap();
            let _one = pool.try_take("b", 1).unwrap();
            let mut large = Box::pin(pool.take("c", 50));
            let mut small = Box::pin(pool.take("b", 1));
            assert!(large.as_mut().poll(context).is_pending());
            let _half = is_cancelled.then_some(half);
            assert!(small.as_mut().poll(context).is_pending());
            let served = large.as_mut().poll(context);
            assert_eq!(served.is_pending(), is_cancelled);
            drop(large);
            assert!(small.as_mut().poll(context).is_ready(), "{is_cancelled}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiter_does_not_queue_behind_other_holders_backlogs() {
        let (pool, second) = (Pool::new(2), Duration::from_secs(1));
        for holder in ["a", "b"].repeat(100) {
            let pool = pool.clone();
            tokio::spawn(async move {
                let _share = pool.take(holder, 1).await;
                tokio::time::sleep(second).await;
            });
        }
        tokio::time::sleep(second / 2).await;
        assert!(
            tokio::time::timeout(3 * second, pool.take("c", 1))
                .await
                .is_ok()
        );
    }
}
