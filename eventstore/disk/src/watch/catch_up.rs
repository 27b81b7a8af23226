//! Blocks of history read for watches that have fallen behind the cache, kept briefly for other such watches.
//!
//! When a server dies, hundreds of its watches reconnect here at once from older revisions. If each read history alone, they would not
//! catch up under load.

use super::block::Block;
use eventstore::Text;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;
use tokio::time::Instant;

/// The limits of the catch-up cache: blocks, total bytes, and the time since a block's last use.
const MAX_BLOCKS: usize = 64;
const MAX_BYTES: usize = 8 << 20;
const MAX_IDLE: Duration = Duration::from_secs(10);

/// By cursor id.
type Waiters = BTreeMap<u64, Waker>;

/// History read for watches that are behind the watch cache. The first watch to need a block reads it for all others. Committed
/// events never change, so a block stays valid when a snapshot replaces the database.
#[derive(Default)]
pub(crate) struct CatchUp {
    inner: Mutex<Blocks>,
}

#[derive(Default)]
struct Blocks {
    /// Least recently used first.
    read: Vec<CachedBlock>,
    /// The waiters of each read in progress, by its resource and the revision after which it starts.
    in_progress: BTreeMap<(Text, u64), Waiters>,
}

/// All changes of a resource after a revision, up to the block's end.
struct CachedBlock {
    resource: Text,
    after: u64,
    block: Arc<Block>,
    used: Instant,
}

/// The result of a lookup in the catch-up cache.
pub(crate) enum Read<'a> {
    Block(Arc<Block>),
    /// Another watch is reading it.
    InProgress,
    /// The caller must read the block.
    Miss(Reading<'a>),
}

/// A read in progress. Dropping it wakes the waiters, so that one of them retries if this read failed.
pub(crate) struct Reading<'a> {
    catch_up: &'a CatchUp,
    place: (Text, u64),
}

impl Blocks {
    /// A block with the resource's changes directly after a revision.
    fn find(&mut self, resource: &Text, after: u64) -> Option<Arc<Block>> {
        let place = self.read.iter().rposition(|cached| {
            cached.resource == *resource && (cached.after..cached.block.last).contains(&after)
        })?;
        self.read[place..].rotate_left(1);
        let cached = self.read.last_mut()?;
        cached.used = Instant::now();
        Some(cached.block.clone())
    }

    /// Inserts a block. Returns the evicted ones, to be freed outside the lock.
    fn insert(&mut self, cached: CachedBlock) -> Vec<CachedBlock> {
        self.read.push(cached);
        let mut bytes = 0;
        let newest = self.read.iter().rev().take(MAX_BLOCKS);
        let fitting = newest.take_while(|cached| {
            bytes += cached.block.bytes;
            bytes <= MAX_BYTES
        });
        // The newest block stays whatever its size, because other watches may be waiting for it.
        let staying = fitting.count().max(1);
        let leaving = self.read.len() - staying;
        self.read.drain(..leaving).collect()
    }
}

impl CatchUp {
    fn lock(&self) -> MutexGuard<'_, Blocks> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Looks up a resource's changes after a revision. If another watch is reading them, `waker` is woken when that read ends.
    pub fn next(
        &self,
        resource: &Text,
        after: u64,
        cursor: u64,
        waker: Option<&Waker>,
    ) -> Read<'_> {
        let mut blocks = self.lock();
        if let Some(block) = blocks.find(resource, after) {
            return Read::Block(block);
        }
        match blocks.in_progress.entry((resource.clone(), after)) {
            Entry::Occupied(mut waiting) => {
                if let Some(waker) = waker {
                    waiting.get_mut().insert(cursor, waker.clone());
                }
                Read::InProgress
            }
            Entry::Vacant(free) => {
                let place = free.key().clone();
                free.insert(Waiters::new());
                Read::Miss(Reading {
                    catch_up: self,
                    place,
                })
            }
        }
    }

    pub fn evict_unused(&self) {
        self.evict(|cached| cached.used.elapsed() > MAX_IDLE);
    }

    pub fn evict_resource(&self, resource: &Text) {
        self.evict(|cached| cached.resource == *resource);
    }

    pub fn evict_all(&self) {
        self.evict(|_| true);
    }

    fn evict(&self, which: impl FnMut(&mut CachedBlock) -> bool) {
        let evicted: Vec<_> = self.lock().read.extract_if(.., which).collect();
        drop(evicted);
    }
}

impl Reading<'_> {
    /// Caches the block that was read, and wakes the waiters.
    pub fn done(self, block: Arc<Block>) {
        let (resource, after) = self.place.clone();
        let cached = CachedBlock {
            resource,
            after,
            block,
            used: Instant::now(),
        };
        let evicted = self.catch_up.lock().insert(cached);
        drop(self);
        drop(evicted);
    }
}

impl Drop for Reading<'_> {
    fn drop(&mut self) {
        let waiting = self.catch_up.lock().in_progress.remove(&self.place);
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
        let mut block = Block::new(last, Vec::new());
        block.bytes = bytes;
        Arc::new(block)
    }

    /// The last revision of the block that another watch read for this cursor; `None` if the cursor must read it itself.
    fn read_by_another(catch_up: &Arc<CatchUp>, cursor: u64) -> JoinHandle<Option<u64>> {
        let catch_up = catch_up.clone();
        let next = move |context: &mut Context<'_>| {
            let waker = Some(context.waker());
            match catch_up.next(&pods(), 10, cursor, waker) {
                Read::Block(block) => Poll::Ready(Some(block.last)),
                Read::InProgress => Poll::Pending,
                Read::Miss(_) => Poll::Ready(None),
            }
        };
        tokio::spawn(poll_fn(next))
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_watches_share_one_read() {
        let catch_up = Arc::new(CatchUp::default());
        for read_up_to in [None, Some(20)] {
            let Read::Miss(reading) = catch_up.next(&pods(), 10, 1, None) else {
                panic!("expected a cache miss");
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
    fn least_recently_used_blocks_are_evicted() {
        let catch_up = CatchUp::default();
        // Ten revisions at a time.
        let read = |after: u64, bytes: usize| match catch_up.next(&pods(), after, 1, None) {
            Read::Miss(reading) => reading.done(block(after + 10, bytes)),
            Read::Block(_) | Read::InProgress => panic!("{after} was read before"),
        };
        let is_cached = |resource: &str, after: u64| {
            let found = catch_up.next(&resource.into(), after, 1, None);
            matches!(found, Read::Block(_))
        };
        read(0, MAX_BYTES / 2);
        read(10, MAX_BYTES / 2);
        assert!(is_cached("pods", 10) && !is_cached("nodes", 10));
        assert!(is_cached("pods", 9), "from inside a block");
        read(20, 1);
        assert!(
            !is_cached("pods", 10),
            "the least recently used block is evicted"
        );
        assert!(is_cached("pods", 0) && is_cached("pods", 20));
        read(30, 2 * MAX_BYTES);
        assert!(is_cached("pods", 30) && !is_cached("pods", 0) && !is_cached("pods", 20));
        for number in 0..=MAX_BLOCKS as u64 {
            read(100 + 10 * number, 0);
        }
        assert!(!is_cached("pods", 100) && is_cached("pods", 110));
    }
}
