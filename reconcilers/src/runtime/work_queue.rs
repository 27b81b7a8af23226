//! Which keys have to be decided, in which order, and what woke them.
//!
//! Kept by the leader beside its world: `fold` after each event, `everything` when it begins to lead. A key waits once, keeps its turn
//! until it is decided, and is decided in the order of turns, so that a busy key can't starve another; node health goes first.
//! Bounded by the world: one entry for each key of each reconciler at most.

use super::{Reconciler, WorkKeys};
use crate::world::World;
use eventstore::{Event, Happened, Key, Time};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default)]
pub struct WorkQueue {
    turns: BTreeMap<Turn, QueueKey>,
    waiting: BTreeMap<QueueKey, (Turn, WakeCause)>,
    timers: BTreeSet<(Time, QueueKey)>,
    timer_of: BTreeMap<QueueKey, (Time, u64)>,
    last_turn: u64,
}

/// (the reconciler's index, its key).
pub(crate) type QueueKey = (usize, Key);

/// (goes after those that go first, number).
type Turn = (bool, u64);

/// A key that is to be decided now.
#[derive(Debug)]
pub(crate) struct WorkItem {
    pub(crate) queue_key: QueueKey,
    turn: Turn,
    cause: WakeCause,
}

impl WorkItem {
    /// The revision that woke it.
    pub(crate) fn woken_by(&self) -> u64 {
        self.cause.revision
    }
}

/// What woke a key: the change that says most about why. `weight`: see `weight`.
#[derive(Clone, Copy, Debug)]
struct WakeCause {
    revision: u64,
    weight: u8,
}

impl WorkQueue {
    /// Folds an event into the world and wakes the keys that it touches.
    pub fn fold(&mut self, reconcilers: &[Box<dyn Reconciler>], world: &mut World, event: &Event) {
        for delta in world.fold(event) {
            for (index, reconciler) in reconcilers.iter().enumerate() {
                let mut out = WorkKeys::default();
                reconciler.enqueue_for(&delta, world, &mut out);
                for key in out.into_keys() {
                    let cause = WakeCause {
                        revision: delta.revision(),
                        weight: delta.weight_for(&key),
                    };
                    self.wake((index, key), !reconciler.high_priority(), cause);
                }
            }
        }
        // A change that apply ignored at the old level may take effect at the new one.
        if matches!(event.envelope.happened, Happened::LevelRaised { .. }) {
            self.enqueue_all(reconcilers, world);
        }
    }

    /// Wakes every key of every reconciler: a new leader has no turns and no timers, and finds both again by deciding.
    pub fn enqueue_all(&mut self, reconcilers: &[Box<dyn Reconciler>], world: &World) {
        for (index, reconciler) in reconcilers.iter().enumerate() {
            let mut out = WorkKeys::default();
            reconciler.keys(world, &mut out);
            for key in out.into_keys() {
                let revision = world.get(&key).map_or(0, |cached| cached.object.revision());
                self.wake(
                    (index, key),
                    !reconciler.high_priority(),
                    WakeCause {
                        revision,
                        weight: 0,
                    },
                );
            }
        }
    }

    /// Looks at a key again at `at`: for a draft that was rejected or did not fit, by the name its reconciler goes by.
    pub fn requeue(
        &mut self,
        reconcilers: &[Box<dyn Reconciler>],
        name: &str,
        key: &Key,
        woken_by: u64,
        at: Time,
    ) {
        if let Some(index) = reconcilers
            .iter()
            .position(|reconciler| reconciler.name() == name)
        {
            self.set_timer((index, key.clone()), at, woken_by);
        }
    }

    /// Whether there is anything to decide at `now`.
    pub fn ready(&self, now: Time) -> bool {
        !self.turns.is_empty() || self.timers.first().is_some_and(|(at, _)| *at <= now)
    }

    /// The next timer: when to run a round though no event comes.
    pub fn next_at(&self) -> Option<Time> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// How many keys wait for their turn.
    pub fn len(&self) -> usize {
        self.turns.len()
    }

    pub fn is_empty(&self) -> bool {
        self.turns.is_empty()
    }

    /// Moves what the time has come for to the end of the turns.
    pub(crate) fn fire_timers(&mut self, reconcilers: &[Box<dyn Reconciler>], now: Time) {
        while let Some((at, queue_key)) = self.timers.first().filter(|(at, _)| *at <= now).cloned()
        {
            self.timers.remove(&(at, queue_key.clone()));
            let revision = self
                .timer_of
                .remove(&queue_key)
                .map_or(0, |(_, revision)| revision);
            let last = reconcilers
                .get(queue_key.0)
                .is_none_or(|reconciler| !reconciler.high_priority());
            self.wake(
                queue_key,
                last,
                WakeCause {
                    revision,
                    weight: 0,
                },
            );
        }
    }

    /// Takes the next keys, in the order of their turns, at most `most`. A key that stands for others gives them its turn.
    pub(crate) fn take(
        &mut self,
        reconcilers: &[Box<dyn Reconciler>],
        world: &World,
        most: usize,
    ) -> Vec<WorkItem> {
        let mut taken = Vec::new();
        let mut seen = BTreeSet::new();
        while taken.len() < most {
            let Some((turn, queue_key)) = self.turns.pop_first() else {
                break;
            };
            let (_, cause) = self
                .waiting
                .remove(&queue_key)
                .expect("a turn and its key are put in and taken out together");
            let Some(reconciler) = reconcilers.get(queue_key.0) else {
                continue;
            };
            match reconciler.expand(world, &queue_key.1) {
                Some(keys) => keys
                    .into_iter()
                    .for_each(|key| self.wake((queue_key.0, key), turn.0, cause)),
                // Taken already, then woken once more by a key that stood for it: one decision a round.
                None if !seen.insert(queue_key.clone()) => {}
                None => taken.push(WorkItem {
                    queue_key,
                    turn,
                    cause,
                }),
            }
        }
        taken
    }

    /// Gives back what a round had no room for, at the turn it had.
    pub(crate) fn put_back(&mut self, left: impl IntoIterator<Item = WorkItem>) {
        for WorkItem {
            queue_key,
            turn,
            cause,
        } in left
        {
            self.turns.insert(turn, queue_key.clone());
            self.waiting.insert(queue_key, (turn, cause));
        }
    }

    pub(crate) fn set_timer(&mut self, queue_key: QueueKey, at: Time, revision: u64) {
        if let Some((before, _)) = self.timer_of.get(&queue_key).copied() {
            self.timers.remove(&(before, queue_key.clone()));
        }
        self.timers.insert((at, queue_key.clone()));
        self.timer_of.insert(queue_key, (at, revision));
    }

    pub(crate) fn clear_timer(&mut self, queue_key: &QueueKey) {
        if let Some((at, _)) = self.timer_of.remove(queue_key) {
            self.timers.remove(&(at, queue_key.clone()));
        }
    }

    fn wake(&mut self, queue_key: QueueKey, last: bool, cause: WakeCause) {
        if let Some((_, before)) = self.waiting.get_mut(&queue_key) {
            // The first of what says most: a later report of a pod must not hide the user's act that the key waits for.
            if cause.weight > before.weight {
                *before = cause;
            }
            return;
        }
        self.last_turn += 1;
        let turn = (last, self.last_turn);
        self.turns.insert(turn, queue_key.clone());
        self.waiting.insert(queue_key, (turn, cause));
    }
}
