//! openraft's `RaftLogStorage` and `RaftLogReader`, implemented for [`LogStore`].

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};

use futures::Stream;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use seams::{Batch, Synced};
use tokio::time::Instant;

use super::stored::{AFTER_ENTRIES, PURGED_KEY, VOTE_KEY, entry_key, entry_value};
use super::{Completion, LogStore, Write};
use crate::codec::{self, WireVote};
use crate::types::{Entry, LogId, Position, Types, Vote};

/// The most bytes of entries in one AppendEntries request. A larger entry, of up to 9 MiB, is sent alone. Both stay below
/// [`seams::MESSAGE_BYTES_MAX`].
const REPLICATION_BYTES_MAX: usize = 1 << 20;
/// The most bytes and entries in one read for apply.
const APPLY_BYTES_MAX: usize = 6 << 20;
const APPLY_ENTRIES_MAX: u64 = 1_000;

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        self.read(lower(&range)..upper(&range), usize::MAX).await
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        self.read(start..end, REPLICATION_BYTES_MAX).await
    }

    /// Reads in batches, so that a long backlog is never in memory as a whole.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let state = (self.clone(), lower(&range), upper(&range));
        let batches = futures::stream::unfold(state, async |(store, from, to)| {
            if from >= to {
                return None;
            }
            let batch = store
                .read(
                    from..to.min(from.saturating_add(APPLY_ENTRIES_MAX)),
                    APPLY_BYTES_MAX,
                )
                .await;
            let (items, next): (Vec<io::Result<Entry>>, u64) = match batch {
                Ok(entries) => {
                    let next = entries.last().map_or(to, |entry| entry.log_id.index + 1);
                    (entries.into_iter().map(Ok).collect(), next)
                }
                Err(error) => (vec![Err(error)], to),
            };
            Some((futures::stream::iter(items), (store, next, to)))
        });
        Box::pin(futures::StreamExt::flatten(batches))
    }

    /// A vote from before the start is returned as uncommitted. Otherwise openraft would renew that leader's lease, and refuse every
    /// candidate meanwhile. That protects only lease reads, which Reckon does not use.
    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        let log = self.shared.inner.lock();
        Ok(log.vote.map(|vote| Vote {
            committed: vote.committed && log.has_voted_since_start,
            ..vote
        }))
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let log = self.shared.inner.lock();
        Ok(LogState {
            last_purged_log_id: log.purged,
            last_log_id: log.last,
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        self.shared.inner.lock().has_voted_since_start = true;
        if self.vote() == Some(*vote) {
            return Ok(());
        }
        let mut batch = Batch::new();
        batch.put(VOTE_KEY, codec::encode(&WireVote::from(vote)));
        let started = Instant::now();
        self.shared.write_and_wait(batch, Synced::Yes).await?;
        self.shared.vote_grace.synced(started.elapsed());
        self.shared.inner.lock().vote = Some(*vote);
        Ok(())
    }

    /// The commit index is stored with the next write, because separate writes would double the number of writes. A crash can therefore
    /// roll it back, which is why nothing is served until the node has recovered.
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let mut log = self.shared.inner.lock();
        log.committed = committed;
        log.commit_changed_at = Some(Instant::now());
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.shared.inner.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.shared.enqueue_with(|log| {
            let mut batch = Batch::new();
            let mut first_index = None;
            for entry in entries {
                first_index.get_or_insert(entry.log_id.index);
                batch.put(entry_key(entry.log_id.index), entry_value(&entry));
                log.add(entry);
            }
            Write {
                batch,
                synced: Synced::Yes,
                first_index,
                done: Completion::Append(callback),
            }
        });
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        {
            let mut log = self.shared.inner.lock();
            let index = |id: Option<LogId>| id.map(|id| id.index);
            // The admission of leaders prevents this. If it ever failed, stopping keeps the disk intact.
            if index(last_log_id) < index(log.committed).min(index(log.last)) {
                return Err(io::Error::other(
                    "a leader tried to overwrite committed entries",
                ));
            }
            log.truncate(last_log_id);
        }
        let mut batch = Batch::new();
        batch.delete_range(
            entry_key(last_log_id.map_or(0, |id| id.index + 1)),
            AFTER_ENTRIES,
        );
        self.shared.write_and_wait(batch, Synced::Yes).await
    }

    /// Does not wait for the write: if a crash loses it, the entries merely remain.
    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        let mut batch = Batch::new();
        {
            let mut log = self.shared.inner.lock();
            log.purge(log_id);
            log.purge_lineage(&mut batch);
        }
        batch.put(PURGED_KEY, codec::encode(&Position::from(log_id)));
        batch.delete_range(entry_key(0), entry_key(log_id.index + 1));
        self.shared.enqueue(Write {
            batch,
            synced: Synced::No,
            first_index: None,
            done: Completion::Ignore,
        });
        Ok(())
    }
}

pub(super) fn lower(range: &impl RangeBounds<u64>) -> u64 {
    match range.start_bound() {
        Bound::Included(from) => *from,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    }
}

/// The exclusive upper bound.
pub(super) fn upper(range: &impl RangeBounds<u64>) -> u64 {
    match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(to) => *to,
        Bound::Unbounded => u64::MAX,
    }
}
