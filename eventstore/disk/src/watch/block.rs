//! A run of events that watches share by pointer, with its changes indexed by resource.

use super::change::Change;
use eventstore::{Event, Text};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// What one group brought, or what was read of history at one time.
pub(crate) struct Block {
    pub last: u64,
    pub events: Vec<Arc<Event>>,
    /// The last change of each resource in it, in the order of resources.
    pub resources: BTreeMap<Text, u64>,
    /// Changes by resource; each in the order of revisions. Made for the first watch that takes the block: most blocks nobody watches.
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

/// Roughly what an event and a change take beside their objects' bytes.
const EVENT_BYTES: usize = 1_024;
const CHANGE_BYTES: usize = 512;
