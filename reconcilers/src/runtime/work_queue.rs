//! The work queue: which keys must be decided, in which order, and which change enqueued each.
//!
//! The leader calls `resync` when it starts to lead and `fold` for each event. A key is queued at most once and keeps its position
//! until it is decided, so a busy key cannot starve another. The queue is bounded by the world: one entry for each key of each reconciler.

use super::fair_order::{FairOrder, Position, QueueKey};
use super::resync::Resync;
use super::wake_cause::WakeCause;
use super::{Expansion, Reconcilers};
use crate::world::{Delta, World, WorldChange, resource};
use eventstore::{Event, EventKind, Key, Text, Time};
use std::collections::{BTreeMap, BTreeSet};

/// The delay after a first refusal. It doubles with each further one, up to `MAX_BACK_OFF_MS`.
const FIRST_BACK_OFF_MS: i64 = 250;
const MAX_BACK_OFF_MS: i64 = 60_000;

#[derive(Clone, Debug, Default)]
pub struct WorkQueue {
    order: FairOrder,
    queued: BTreeMap<QueueKey, (Position, WakeCause)>,
    timers: BTreeSet<(Time, QueueKey)>,
    /// (when the timer fires, the revision that woke the key before).
    timer_of: BTreeMap<QueueKey, (Time, u64)>,
    resync: Resync,
    parked: BTreeMap<QueueKey, Parked>,
    /// The last delay of each key that is backing off. Each has a timer, so it is decided again and leaves this map.
    back_offs: BTreeMap<QueueKey, i64>,
    /// The same for keys that were decided or unparked since the last round began. Unless they back off again, the next round forgets them.
    expiring_back_offs: BTreeMap<QueueKey, i64>,
    /// Group keys that are not expanded before this time: see `Expansion::pause_ms`.
    paused: BTreeMap<QueueKey, Time>,
    /// Keys enqueued since `take_counts`, by reconciler.
    added: BTreeMap<usize, u64>,
    /// When the current round began.
    now: Time,
}

/// The state of a parked key, which is restored when it is unparked.
#[derive(Clone, Debug)]
struct Parked {
    woken: Option<WakeCause>,
    timer: Option<(Time, u64)>,
    back_off_ms: Option<i64>,
}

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

impl WorkQueue {
    /// Folds an event into the world, and enqueues the keys that the reconcilers' triggers name for its changes, which it returns.
    pub fn fold(
        &mut self,
        reconcilers: &Reconcilers,
        world: &mut World,
        event: &Event,
    ) -> Vec<WorldChange> {
        let changes = world.fold(event);
        for change in &changes {
            match change {
                WorldChange::Object(delta) => {
                    for queue_key in reconcilers.keys_for(delta, world) {
                        let cause = WakeCause::of(delta, &queue_key.1);
                        self.enqueue(reconcilers, queue_key, cause);
                    }
                    self.retry_if_quota_changed(reconcilers, delta);
                }
                WorldChange::Session { node, revision } => {
                    for queue_key in reconcilers.keys_for_session(node, world) {
                        self.enqueue(reconcilers, queue_key, WakeCause::indirect(*revision));
                    }
                }
            }
        }
        // A change that apply ignored at the old level may take effect at the new one.
        if matches!(event.envelope.happened, EventKind::VersionRaised { .. }) {
            self.enqueue_all(reconcilers, world);
        }
        if let EventKind::ClockStepped { by_ms } = event.envelope.happened {
            self.move_timers(by_ms);
            // Schedules follow calendar time.
            self.resync(reconcilers);
        }
        changes
    }

    /// Keeps each timer's remaining time across a step of the clock.
    fn move_timers(&mut self, by_ms: i64) {
        let parked = self.parked.values_mut().flat_map(|it| &mut it.timer);
        let timers = self.timer_of.values_mut().chain(parked).map(|(at, _)| at);
        for at in timers.chain(self.paused.values_mut()) {
            *at = at.plus_ms(by_ms);
        }
        let timers = self.timer_of.iter();
        self.timers = timers.map(|(key, (at, _))| (*at, key.clone())).collect();
    }

    /// Has the following rounds decide every key of every reconciler. A new leader has an empty queue and no timers, and this restores both.
    pub fn resync(&mut self, reconcilers: &Reconcilers) {
        self.resync = Resync::start(reconcilers);
    }

    /// Like `resync`, for one object.
    pub fn wake(&mut self, reconcilers: &Reconcilers, world: &World, key: &Key) {
        for (number, _) in reconcilers.iter().enumerate() {
            if world
                .get(key)
                .is_some_and(|it| reconcilers.triggers(number).selects(it, world))
            {
                self.enqueue(reconcilers, (number, key.clone()), WakeCause::indirect(0));
            }
        }
    }

    /// Like `resync`, but enqueues all keys now.
    pub fn enqueue_all(&mut self, reconcilers: &Reconcilers, world: &World) {
        self.resync(reconcilers);
        while !self.resync.is_done() {
            self.enqueue_slice(reconcilers, world);
        }
    }

    fn enqueue_slice(&mut self, reconcilers: &Reconcilers, world: &World) {
        for (number, key, revision) in self.resync.next_slice(reconcilers, world) {
            self.enqueue(reconcilers, (number, key), WakeCause::indirect(revision));
        }
    }

    /// A quota that was raised, released or deleted may admit what it refused, so the namespace's keys stop backing off.
    fn retry_if_quota_changed(&mut self, reconcilers: &Reconcilers, delta: &Delta) {
        if delta.key.resource != resource::RESOURCE_QUOTAS || delta.is_quota_charge() {
            return;
        }
        let refused = self.back_offs.keys();
        let refused = refused.filter(|(_, key)| key.namespace == delta.key.namespace);
        for queue_key in Vec::from_iter(refused.cloned()) {
            self.enqueue(reconcilers, queue_key, WakeCause::indirect(delta.revision));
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
        if let Some(queue_key) = queue_key(reconcilers, name, key) {
            self.set_timer(queue_key, at, woken_by);
        }
    }

    /// Retries a key whose decision was refused: after 250 ms, doubling with each consecutive call up to 60 s. An earlier timer stays,
    /// and a change still enqueues the key at once.
    ///
    /// Call it before the round that follows the key's decision, or its `unpark`. Otherwise the delay starts from 250 ms again.
    pub fn back_off(
        &mut self,
        reconcilers: &Reconcilers,
        name: &str,
        key: &Key,
        woken_by: u64,
        now: Time,
    ) {
        let Some(queue_key) = queue_key(reconcilers, name, key) else {
            return;
        };
        let last_ms = self.take_back_off(&queue_key);
        let delay_ms = last_ms.map_or(FIRST_BACK_OFF_MS, |last| MAX_BACK_OFF_MS.min(2 * last));
        self.back_offs.insert(queue_key.clone(), delay_ms);
        let retry = (now.plus_ms(delay_ms), woken_by);
        let earlier = self.take_timer(&queue_key);
        let (at, revision) = earlier.map_or(retry, |earlier| earlier.min(retry));
        self.set_timer(queue_key, at, revision);
    }

    /// Holds a key back while its last decision waits for a webhook. It is not decided, and does not make the queue ready, until `unpark`.
    pub fn park(&mut self, reconcilers: &Reconcilers, name: &str, key: &Key) {
        let Some(queue_key) =
            queue_key(reconcilers, name, key).filter(|key| !self.parked.contains_key(key))
        else {
            return;
        };
        let woken = self.queued.remove(&queue_key).map(|(position, cause)| {
            self.order.remove(position, key);
            cause
        });
        let parked = Parked {
            woken,
            timer: self.take_timer(&queue_key),
            back_off_ms: self.take_back_off(&queue_key),
        };
        self.parked.insert(queue_key, parked);
    }

    /// Enqueues the key if a change woke it while it was parked, and restores its timer, which may have expired meanwhile.
    pub fn unpark(&mut self, reconcilers: &Reconcilers, name: &str, key: &Key) {
        let entry =
            queue_key(reconcilers, name, key).and_then(|key| self.parked.remove_entry(&key));
        let Some((queue_key, parked)) = entry else {
            return;
        };
        if let Some((at, revision)) = parked.timer {
            self.set_timer(queue_key.clone(), at, revision);
        }
        if let Some(delay_ms) = parked.back_off_ms {
            self.expiring_back_offs.insert(queue_key.clone(), delay_ms);
        }
        if let Some(cause) = parked.woken {
            self.enqueue(reconcilers, queue_key, cause);
        }
    }

    /// Whether there is anything to decide at `now`.
    pub fn ready(&self, now: Time) -> bool {
        !self.is_empty() || self.next_at().is_some_and(|at| at <= now)
    }

    /// When the next timer fires.
    pub fn next_at(&self) -> Option<Time> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// When the first pause ends that holds back a change.
    pub fn held_until(&self) -> Option<Time> {
        let timers = self.paused.keys().filter_map(|key| self.timer_of.get(key));
        timers.map(|(at, _)| *at).min()
    }

    /// How many keys are queued, not counting timers.
    pub fn len(&self) -> usize {
        self.queued.len()
    }

    /// Each reconciler's name, its queued keys, and those enqueued since the last call.
    pub fn take_counts(&mut self, reconcilers: &Reconcilers) -> Vec<(&'static str, u64, u64)> {
        let mut counts = Vec::from_iter(
            reconcilers
                .iter()
                .enumerate()
                .map(|(number, it)| (it.name(), 0, self.added.remove(&number).unwrap_or(0))),
        );
        self.queued
            .keys()
            .for_each(|(number, _)| counts[*number].1 += 1);
        counts
    }

    pub fn is_empty(&self) -> bool {
        self.queued.is_empty() && self.resync.is_done()
    }

    /// Forgets the back-off of keys that were not refused again, and enqueues the keys whose timers have expired and a slice of the resync.
    pub(super) fn begin_round(&mut self, reconcilers: &Reconcilers, world: &World, now: Time) {
        self.expiring_back_offs.clear();
        self.paused.retain(|_, until| *until > now);
        self.now = now;
        self.enqueue_slice(reconcilers, world);
        self.fire_timers(reconcilers, now);
    }

    fn fire_timers(&mut self, reconcilers: &Reconcilers, now: Time) {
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
            match reconciler.expand_and_pause(world, &queue_key.1) {
                Some(Expansion { members, pause_ms }) => {
                    for key in members {
                        self.enqueue(reconcilers, (queue_key.0, key), cause);
                    }
                    if pause_ms > 0 {
                        self.paused.insert(queue_key, self.now.plus_ms(pause_ms));
                    }
                }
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
            // A group key may have enqueued it again.
            if let Some((again, _)) = self.queued.get(&item.queue_key) {
                self.order.remove(*again, &item.queue_key.1);
            }
            self.order.insert(item.position, item.queue_key.clone());
            self.queued
                .insert(item.queue_key, (item.position, item.cause));
        }
    }

    /// Puts the keys of a namespace that has had its share of a round behind those of the others.
    pub(super) fn end_turn(&mut self, namespace: &Text) {
        self.order.end_turn(namespace);
    }

    /// Records that a key was decided. The decision's timer replaces the key's earlier one.
    pub(super) fn decided(&mut self, queue_key: QueueKey, requeue_at: Option<Time>, woken_by: u64) {
        if let Some(delay_ms) = self.back_offs.remove(&queue_key) {
            self.expiring_back_offs.insert(queue_key.clone(), delay_ms);
        }
        match requeue_at {
            Some(at) => self.set_timer(queue_key, at, woken_by),
            None => drop(self.take_timer(&queue_key)),
        }
    }

    fn set_timer(&mut self, queue_key: QueueKey, at: Time, revision: u64) {
        if let Some(parked) = self.parked.get_mut(&queue_key) {
            parked.timer = Some((at, revision));
            return;
        }
        self.take_timer(&queue_key);
        self.timers.insert((at, queue_key.clone()));
        self.timer_of.insert(queue_key, (at, revision));
    }

    fn take_timer(&mut self, queue_key: &QueueKey) -> Option<(Time, u64)> {
        if let Some(parked) = self.parked.get_mut(queue_key) {
            return parked.timer.take();
        }
        let (at, revision) = self.timer_of.remove(queue_key)?;
        self.timers.remove(&(at, queue_key.clone()));
        Some((at, revision))
    }

    fn take_back_off(&mut self, queue_key: &QueueKey) -> Option<i64> {
        self.back_offs
            .remove(queue_key)
            .or_else(|| self.expiring_back_offs.remove(queue_key))
            .or_else(|| self.parked.get_mut(queue_key)?.back_off_ms.take())
    }

    fn enqueue(&mut self, reconcilers: &Reconcilers, queue_key: QueueKey, cause: WakeCause) {
        if let Some(parked) = self.parked.get_mut(&queue_key) {
            parked.woken.get_or_insert(cause).merge(cause);
            return;
        }
        if let Some(until) = self.paused.get(&queue_key).copied() {
            if !self.timer_of.contains_key(&queue_key) {
                self.set_timer(queue_key, until, cause.revision);
            }
            return;
        }
        if let Some((_, earlier)) = self.queued.get_mut(&queue_key) {
            earlier.merge(cause);
            return;
        }
        let reconciler = reconcilers.get(queue_key.0);
        let normal_priority = reconciler.is_none_or(|reconciler| !reconciler.high_priority());
        *self.added.entry(queue_key.0).or_default() += 1;
        let position = self.order.push(normal_priority, queue_key.clone());
        self.queued.insert(queue_key, (position, cause));
    }
}

fn queue_key(reconcilers: &Reconcilers, name: &str, key: &Key) -> Option<QueueKey> {
    let number = reconcilers.iter().position(|each| each.name() == name)?;
    Some((number, key.clone()))
}
