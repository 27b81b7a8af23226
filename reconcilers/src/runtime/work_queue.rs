//! The work queue: which keys must be decided, in which order, and which change enqueued each.
//!
//! The leader calls `enqueue_all` when it starts to lead and `fold` for each event. A key is queued at most once and keeps its position
//! until it is decided, so a busy key cannot starve another. The queue is bounded by the world: one entry for each key of each reconciler.

use super::Reconcilers;
use crate::world::{CachedObject, Delta, World, WorldChange};
use eventstore::{Event, Happened, Key, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Clone, Debug, Default)]
pub struct WorkQueue {
    order: BTreeMap<Position, QueueKey>,
    queued: BTreeMap<QueueKey, (Position, WakeCause)>,
    timers: BTreeSet<(Time, QueueKey)>,
    /// (when the timer fires, the revision that woke the key before).
    timer_of: BTreeMap<QueueKey, (Time, u64)>,
    last_sequence: u64,
}

/// (the reconciler's number, its key).
pub(super) type QueueKey = (usize, Key);

/// (is of normal priority, sequence number), so that high priority sorts first.
type Position = (bool, u64);

/// A key that was taken from the queue to be decided.
#[derive(Debug)]
pub(super) struct WorkItem {
    pub(super) queue_key: QueueKey,
    position: Position,
    cause: WakeCause,
}

impl WorkItem {
    /// The revision that enqueued the key.
    pub(super) fn woken_by(&self) -> u64 {
        self.cause.revision
    }
}

/// The change that is recorded as the cause of a key's decision.
#[derive(Clone, Copy, Debug)]
struct WakeCause {
    revision: u64,
    relevance: Relevance,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Relevance {
    /// Another object changed, or a timer fired.
    Indirect,
    OwnObject,
    /// The key's object was created or deleted, or got a new generation.
    OwnSpec,
}

impl WakeCause {
    fn indirect(revision: u64) -> Self {
        Self {
            revision,
            relevance: Relevance::Indirect,
        }
    }

    fn of(delta: &Delta, enqueued: &Key) -> Self {
        let desired = |version: &Option<Arc<CachedObject>>| {
            let version = version.as_ref();
            version.map(|cached| (cached.meta.generation, cached.object.living()))
        };
        let relevance = if delta.key != *enqueued {
            Relevance::Indirect
        } else if desired(&delta.before) == desired(&delta.after) {
            Relevance::OwnObject
        } else {
            Relevance::OwnSpec
        };
        Self {
            revision: delta.revision,
            relevance,
        }
    }
}

impl WorkQueue {
    /// Folds an event into the world, and enqueues the keys that the reconcilers' triggers name for its changes.
    pub fn fold(&mut self, reconcilers: &Reconcilers, world: &mut World, event: &Event) {
        for change in world.fold(event) {
            match change {
                WorldChange::Object(delta) => {
                    for queue_key in reconcilers.keys_for(&delta, world) {
                        let cause = WakeCause::of(&delta, &queue_key.1);
                        self.enqueue(reconcilers, queue_key, cause);
                    }
                }
                WorldChange::Session { node, revision } => {
                    for queue_key in reconcilers.keys_for_session(&node, world) {
                        self.enqueue(reconcilers, queue_key, WakeCause::indirect(revision));
                    }
                }
            }
        }
        // A change that apply ignored at the old level may take effect at the new one.
        if matches!(event.envelope.happened, Happened::LevelRaised { .. }) {
            self.enqueue_all(reconcilers, world);
        }
    }

    /// Enqueues every reconciler's initial keys. A new leader has an empty queue and no timers; deciding these keys restores both.
    pub fn enqueue_all(&mut self, reconcilers: &Reconcilers, world: &World) {
        for queue_key in reconcilers.initial_keys(world) {
            let cached = world.get(&queue_key.1);
            let revision = cached.map_or(0, |cached| cached.object.revision());
            self.enqueue(reconcilers, queue_key, WakeCause::indirect(revision));
        }
    }

    /// Enqueues a key of the named reconciler at `at`, because its draft was rejected or could not be proposed.
    pub fn requeue(
        &mut self,
        reconcilers: &Reconcilers,
        name: &str,
        key: &Key,
        woken_by: u64,
        at: Time,
    ) {
        if let Some(number) = reconcilers.iter().position(|each| each.name() == name) {
            self.set_timer((number, key.clone()), at, woken_by);
        }
    }

    /// Whether there is anything to decide at `now`.
    pub fn ready(&self, now: Time) -> bool {
        !self.order.is_empty() || self.next_at().is_some_and(|at| at <= now)
    }

    /// When the next timer fires.
    pub fn next_at(&self) -> Option<Time> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// How many keys are queued, not counting timers.
    pub fn len(&self) -> usize {
        self.order.len()
    }

    pub fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    /// Enqueues the keys whose timers have expired.
    pub(super) fn fire_timers(&mut self, reconcilers: &Reconcilers, now: Time) {
        while let Some(timer) = self.timers.first().filter(|(at, _)| *at <= now).cloned() {
            self.timers.remove(&timer);
            let (_, queue_key) = timer;
            let timer = self.timer_of.remove(&queue_key);
            let revision = timer.map_or(0, |(_, revision)| revision);
            self.enqueue(reconcilers, queue_key, WakeCause::indirect(revision));
        }
    }

    /// Takes up to `max` keys in order. A group key is replaced by its members, which join the end of the queue.
    pub(super) fn take(
        &mut self,
        reconcilers: &Reconcilers,
        world: &World,
        max: usize,
    ) -> Vec<WorkItem> {
        let mut taken = Vec::new();
        let mut seen = BTreeSet::new();
        while taken.len() < max {
            let Some((position, queue_key)) = self.order.pop_first() else {
                break;
            };
            let (_, cause) = self
                .queued
                .remove(&queue_key)
                .expect("a key and its position are inserted and removed together");
            let Some(reconciler) = reconcilers.get(queue_key.0) else {
                continue;
            };
            match reconciler.expand(world, &queue_key.1) {
                Some(members) => members
                    .into_iter()
                    .for_each(|key| self.enqueue(reconcilers, (queue_key.0, key), cause)),
                // A group key enqueued it again after it was taken. A key is decided once a round.
                None if !seen.insert(queue_key.clone()) => {}
                None => taken.push(WorkItem {
                    queue_key,
                    position,
                    cause,
                }),
            }
        }
        taken
    }

    /// Returns the keys that did not fit into the round to their former positions.
    pub(super) fn put_back(&mut self, left: impl IntoIterator<Item = WorkItem>) {
        for item in left {
            self.order.insert(item.position, item.queue_key.clone());
            self.queued
                .insert(item.queue_key, (item.position, item.cause));
        }
    }

    pub(super) fn set_timer(&mut self, queue_key: QueueKey, at: Time, revision: u64) {
        self.clear_timer(&queue_key);
        self.timers.insert((at, queue_key.clone()));
        self.timer_of.insert(queue_key, (at, revision));
    }

    pub(super) fn clear_timer(&mut self, queue_key: &QueueKey) {
        if let Some((at, _)) = self.timer_of.remove(queue_key) {
            self.timers.remove(&(at, queue_key.clone()));
        }
    }

    fn enqueue(&mut self, reconcilers: &Reconcilers, queue_key: QueueKey, cause: WakeCause) {
        if let Some((_, earlier)) = self.queued.get_mut(&queue_key) {
            // Keep the first of the most relevant causes, so that a pod's later status report does not hide the user's change.
            if cause.relevance > earlier.relevance {
                *earlier = cause;
            }
            return;
        }
        let reconciler = reconcilers.get(queue_key.0);
        let normal_priority = reconciler.is_none_or(|reconciler| !reconciler.high_priority());
        self.last_sequence += 1;
        let position = (normal_priority, self.last_sequence);
        self.order.insert(position, queue_key.clone());
        self.queued.insert(queue_key, (position, cause));
    }
}
