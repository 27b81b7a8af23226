//! The order of the work queue: first come, first served, except that a namespace goes behind the others when it has had its turn.
//!
//! Keys of high priority go first. A backlog of them alternates with the others, so that a herd of nodes does not stop the scheduler.

use crate::world::resource;
use eventstore::{Key, Text};
use std::collections::{BTreeMap, BTreeSet};

/// The keys in one turn.
const TURN_KEYS: usize = 256;
/// After this many keys of high priority in a row, as many of normal priority have their turn.
const PRIORITY_TURN_KEYS: usize = 64;

/// (the reconciler's number, its key).
pub(super) type QueueKey = (usize, Key);

/// (is of normal priority, sequence number), so that high priority sorts first.
pub(super) type Position = (bool, u64);

#[derive(Clone, Debug, Default)]
pub(super) struct FairOrder {
    /// By namespace. None is empty.
    lanes: BTreeMap<Text, Lane>,
    heads: BTreeSet<(Position, Text)>,
    last_sequence: u64,
    /// The keys that were taken in this pair of turns of the two priorities.
    taken_by_priority: usize,
}

#[derive(Clone, Debug, Default)]
struct Lane {
    keys: BTreeMap<Position, QueueKey>,
    /// Against other namespaces, its keys count as queued no earlier than this.
    turn_sequence: u64,
    taken: usize,
}

impl Lane {
    fn head(&self) -> Option<Position> {
        let ((is_normal, sequence), _) = self.keys.first_key_value()?;
        Some((*is_normal, self.turn_sequence.max(*sequence)))
    }
}

/// The namespace whose share a key's decision takes. All cluster-scoped objects but Namespaces have one together.
pub fn namespace_of(key: &Key) -> &Text {
    if key.resource == resource::NAMESPACES {
        &key.name
    } else {
        &key.namespace
    }
}

impl FairOrder {
    pub fn push(&mut self, is_normal: bool, key: QueueKey) -> Position {
        self.last_sequence += 1;
        let position = (is_normal, self.last_sequence);
        self.insert(position, key);
        position
    }

    pub fn insert(&mut self, position: Position, key: QueueKey) {
        self.edit(&namespace_of(&key.1).clone(), |lane| {
            lane.keys.insert(position, key)
        });
    }

    pub fn remove(&mut self, position: Position, key: &Key) {
        self.edit(namespace_of(key), |lane| lane.keys.remove(&position));
    }

    pub fn pop_first(&mut self) -> Option<(Position, QueueKey)> {
        let namespace = self.next_namespace()?;
        let (first, taken) = self.edit(&namespace, |lane| {
            lane.taken += 1;
            (lane.keys.pop_first(), lane.taken)
        });
        if taken == TURN_KEYS {
            self.end_turn(&namespace);
        }
        first
    }

    fn next_namespace(&mut self) -> Option<Text> {
        let ((is_normal, _), first) = self.heads.first()?;
        if *is_normal {
            self.taken_by_priority = 0;
            return Some(first.clone());
        }

        let is_normal_turn = self.taken_by_priority >= PRIORITY_TURN_KEYS;
        self.taken_by_priority = (self.taken_by_priority + 1) % (2 * PRIORITY_TURN_KEYS);
        let mut normal = self.heads.range(((true, 0), Text::default())..);
        let normal = normal.next().filter(|_| is_normal_turn);
        Some(normal.map_or(first, |(_, namespace)| namespace).clone())
    }

    pub fn end_turn(&mut self, namespace: &Text) {
        self.last_sequence += 1;
        let sequence = self.last_sequence;
        self.edit(namespace, |lane| {
            (lane.turn_sequence, lane.taken) = (sequence, 0)
        });
    }

    fn edit<T>(&mut self, namespace: &Text, change: impl FnOnce(&mut Lane) -> T) -> T {
        let lane = self.lanes.entry(namespace.clone()).or_default();
        let (before, result, after) = (lane.head(), change(lane), lane.head());
        if before != after {
            if let Some(before) = before {
                self.heads.remove(&(before, namespace.clone()));
            }
            self.heads
                .extend(after.map(|after| (after, namespace.clone())));
        }
        if after.is_none() {
            self.lanes.remove(namespace);
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backlog_delays_another_namespace_by_one_turn() {
        let mut order = FairOrder::default();
        for (namespace, count, is_normal) in [("a", 1_000, true), ("b", 2, true), ("", 1, false)] {
            for number in 0..count {
                order.push(is_normal, (number, Key::new("pods", namespace, "p")));
            }
        }
        let taken = Vec::from_iter(std::iter::from_fn(|| Some(order.pop_first()?.1)));
        let runs = taken
            .chunk_by(|a, b| a.1 == b.1 && a.0 + 1 == b.0)
            .map(|run| (&*run[0].1.namespace, run.len()));
        assert_eq!(
            Vec::from_iter(runs),
            [("", 1), ("a", 256), ("b", 2), ("a", 744)]
        );
        assert!(order.lanes.is_empty());
    }

    #[test]
    fn a_backlog_of_high_priority_alternates_with_the_other_keys() {
        let mut order = FairOrder::default();
        for (namespace, count, is_normal) in [("", 300, false), ("a", 70, true)] {
            for number in 0..count {
                order.push(is_normal, (number, Key::new("pods", namespace, "p")));
            }
        }

        let taken = Vec::from_iter(std::iter::from_fn(|| Some(order.pop_first()?.1)));
        let runs = taken.chunk_by(|a, b| a.1 == b.1);
        assert_eq!(
            Vec::from_iter(runs.map(|run| (&*run[0].1.namespace, run.len()))),
            [("", 64), ("a", 64), ("", 64), ("a", 6), ("", 172)]
        );
    }
}
