//! A run of events that watches share by pointer, with its changes indexed by resource.

use super::change::Change;
use eventstore::{Event, Text};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// The events of one applied group, or of one read of history.
pub(crate) struct Block {
    pub last: u64,
    pub events: Vec<Arc<Event>>,
    /// The revision of each resource's last change in this block.
    pub resources: BTreeMap<Text, u64>,
    /// The changes of each resource, in order. Built on first use, because most blocks are never watched.
    lanes: OnceLock<BTreeMap<Text, Vec<Arc<Change>>>>,
    pub bytes: usize,
}

impl Block {
    pub fn new(last: u64, events: Vec<Arc<Event>>) -> Self {
        let mut resources = BTreeMap::new();
        let mut bytes = 0;
        for event in &events {
            bytes += EVENT_BYTES;
            for folded in &event.objects {
                bytes += CHANGE_BYTES;
                bytes += [&folded.before, &folded.after]
                    .into_iter()
                    .flatten()
                    .map(|object| object.bytes.len())
                    .sum::<usize>();
                match resources.get_mut(&folded.key.resource) {
                    Some(last) => *last = folded.revision,
                    None => {
                        resources.insert(folded.key.resource.clone(), folded.revision);
                    }
                }
            }
        }
        Self {
            last,
            events,
            resources,
            lanes: OnceLock::new(),
            bytes,
        }
    }

    /// A resource's changes after a revision.
    pub fn changes(&self, resource: &str, after: u64) -> &[Arc<Change>] {
        let Some(changes) = self.lanes.get_or_init(|| self.by_resource()).get(resource) else {
            return &[];
        };
        &changes[changes.partition_point(|change| change.revision <= after)..]
    }

    fn by_resource(&self) -> BTreeMap<Text, Vec<Arc<Change>>> {
        let mut lanes: BTreeMap<Text, Vec<Arc<Change>>> = BTreeMap::new();
        for event in &self.events {
            for folded in &event.objects {
                let change = Arc::new(Change::new(folded, event.clone()));
                match lanes.get_mut(&folded.key.resource) {
                    Some(lane) => lane.push(change),
                    None => {
                        lanes.insert(folded.key.resource.clone(), vec![change]);
                    }
                }
            }
        }
        lanes
    }
}

/// The approximate memory overhead of an event and of a change, excluding the objects' bytes.
const EVENT_BYTES: usize = 1_024;
const CHANGE_BYTES: usize = 512;
