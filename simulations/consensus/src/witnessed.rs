//! The most that a disk can know about other servers: the states of all processes that ran at the same time as its own, and what those knew.
//!
//! Partitions are ignored, so this is an upper bound. A server that acts on more than this has no evidence for it.

use crate::history::Point;
use std::collections::BTreeMap;

/// One run of a server, from a start to a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessId {
    pub machine: usize,
    pub start: u64,
}

/// The last known state of each process. It includes the earlier ones, because the history of a process only grows.
#[derive(Clone, Debug, Default)]
pub struct Witnessed(BTreeMap<ProcessId, Point>);

impl Witnessed {
    pub fn add(&mut self, process: ProcessId, point: Point) {
        let known = self.0.entry(process).or_insert(point);
        if point.position.index > known.position.index {
            *known = point;
        }
    }

    pub fn merge(&mut self, other: &Self) {
        for (process, point) in other.iter() {
            self.add(process, point);
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (ProcessId, Point)> {
        self.0.iter().map(|(process, point)| (*process, *point))
    }
}
