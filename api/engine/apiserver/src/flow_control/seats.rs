//! The seats of each limited priority level, and the fair queues in front of them.
//!
//! A flow is dealt a hand of its level's queues (shuffle sharding) and joins the shortest. The queue that has been served the fewest seats
//! goes next. A level may exceed its nominal seats by those that other levels lend and do not use.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;

#[derive(Clone, Debug, Default)]
pub(super) struct Limits {
    pub nominal: usize,
    pub lendable: usize,
    pub borrowing: usize,
    /// None: a request that finds no seat is rejected.
    pub queuing: Option<Queuing>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Queuing {
    pub queues: u64,
    pub hand_size: u64,
    pub length_limit: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Rejected {
    #[error("no seat is free")]
    ConcurrencyLimit,
    #[error("the queue is full")]
    QueueFull,
    #[error("the request waited too long in the queue")]
    TimeOut,
}

impl Rejected {
    /// As in kube-apiserver's metrics.
    pub fn reason(self) -> &'static str {
        match self {
            Self::ConcurrencyLimit => "concurrency-limit",
            Self::QueueFull => "queue-full",
            Self::TimeOut => "time-out",
        }
    }
}

#[derive(Clone, Default)]
pub(super) struct Seats(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    levels: BTreeMap<String, Level>,
    next_id: u64,
}

#[derive(Default)]
struct Level {
    limits: Limits,
    /// The width of each running request, by its id.
    running: BTreeMap<u64, usize>,
    in_use: usize,
    /// Only those that are not empty.
    queues: BTreeMap<u64, Queue>,
    /// What the queue that went last had been served. A queue starts from here, so that it gains nothing by having been idle.
    virtual_time: u64,
}

struct Queue {
    waiting: VecDeque<Waiter>,
    served: u64,
}

struct Waiter {
    id: u64,
    width: usize,
    dispatched: oneshot::Sender<()>,
}

/// A request's place in a queue, and then its seats. Dropping it gives up either.
pub(super) struct Seat {
    seats: Seats,
    level: String,
    queue: u64,
    id: u64,
}

impl Seats {
    /// The requests that wait at a removed level are rejected.
    pub fn configure(&self, limits: &BTreeMap<String, Limits>) {
        let mut state = self.lock();
        state.levels.retain(|name, _| limits.contains_key(name));
        for (name, limits) in limits {
            state.levels.entry(name.clone()).or_default().limits = limits.clone();
        }
        state.dispatch();
    }

    pub async fn take(
        &self,
        level: &str,
        flow: u64,
        width: usize,
        patience: Duration,
    ) -> Result<Seat, Rejected> {
        let (dispatched, turn) = oneshot::channel();
        let (queue, id) = self.lock().enqueue(level, flow, width, dispatched)?;
        let seat = Seat {
            seats: self.clone(),
            level: level.to_owned(),
            queue,
            id,
        };
        match tokio::time::timeout(patience, turn).await {
            Ok(Ok(())) => Ok(seat),
            Ok(Err(_)) => Err(Rejected::ConcurrencyLimit),
            Err(_) => Err(Rejected::TimeOut),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut state = self.seats.lock();
        let Some(level) = state.levels.get_mut(&self.level) else {
            return;
        };
        if let Some(width) = level.running.remove(&self.id) {
            level.in_use -= width;
        } else if let Some(queue) = level.queues.get_mut(&self.queue) {
            queue.waiting.retain(|waiter| waiter.id != self.id);
            level.queues.retain(|_, queue| !queue.waiting.is_empty());
        }
        state.dispatch();
    }
}

impl State {
    /// Returns the queue's number and the request's id.
    fn enqueue(
        &mut self,
        level: &str,
        flow: u64,
        width: usize,
        dispatched: oneshot::Sender<()>,
    ) -> Result<(u64, u64), Rejected> {
        self.next_id += 1;
        let (id, spare) = (self.next_id, self.spare());
        let level = self
            .levels
            .get_mut(level)
            .ok_or(Rejected::ConcurrencyLimit)?;
        // A request that is wider than its level could never run.
        let width = width.min(level.limits.nominal).max(1);
        let length = |number: &u64| {
            level
                .queues
                .get(number)
                .map_or(0, |queue| queue.waiting.len())
        };
        let number = match level.limits.queuing {
            None if level.fits(width, spare) => 0,
            None => return Err(Rejected::ConcurrencyLimit),
            Some(queuing) => {
                let shortest = hand(flow, queuing)
                    .into_iter()
                    .min_by_key(length)
                    .unwrap_or(0);
                if length(&shortest) >= queuing.length_limit {
                    return Err(Rejected::QueueFull);
                }
                shortest
            }
        };
        let queue = level.queues.entry(number).or_insert(Queue {
            waiting: VecDeque::new(),
            served: level.virtual_time,
        });
        queue.waiting.push_back(Waiter {
            id,
            width,
            dispatched,
        });
        self.dispatch();
        Ok((number, id))
    }

    /// The seats that are lendable, and neither used by their own level nor borrowed.
    fn spare(&self) -> usize {
        let levels = || self.levels.values();
        let all: usize = levels().map(|level| level.limits.nominal).sum();
        all.saturating_sub(levels().map(Level::taken).sum())
    }

    /// Levels take turns, so that they share the spare seats.
    fn dispatch(&mut self) {
        let mut progressed = true;
        while std::mem::take(&mut progressed) {
            let mut spare = self.spare();
            for level in self.levels.values_mut() {
                let before = level.taken();
                progressed |= level.dispatch_one(spare);
                spare = spare.saturating_sub(level.taken() - before);
            }
        }
    }
}

impl Level {
    /// The seats that no other level can have.
    fn taken(&self) -> usize {
        self.in_use.max(self.limits.nominal - self.limits.lendable)
    }

    /// A level can always use its nominal seats, even while borrowers still run on them.
    fn fits(&self, width: usize, spare: usize) -> bool {
        let (wanted, limits) = (self.in_use + width, &self.limits);
        wanted <= limits.nominal
            || (wanted <= limits.nominal + limits.borrowing && wanted <= self.taken() + spare)
    }

    fn dispatch_one(&mut self, spare: usize) -> bool {
        let heads = self.queues.iter().filter_map(|(number, queue)| {
            let head = queue.waiting.front()?;
            Some((queue.served, head.id, *number, head.width))
        });
        let Some((served, id, number, width)) = heads.min() else {
            return false;
        };
        if !self.fits(width, spare) {
            return false;
        }
        if let Some(mut queue) = self.queues.remove(&number) {
            // If the request has gone, its `Seat` is about to be dropped, which frees the seats again.
            let _ = queue
                .waiting
                .pop_front()
                .map(|waiter| waiter.dispatched.send(()));
            queue.served += width as u64;
            if !queue.waiting.is_empty() {
                self.queues.insert(number, queue);
            }
        }
        self.running.insert(id, width);
        self.in_use += width;
        self.virtual_time = served;
        true
    }
}

/// The different queues that a flow may use.
fn hand(mut flow: u64, queuing: Queuing) -> Vec<u64> {
    let mut hand: Vec<u64> = Vec::new();
    for left in (1..=queuing.queues).rev().take(queuing.hand_size as usize) {
        // The next digit of the hash is a position among the queues that are not dealt yet.
        let mut number = flow % left;
        flow /= left;
        for dealt in &hand {
            number += u64::from(*dealt <= number);
        }
        hand.insert(hand.partition_point(|dealt| *dealt < number), number);
    }
    hand
}
