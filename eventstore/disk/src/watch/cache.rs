//! Recent events in memory, shared by all watches.
//!
//! Apply adds one block a group; a watch takes a block by pointer and works on it outside the lock, so that a watch, slow or one of
//! thousands, costs apply nothing but its wake-up. Each resource has a lane of its own: a watch of a quiet resource is neither woken by
//! others' changes nor falls behind them. Bounded by events and bytes; what leaves is noted lane by lane, so that a watch knows whether it
//! missed anything.
//!
//! Under full load that is seconds. When a server dies, its watches come here from further back, hundreds at once, and if each read history
//! alone, they would not catch up until the load is over. So what one has read is kept for a while, for the others (`CatchUp`).

use crate::watch::cursor::Change;
use crate::watch::dispatch::{Pace, Sleepers};
use eventstore::{Event, Text, View};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::Waker;
use std::time::Duration;
use tokio::time::Instant;

/// So many of the newest blocks are looked through before all are searched.
const NEAR_BLOCKS: usize = 16;

/// What is kept of the history that watches have read: at most so many blocks, of so many bytes, each for so long after its last use.
const READ_BLOCKS: usize = 64;
const READ_BYTES: usize = 8 << 20;
const READ_UNUSED: Duration = Duration::from_secs(10);

/// What one group brought, or what was read of history at one time.
pub(crate) struct Block {
    pub last: u64,
    pub events: Vec<Arc<Event>>,
    /// The last change of each resource in it, in the order of resources.
    resources: BTreeMap<Text, u64>,
    /// Changes by resource; each in the order of revisions. Made for the first watch that takes the block: most blocks nobody watches.
    lanes: OnceLock<BTreeMap<Text, Vec<Arc<Change>>>>,
    bytes: usize,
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

/// What a watch finds behind its cursor.
pub(crate) enum Next {
    Block(Arc<Block>),
    /// Nothing of its own up to this revision, an event's end.
    Nothing(u64),
    /// It missed what has left the ring: the disk has it.
    Behind,
}

pub(crate) struct Ring {
    most_events: usize,
    most_bytes: usize,
    inner: Mutex<Inner>,
    pub pace: Pace,
    pub catch_up: CatchUp,
}

#[derive(Default)]
struct Inner {
    all: Lane,
    by_resource: BTreeMap<Text, Lane>,
    last: u64,
    events: usize,
    bytes: usize,
    /// The number of the next cursor.
    cursors: u64,
}

#[derive(Default)]
struct Lane {
    blocks: VecDeque<Arc<Block>>,
    /// The revision of the last change that left.
    left: u64,
    /// How many cursors go along it, and those of them that wait.
    cursors: usize,
    sleepers: Sleepers,
}

impl Lane {
    /// The first block that ends behind this revision. Most cursors are near the end, and a search of all would meet cold memory.
    fn first_after(&self, after: u64) -> Option<&Arc<Block>> {
        let passed = |block: &Arc<Block>| block.last <= after;
        let at = match self.blocks.iter().rev().take(NEAR_BLOCKS).position(passed) {
            Some(behind) => self.blocks.len() - behind,
            None => self.blocks.partition_point(passed),
        };
        self.blocks.get(at)
    }
}

impl Inner {
    fn next(&self, resource: Option<&Text>, after: u64) -> Next {
        let lane = match resource {
            None => Some(&self.all),
            Some(resource) => self.by_resource.get(resource),
        };
        let Some(lane) = lane else {
            return Next::Nothing(self.last);
        };
        if lane.left > after {
            return Next::Behind;
        }
        // A lane's block may end after the lane's own last change in it: then it is skipped by the watch, at no cost.
        match lane.first_after(after) {
            Some(block) => Next::Block(block.clone()),
            None => Next::Nothing(self.last),
        }
    }

    fn lane(&mut self, resource: Option<&Text>) -> &mut Lane {
        match resource {
            None => &mut self.all,
            Some(resource) => self.by_resource.entry(resource.clone()).or_default(),
        }
    }
}

impl Ring {
    pub fn new(most_events: usize, most_bytes: usize, view: &View) -> Self {
        let ring = Self {
            most_events,
            most_bytes,
            inner: Mutex::default(),
            pace: Pace::default(),
            catch_up: CatchUp::default(),
        };
        ring.restart(view);
        ring
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Empties it: all up to this view has to be read from the disk.
    pub fn restart(&self, view: &View) {
        let mut guard = self.lock();
        let inner = &mut *guard;
        inner.all.blocks.clear();
        inner.all.left = view.revision;
        for lane in inner.by_resource.values_mut() {
            lane.blocks.clear();
        }
        for resource in view.resources() {
            inner.by_resource.entry(resource.clone()).or_default().left =
                view.last_change(resource);
        }
        (inner.last, inner.events, inner.bytes) = (view.revision, 0, 0);
        let projections = std::mem::take(&mut inner.all.sleepers);
        let mut watches = Sleepers::new();
        for lane in inner.by_resource.values_mut() {
            watches.append(&mut lane.sleepers);
        }
        drop(guard);
        self.catch_up.forget(|_| true);
        self.wake(projections, watches);
    }

    /// What decides, as the leader's reconcilers do, does not take turns with a thousand who look on.
    fn wake(&self, projections: Sleepers, watches: Sleepers) {
        projections.into_values().for_each(Waker::wake);
        self.pace.wake(watches);
    }

    /// Adds a group's events and wakes those who watch for them.
    pub fn push(&self, block: Block) {
        let block = Arc::new(block);
        let mut gone = Vec::new();
        let mut guard = self.lock();
        let inner = &mut *guard;
        inner.last = block.last;
        inner.events += block.events.len();
        inner.bytes += block.bytes;
        inner.all.blocks.push_back(block.clone());
        let projections = std::mem::take(&mut inner.all.sleepers);
        let mut watches = Sleepers::new();
        for resource in block.resources.keys() {
            let lane = match inner.by_resource.get_mut(resource) {
                Some(lane) => lane,
                None => inner.by_resource.entry(resource.clone()).or_default(),
            };
            lane.blocks.push_back(block.clone());
            watches.append(&mut lane.sleepers);
        }
        while inner.events > self.most_events || inner.bytes > self.most_bytes {
            let Some(oldest) = inner.all.blocks.pop_front() else {
                break;
            };
            inner.events -= oldest.events.len();
            inner.bytes -= oldest.bytes;
            inner.all.left = oldest.last;
            for (resource, last) in &oldest.resources {
                if let Some(lane) = inner.by_resource.get_mut(resource) {
                    lane.blocks.pop_front();
                    lane.left = *last;
                }
            }
            gone.push(oldest);
        }
        drop(guard);
        self.wake(projections, watches);
        // Freed here, where no one waits for it.
        drop(gone);
        self.catch_up.forget_unused();
    }

    /// The first block with something after `after`, of one resource or of all.
    pub fn next(&self, resource: Option<&Text>, after: u64) -> Next {
        self.lock().next(resource, after)
    }

    /// The same; when there is nothing yet, the cursor of this number is woken once there may be.
    pub fn next_or_wait(
        &self,
        resource: Option<&Text>,
        after: u64,
        cursor: u64,
        waker: &Waker,
    ) -> Next {
        let mut inner = self.lock();
        let next = inner.next(resource, after);
        if matches!(next, Next::Nothing(_)) {
            let sleepers = &mut inner.lane(resource).sleepers;
            sleepers.insert(cursor, waker.clone());
        }
        next
    }

    /// Begins a cursor along the changes of one resource, or of all; its number.
    pub fn begin(&self, resource: Option<&Text>) -> u64 {
        let mut inner = self.lock();
        inner.lane(resource).cursors += 1;
        inner.cursors += 1;
        inner.cursors
    }

    /// A cursor has ended. A lane that no one needs any more goes, for clients may name any resource; and so does what was read for it.
    pub fn end(&self, resource: Option<&Text>, cursor: u64) {
        let mut inner = self.lock();
        let lane = inner.lane(resource);
        lane.cursors -= 1;
        lane.sleepers.remove(&cursor);
        let unwatched = lane.cursors == 0;
        let idle = unwatched && lane.blocks.is_empty() && lane.left == 0;
        if let Some(resource) = resource.filter(|_| idle) {
            inner.by_resource.remove(resource);
        }
        drop(inner);
        if let Some(resource) = resource.filter(|_| unwatched) {
            self.catch_up.forget(|piece| piece.resource == *resource);
        }
    }

    /// Events and bytes held.
    pub fn held(&self) -> (usize, usize) {
        let inner = self.lock();
        (inner.events, inner.bytes)
    }
}

/// History that was read for watches behind the ring. Whoever comes first to a piece reads it, for all who are behind there. What was
/// committed never changes, so a piece stays right when another database takes this one's place.
#[derive(Default)]
pub(crate) struct CatchUp {
    inner: Mutex<Pieces>,
}

#[derive(Default)]
struct Pieces {
    /// The one that was used last comes last.
    read: Vec<Piece>,
    /// Who waits for what is being read, by its resource and the revision behind which it begins.
    under_way: BTreeMap<(Text, u64), Sleepers>,
}

/// All changes of a resource after a revision, up to the block's end.
struct Piece {
    resource: Text,
    after: u64,
    block: Arc<Block>,
    used: Instant,
}

/// What there is for a watch behind the ring.
pub(crate) enum Read<'a> {
    Block(Arc<Block>),
    /// Another watch is reading it.
    UnderWay,
    /// Nobody has read it: the caller does.
    Nobody(Reading<'a>),
}

/// However it ends, those who wait are woken: one of them reads it, where this one could not.
pub(crate) struct Reading<'a> {
    catch_up: &'a CatchUp,
    place: (Text, u64),
}

impl Pieces {
    /// A block with a resource's changes from right behind a revision on.
    fn find(&mut self, resource: &Text, after: u64) -> Option<Arc<Block>> {
        let place = self.read.iter().rposition(|piece| {
            piece.resource == *resource && (piece.after..piece.block.last).contains(&after)
        })?;
        self.read[place..].rotate_left(1);
        let piece = self.read.last_mut()?;
        piece.used = Instant::now();
        Some(piece.block.clone())
    }

    /// What has to leave for it is returned, to be freed where no one waits for it.
    fn keep(&mut self, piece: Piece) -> Vec<Piece> {
        self.read.push(piece);
        let mut bytes = 0;
        let newest = self.read.iter().rev().take(READ_BLOCKS);
        let fitting = newest.take_while(|piece| {
            bytes += piece.block.bytes;
            bytes <= READ_BYTES
        });
        // The newest stays however large it is: others may wait for it.
        let staying = fitting.count().max(1);
        let leaving = self.read.len() - staying;
        self.read.drain(..leaving).collect()
    }
}

impl CatchUp {
    fn lock(&self) -> MutexGuard<'_, Pieces> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A resource's history behind a revision. While another watch reads it, the cursor of this number is woken once that is over.
    pub fn next(
        &self,
        resource: &Text,
        after: u64,
        cursor: u64,
        waker: Option<&Waker>,
    ) -> Read<'_> {
        let mut pieces = self.lock();
        if let Some(block) = pieces.find(resource, after) {
            return Read::Block(block);
        }
        match pieces.under_way.entry((resource.clone(), after)) {
            Entry::Occupied(mut waiting) => {
                if let Some(waker) = waker {
                    waiting.get_mut().insert(cursor, waker.clone());
                }
                Read::UnderWay
            }
            Entry::Vacant(free) => {
                let place = free.key().clone();
                free.insert(Sleepers::new());
                Read::Nobody(Reading {
                    catch_up: self,
                    place,
                })
            }
        }
    }

    fn forget_unused(&self) {
        self.forget(|piece| piece.used.elapsed() > READ_UNUSED);
    }

    fn forget(&self, which: impl FnMut(&mut Piece) -> bool) {
        let gone: Vec<_> = self.lock().read.extract_if(.., which).collect();
        drop(gone);
    }
}

impl Reading<'_> {
    /// It was read whole.
    pub fn done(self, block: Arc<Block>) {
        let (resource, after) = self.place.clone();
        let piece = Piece {
            resource,
            after,
            block,
            used: Instant::now(),
        };
        let gone = self.catch_up.lock().keep(piece);
        drop(self);
        drop(gone);
    }
}

impl Drop for Reading<'_> {
    fn drop(&mut self) {
        let waiting = self.catch_up.lock().under_way.remove(&self.place);
        let waiting = waiting.unwrap_or_default();
        waiting.into_values().for_each(Waker::wake);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;
    use std::task::{Context, Poll};
    use tokio::task::{JoinHandle, yield_now};
    use tokio::time::timeout;

    fn pods() -> Text {
        "pods".into()
    }

    fn block(last: u64, bytes: usize) -> Arc<Block> {
        Arc::new(Block {
            bytes,
            ..Block::new(last, Vec::new())
        })
    }

    /// Up to where another has read for this cursor; None where it has to read itself.
    fn read_by_another(catch_up: &Arc<CatchUp>, cursor: u64) -> JoinHandle<Option<u64>> {
        let catch_up = catch_up.clone();
        let next = move |context: &mut Context<'_>| {
            let waker = Some(context.waker());
            match catch_up.next(&pods(), 10, cursor, waker) {
                Read::Block(block) => Poll::Ready(Some(block.last)),
                Read::UnderWay => Poll::Pending,
                Read::Nobody(_) => Poll::Ready(None),
            }
        };
        tokio::spawn(poll_fn(next))
    }

    #[tokio::test(start_paused = true)]
    async fn one_reads_and_the_others_wait() {
        let catch_up = Arc::new(CatchUp::default());
        for read_up_to in [None, Some(20)] {
            let Read::Nobody(reading) = catch_up.next(&pods(), 10, 1, None) else {
                panic!("nobody has read it");
            };
            let others = [2, 3].map(|cursor| read_by_another(&catch_up, cursor));
            yield_now().await;
            assert!(others.iter().all(|other| !other.is_finished()));
            match read_up_to {
                Some(last) => reading.done(block(last, 0)),
                None => drop(reading),
            }
            for other in others {
                let other = timeout(Duration::from_secs(1), other).await;
                assert_eq!(other.unwrap().unwrap(), read_up_to);
            }
        }
    }

    #[test]
    fn what_was_used_last_is_kept_within_the_bounds() {
        let catch_up = CatchUp::default();
        // Ten revisions at a time.
        let read = |after: u64, bytes: usize| match catch_up.next(&pods(), after, 1, None) {
            Read::Nobody(reading) => reading.done(block(after + 10, bytes)),
            Read::Block(_) | Read::UnderWay => panic!("{after} was read before"),
        };
        let is_kept = |resource: &str, after: u64| {
            let found = catch_up.next(&resource.into(), after, 1, None);
            matches!(found, Read::Block(_))
        };
        read(0, READ_BYTES / 2);
        read(10, READ_BYTES / 2);
        assert!(is_kept("pods", 10) && !is_kept("nodes", 10));
        assert!(is_kept("pods", 9), "from inside a block");
        read(20, 1);
        assert!(!is_kept("pods", 10), "it was used longest ago");
        assert!(is_kept("pods", 0) && is_kept("pods", 20));
        read(30, 2 * READ_BYTES);
        assert!(is_kept("pods", 30) && !is_kept("pods", 0) && !is_kept("pods", 20));
        for number in 0..=READ_BLOCKS as u64 {
            read(100 + 10 * number, 0);
        }
        assert!(!is_kept("pods", 100) && is_kept("pods", 110));
    }
}
