//! Blocks of history read for watches that have fallen behind the cache, kept briefly for other such watches.
//!
//! When a server dies, hundreds of its watches reconnect here at once from older revisions. If each read history alone, they would not
//! catch up under load.

use super::block::Block;
use super::dispatch::Sleepers;
use eventstore::Text;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;
use tokio::time::Instant;

/// The limits of the catch-up cache: blocks, total bytes, and the time since a block's last use.
const READ_BLOCKS: usize = 64;
const READ_BYTES: usize = 8 << 20;
const READ_UNUSED: Duration = Duration::from_secs(10);

/// History read for watches that are behind the watch cache. The first watch to need a block reads it for all others. Committed
/// events never change, so a block stays valid when a snapshot replaces the database.
#[derive(Default)]
pub(crate) struct CatchUp {
    inner: Mutex<Pieces>,
}

#[derive(Default)]
struct Pieces {
    /// Least recently used first.
    read: Vec<Piece>,
    /// The waiters of each read in progress, by its resource and the revision after which it starts.
    under_way: BTreeMap<(Text, u64), Sleepers>,
}

/// All changes of a resource after a revision, up to the block's end.
struct Piece {
    resource: Text,
    after: u64,
    block: Arc<Block>,
    used: Instant,
}

/// The result of a lookup in the catch-up cache.
pub(crate) enum Read<'a> {
    Block(Arc<Block>),
    /// Another watch is reading it.
    UnderWay,
    /// The caller must read the block.
    Nobody(Reading<'a>),
}

/// A read in progress. Dropping it wakes the waiters, so that one of them retries if this read failed.
pub(crate) struct Reading<'a> {
    catch_up: &'a CatchUp,
    place: (Text, u64),
}

impl Pieces {
    /// A block with the resource's changes directly after a revision.
    fn find(&mut self, resource: &Text, after: u64) -> Option<Arc<Block>> {
        let place = self.read.iter().rposition(|piece| {
            piece.resource == *resource && (piece.after..piece.block.last).contains(&after)
        })?;
        self.read[place..].rotate_left(1);
        let piece = self.read.last_mut()?;
        piece.used = Instant::now();
        Some(piece.block.clone())
    }

    /// Inserts a block. Returns the evicted ones, to be freed outside the lock.
    fn keep(&mut self, piece: Piece) -> Vec<Piece> {
        self.read.push(piece);
        let mut bytes = 0;
        let newest = self.read.iter().rev().take(READ_BLOCKS);
        let fitting = newest.take_while(|piece| {
            bytes += piece.block.bytes;
            bytes <= READ_BYTES
        });
        // The newest block stays whatever its size, because other watches may be waiting for it.
        let staying = fitting.count().max(1);
        let leaving = self.read.len() - staying;
        self.read.drain(..leaving).collect()
    }
}

impl CatchUp {
    fn lock(&self) -> MutexGuard<'_, Pieces> {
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

    pub fn forget_unused(&self) {
        self.forget(|piece| piece.used.elapsed() > READ_UNUSED);
    }

    pub fn forget_resource(&self, resource: &Text) {
        self.forget(|piece| piece.resource == *resource);
    }

    pub fn forget_all(&self) {
        self.forget(|_| true);
    }

    fn forget(&self, which: impl FnMut(&mut Piece) -> bool) {
        let gone: Vec<_> = self.lock().read.extract_if(.., which).collect();
        drop(gone);
    }
}

impl Reading<'_> {
    /// Caches the block that was read, and wakes the waiters.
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
