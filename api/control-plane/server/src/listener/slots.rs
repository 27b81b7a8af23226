//! Bounded pools of connection slots.
//!
//! A full pool evicts the oldest connection of the holder that has the most. Refusing the newcomer instead would let one
//! client lock out all others of its class.

use security::revocation::Registration;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

#[derive(Clone)]
pub(super) struct Pool(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    capacity: usize,
    used: usize,
    next_id: u64,
    /// Each holder's slots by id, so oldest first.
    holders: BTreeMap<String, Slots>,
    /// The last entry is the next to lose a slot.
    ranking: BTreeSet<Rank>,
}

type Slots = BTreeMap<u64, CancellationToken>;
/// A holder's number of slots, its oldest slot, and its name.
type Rank = (usize, Reverse<u64>, String);

pub(super) struct Slot {
    place: Arc<Mutex<Place>>,
    evicted: CancellationToken,
}

/// Moves a slot to another pool, without keeping it taken.
pub(super) struct SlotHandle {
    place: Weak<Mutex<Place>>,
    evicted: CancellationToken,
}

/// Freed when dropped.
struct Place {
    pool: Pool,
    holder: String,
    id: u64,
}

impl Pool {
    pub fn new(capacity: usize) -> Self {
        Self(Arc::new(Mutex::new(State {
            capacity,
            ..State::default()
        })))
    }

    /// `holder`: a source address or a user's name.
    pub fn take(&self, holder: String) -> Slot {
        let evicted = CancellationToken::new();
        let place = Arc::new(Mutex::new(self.place(holder, &evicted)));
        Slot { place, evicted }
    }

    fn place(&self, holder: String, evicted: &CancellationToken) -> Place {
        let mut state = self.lock();
        if state.used >= state.capacity
            && let Some((_, Reverse(oldest), busiest)) = state.ranking.last().cloned()
            && let Some(evicted) = state.update(&busiest, |slots| slots.remove(&oldest))
        {
            evicted.cancel();
        }
        state.next_id += 1;
        let id = state.next_id;
        state.update(&holder, |slots| slots.insert(id, evicted.clone()));
        Place {
            pool: self.clone(),
            holder,
            id,
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Changes one holder's slots, and keeps the count and the ranking in step.
    fn update<T>(&mut self, holder: &str, change: impl FnOnce(&mut Slots) -> T) -> T {
        let rank = |slots: &Slots| {
            let oldest = *slots.keys().next()?;
            Some((slots.len(), Reverse(oldest), holder.to_owned()))
        };
        let mut slots = self.holders.remove(holder).unwrap_or_default();
        if let Some(rank) = rank(&slots) {
            self.ranking.remove(&rank);
        }
        self.used -= slots.len();
        let result = change(&mut slots);
        self.used += slots.len();
        if let Some(rank) = rank(&slots) {
            self.ranking.insert(rank);
            self.holders.insert(holder.to_owned(), slots);
        }
        result
    }
}

impl Slot {
    /// Cancelling it closes the connection, as an eviction does.
    pub fn closer(&self) -> CancellationToken {
        self.evicted.clone()
    }

    /// Resolves when the slot has been given to another connection.
    pub fn evicted(&self) -> WaitForCancellationFutureOwned {
        self.evicted.clone().cancelled_owned()
    }

    pub fn handle(&self) -> SlotHandle {
        SlotHandle {
            place: Arc::downgrade(&self.place),
            evicted: self.evicted.clone(),
        }
    }
}

impl SlotHandle {
    pub fn move_to(&self, pool: &Pool, holder: String) {
        if let Some(place) = self.place.upgrade() {
            let new = pool.place(holder, &self.evicted);
            *place.lock().unwrap_or_else(PoisonError::into_inner) = new;
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut state = self.pool.lock();
        state.update(&self.holder, |slots| slots.remove(&self.id));
    }
}

/// A socket that owns its slot, so that an upgraded connection still counts. After an eviction, a read that would wait fails.
pub(super) struct Slotted<T> {
    stream: T,
    evicted: Pin<Box<WaitForCancellationFutureOwned>>,
    _slot: Slot,
    pub registration: Option<Registration>,
}

impl<T> Slotted<T> {
    pub fn get_ref(&self) -> &T {
        &self.stream
    }

    pub fn new(stream: T, slot: Slot) -> Self {
        Self {
            stream,
            evicted: Box::pin(slot.evicted()),
            _slot: slot,
            registration: None,
        }
    }

    pub fn replace_slot(&mut self, slot: Slot) {
        self.evicted.set(slot.evicted());
        self._slot = slot;
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Slotted<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.stream).poll_read(context, into);
        if read.is_pending() && self.evicted.as_mut().poll(context).is_ready() {
            return Poll::Ready(Err(io::Error::other("the server closed the connection")));
        }
        read
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Slotted<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_pool_evicts_the_oldest_slot_of_the_busiest_holder() {
        // Holders in the order of arrival; the arrivals that are evicted from a pool of three.
        for (arrivals, expected) in [
            ("abc", vec![]),
            ("abcd", vec![0]),
            ("abbc", vec![1]),
            ("abbbbb", vec![1, 2, 3]),
        ] {
            let pool = Pool::new(3);
            let slots: Vec<Slot> = arrivals.chars().map(|c| pool.take(c.into())).collect();
            let evicted = (0..slots.len()).filter(|at| slots[*at].evicted.is_cancelled());
            assert_eq!(evicted.collect::<Vec<_>>(), expected, "{arrivals}");
            drop(slots);
            let state = pool.lock();
            assert!(state.used == 0 && state.holders.is_empty() && state.ranking.is_empty());
        }
    }
}
