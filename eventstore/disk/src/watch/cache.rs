//! The watch cache: recent events in memory, shared by all watches and bounded by events and bytes.
//!
//! Apply adds one block per group. A watch takes a block by pointer and reads it outside the lock, so it costs apply only its wake-up.
//! Each resource has its own lane, so a watch of a quiet resource is neither woken by other changes nor falls behind them. Each lane
//! records the last revision evicted from it, which tells a watch whether it must read history.

use super::block::Block;
use super::catch_up::CatchUp;
use super::waiters::{Topic, Waiters};
use eventstore::{Text, View};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;

/// The number of newest blocks that are scanned before falling back to a binary search.
const LINEAR_SCAN_BLOCKS: usize = 16;

/// The result of looking up the changes after a cursor.
pub(crate) enum Next {
    Block(Arc<Block>),
    /// There is no matching change up to this revision, which is an event's last.
    Nothing(u64),
    /// The same, but there may be changes after that revision.
    Skip(u64),
    /// The next changes were evicted, and must be read from disk.
    Behind,
}

pub(crate) struct WatchCache {
    max_events: usize,
    max_bytes: usize,
    inner: Mutex<Inner>,
    pub catch_up: CatchUp,
}

#[derive(Default)]
struct Inner {
    all: Lane,
    by_resource: BTreeMap<Text, Lane>,
    last: u64,
    events: usize,
    bytes: usize,
    /// The last cursor id issued.
    cursors: u64,
}

#[derive(Default)]
struct Lane {
    blocks: VecDeque<Arc<Block>>,
    /// The revision of the last evicted change.
    evicted_up_to: u64,
    /// The number of open cursors on this lane.
    cursors: usize,
    waiters: Waiters,
}

impl Lane {
    /// The first block that ends after this revision. Most cursors are near the end, where a short scan avoids a binary search's
    /// cache misses.
    fn first_after(&self, after: u64) -> Option<&Arc<Block>> {
        let passed = |block: &Arc<Block>| block.last <= after;
        let at = match self
            .blocks
            .iter()
            .rev()
            .take(LINEAR_SCAN_BLOCKS)
            .position(passed)
        {
            Some(behind) => self.blocks.len() - behind,
            None => self.blocks.partition_point(passed),
        };
        self.blocks.get(at)
    }
}

impl Inner {
    fn lane(&mut self, resource: Option<&Text>) -> &mut Lane {
        match resource {
            None => &mut self.all,
            Some(resource) => self.by_resource.entry(resource.clone()).or_default(),
        }
    }
}

impl WatchCache {
    pub fn new(max_events: usize, max_bytes: usize, view: &View) -> Self {
        let cache = Self {
            max_events,
            max_bytes,
            inner: Mutex::default(),
            catch_up: CatchUp::default(),
        };
        cache.restart(view);
        cache
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Empties the cache. Changes up to this view must then be read from disk.
    pub fn restart(&self, view: &View) {
        let mut guard = self.lock();
        let inner = &mut *guard;
        inner.all.blocks.clear();
        inner.all.evicted_up_to = view.revision;
        for lane in inner.by_resource.values_mut() {
            lane.blocks.clear();
        }
        for resource in view.resources() {
            inner
                .by_resource
                .entry(resource.clone())
                .or_default()
                .evicted_up_to = view.last_change(resource);
        }
        let mut due = Vec::new();
        for lane in std::iter::once(&mut inner.all).chain(inner.by_resource.values_mut()) {
            lane.waiters.wake_all(inner.last, &mut due);
        }
        (inner.last, inner.events, inner.bytes) = (view.revision, 0, 0);
        drop(guard);
        self.catch_up.evict_all();
        due.into_iter().for_each(Waker::wake);
    }

    /// Adds a group's events and wakes their watches.
    pub fn push(&self, block: Block) {
        let block = Arc::new(block);
        let mut evicted = Vec::new();
        let mut guard = self.lock();
        let inner = &mut *guard;
        let before = std::mem::replace(&mut inner.last, block.last);
        inner.events += block.events.len();
        inner.bytes += block.bytes;
        inner.all.blocks.push_back(block.clone());
        let mut due = Vec::new();
        inner.all.waiters.wake_all(before, &mut due);
        for resource in block.resources.keys() {
            let lane = match inner.by_resource.get_mut(resource) {
                Some(lane) => lane,
                None => inner.by_resource.entry(resource.clone()).or_default(),
            };
            lane.blocks.push_back(block.clone());
        }
        for change in block.events.iter().flat_map(|event| &event.objects) {
            if let Some(lane) = inner.by_resource.get_mut(&change.key.resource)
                && !lane.waiters.is_empty()
            {
                lane.waiters.wake_for(change, before, &mut due);
            }
        }
        while inner.events > self.max_events || inner.bytes > self.max_bytes {
            let Some(oldest) = inner.all.blocks.pop_front() else {
                break;
            };
            inner.events -= oldest.events.len();
            inner.bytes -= oldest.bytes;
            inner.all.evicted_up_to = oldest.last;
            for (resource, last) in &oldest.resources {
                if let Some(lane) = inner.by_resource.get_mut(resource) {
                    lane.blocks.pop_front();
                    lane.evicted_up_to = *last;
                }
            }
            evicted.push(oldest);
        }
        drop(guard);
        due.into_iter().for_each(Waker::wake);
        // Free the evicted blocks outside the lock.
        drop(evicted);
        self.catch_up.evict_unused();
    }

    /// The first block with something after `after`, of one resource or of all. If there is none, the cursor waits for its topic.
    pub fn next(
        &self,
        resource: Option<&Text>,
        topic: &Topic,
        cursor: u64,
        after: u64,
        waker: Option<&Waker>,
    ) -> Next {
        let mut inner = self.lock();
        let last = inner.last;
        let lane = inner.lane(resource);
        let quiet = lane.waiters.quiet_until(cursor, last);
        if quiet < last {
            if quiet > after {
                return Next::Skip(quiet);
            }
            if lane.evicted_up_to > after {
                return Next::Behind;
            }
            if let Some(block) = lane.first_after(after) {
                return Next::Block(block.clone());
            }
        }
        lane.waiters.wait(cursor, topic, waker);
        Next::Nothing(last)
    }

    /// Registers a cursor on one resource, or on all, and returns its id.
    pub fn register(&self, resource: Option<&Text>) -> u64 {
        let mut inner = self.lock();
        inner.lane(resource).cursors += 1;
        inner.cursors += 1;
        inner.cursors
    }

    /// Unregisters a cursor. An unused lane is removed, because clients can watch arbitrary resource names. A resource's last
    /// cursor also frees its catch-up blocks.
    pub fn unregister(&self, resource: Option<&Text>, topic: &Topic, cursor: u64) {
        let mut inner = self.lock();
        let lane = inner.lane(resource);
        lane.cursors -= 1;
        lane.waiters.remove(cursor, topic);
        let unwatched = lane.cursors == 0;
        let idle = unwatched && lane.blocks.is_empty() && lane.evicted_up_to == 0;
        if let Some(resource) = resource.filter(|_| idle) {
            inner.by_resource.remove(resource);
        }
        drop(inner);
        if let Some(resource) = resource.filter(|_| unwatched) {
            self.catch_up.evict_resource(resource);
        }
    }

    /// Events and bytes held.
    pub fn held(&self) -> (usize, usize) {
        let inner = self.lock();
        (inner.events, inner.bytes)
    }
}
