//! The leader's queue, which batches proposals into log entries.
//!
//! Proposals that arrive while an entry is in flight share the next one. The queue is bounded by count and by bytes, and rejects at once
//! when it is full.

use crate::batch_linger::{Appended, BatchLinger};
use crate::disk_space::DiskMonitor;
use crate::fence::Fence;
use crate::stats::{InFlight, InFlightGuard};
use bytes::Bytes;
use eventstore::{Command, Entry, Proposal, Time, encode};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use raft::{AppendError, DurationHistogram, HistogramSnapshot, Node, Position};
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

/// The most entries in flight. More than one lets disk and network overlap.
const ENTRIES_IN_FLIGHT_MAX: usize = 2;
/// While an entry is in flight, another is sent only once this many proposals or bytes are queued.
const PIPELINE_MIN_PROPOSALS: usize = 128;
const PIPELINE_MIN_BYTES: usize = 256 << 10;

/// The queue's capacity. Beyond either limit, callers are told to retry later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueLimits {
    /// Queued proposals, excluding the entries in flight and the next entry, which hold up to `Entry::MAX_PROPOSALS` each.
    pub proposals: usize,
    /// The total size of the proposals that are queued or in flight.
    pub bytes: usize,
}

impl Default for QueueLimits {
    fn default() -> Self {
        Self {
            proposals: 8_192,
            bytes: 64 << 20,
        }
    }
}

#[derive(Clone)]
pub struct Queue {
    node: Node,
    sender: mpsc::Sender<Queued>,
    bytes: Arc<Semaphore>,
    limits: QueueLimits,
    fence: Fence,
    disk_monitor: DiskMonitor,
    metrics: Arc<Metrics>,
}

/// The queue's metrics.
#[derive(Default)]
struct Metrics {
    /// Proposals that are queued or in flight.
    in_flight: InFlight,
    commits: DurationHistogram,
}

/// A snapshot of the queue's metrics.
pub struct Depth {
    /// The number of proposals that are queued or in flight; `bytes` is their size.
    pub proposals: u64,
    pub bytes: u64,
    /// The latency from entering the queue to being applied.
    pub commits: HistogramSnapshot,
}

struct Queued {
    encoded: Bytes,
    /// A proposal without changes, which must follow all proposals queued before it. It waits for the entries in flight, because
    /// concurrent appends may be reordered.
    is_barrier: bool,
    /// An earlier attempt of its request was rejected: others write the same object.
    is_contended: bool,
    /// The applied log index when the request was first sent.
    first_sent: u64,
    since: Instant,
    /// `None` for a forwarded proposal, whose sender reads the outcome from the log.
    reply: Option<oneshot::Sender<Result<(), SendError>>>,
    _bytes: OwnedSemaphorePermit,
    _counted: InFlightGuard,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SendError {
    /// Not appended: the queue is full.
    Full,
    /// Not appended: disk space is too low for this proposal.
    NoSpace(Arc<str>),
    /// Not appended: this server is not the leader, or is fenced.
    NotLeader,
    /// Leadership was lost while the proposal was in flight, so it may still commit.
    Unknown,
}

impl Queue {
    pub fn start(node: Node, limits: QueueLimits, fence: Fence, disk_monitor: DiskMonitor) -> Self {
        let (sender, receiver) = mpsc::channel(limits.proposals);
        let metrics = Arc::<Metrics>::default();
        tokio::spawn(tasks::finite(
            "proposal-batcher",
            run_batcher(node.clone(), receiver, metrics.clone()),
        ));
        Self {
            node,
            sender,
            bytes: Arc::new(Semaphore::new(limits.bytes)),
            limits,
            fence,
            disk_monitor,
            metrics,
        }
    }

    pub fn depth(&self) -> Depth {
        Depth {
            proposals: self.metrics.in_flight.count(),
            bytes: (self.limits.bytes - self.bytes.available_permits()) as u64,
            commits: self.metrics.commits.snapshot(),
        }
    }

    /// Queues a proposal with its encoding, and returns when its entry is committed and applied here.
    pub(crate) async fn submit(
        &self,
        proposal: &Proposal,
        encoded: Bytes,
    ) -> Result<(), SendError> {
        let (reply, answer) = oneshot::channel();
        self.push(proposal, encoded, Some(reply))?;
        answer.await.unwrap_or(Err(SendError::Unknown))
    }

    /// Queues a proposal and returns at once. The result of the append goes to `reply`, if given; every server gets the outcome
    /// from the log.
    pub fn push(
        &self,
        proposal: &Proposal,
        encoded: Bytes,
        reply: Option<oneshot::Sender<Result<(), SendError>>>,
    ) -> Result<(), SendError> {
        if self.fence.why().is_some() {
            return Err(SendError::NotLeader);
        }
        if let Some(why) = self.disk_monitor.refusal_for(proposal) {
            return Err(SendError::NoSpace(why));
        }
        if !self.disk_monitor.take_space(proposal) {
            return Err(SendError::Full);
        }
        let permit = self
            .bytes
            .clone()
            .try_acquire_many_owned(encoded.len() as u32)
            .map_err(|_| SendError::Full)?;
        self.sender
            .try_send(Queued {
                encoded,
                is_barrier: matches!(&proposal.command, Command::Objects(changes) if changes.is_empty()),
                is_contended: proposal.id.attempt > 0,
                first_sent: proposal.first_sent,
                since: Instant::now(),
                reply,
                _bytes: permit,
                _counted: self.metrics.in_flight.begin(),
            })
            .map_err(|_| SendError::Full)
    }

    /// Appends the proposals of a round, in as many entries as the limits ask for, in order; only in `term`.
    pub async fn append_all(&self, proposals: Vec<Proposal>, term: u64) -> Result<(), AppendError> {
        if self.fence.why().is_some() {
            return Err(AppendError::NotLeader { leader: None });
        }
        let disk = &self.disk_monitor;
        let has_space = |one: &Proposal| disk.refusal_for(one).is_none() && disk.take_space(one);
        if !proposals.iter().all(has_space) {
            return Err(AppendError::Full);
        }
        let started = Instant::now();
        let in_flight: Vec<_> = proposals
            .iter()
            .map(|_| self.metrics.in_flight.begin())
            .collect();
        let mut proposals = proposals.iter().map(encode).peekable();
        while proposals.peek().is_some() {
            let mut taken = Vec::new();
            let mut bytes = 0;
            while let Some(encoded) =
                proposals.next_if(|encoded| fits(taken.len(), bytes, encoded.len()))
            {
                bytes += encoded.len();
                taken.push(Bytes::from(encoded));
            }
            append_entry(&self.node, &taken, Some(term)).await?;
            taken
                .iter()
                .for_each(|_| self.metrics.commits.record_since(started));
        }
        drop(in_flight);
        Ok(())
    }
}

fn fits(count: usize, bytes: usize, len: usize) -> bool {
    // 64 bytes cover the entry's framing. A single proposal always fits, because its size limit is below an entry's.
    count == 0 || (count < Entry::MAX_PROPOSALS && bytes + len + 64 <= Entry::MAX_BYTES)
}

/// Appends an entry stamped with the log's clock. With a wall clock, every timeout would be off by that clock's error.
async fn append_entry(
    node: &Node,
    proposals: &[Bytes],
    term: Option<u64>,
) -> Result<Position, AppendError> {
    let Some(clock_ms) = node.stamp_ms().await else {
        return Err(AppendError::NotLeader { leader: None });
    };
    let entry = Entry::join(Time::from_ms(clock_ms as i64), proposals);
    node.append(entry.into(), term).await
}

/// Batches queued proposals into entries. With no entry in flight, one is sent as soon as lingering allows. Otherwise proposals
/// wait for the commit, or until there are enough to justify another entry's cost: a message to each follower and a sync on each
/// disk.
async fn run_batcher(node: Node, mut receiver: mpsc::Receiver<Queued>, metrics: Arc<Metrics>) {
    let mut waiting = VecDeque::new();
    let mut received = Vec::new();
    let mut in_flight = FuturesUnordered::new();
    let mut linger = BatchLinger::new();
    loop {
        let now = Instant::now();
        if can_send(&waiting, in_flight.len())
            && !linger.should_wait(waiting.len(), in_flight.len(), now)
        {
            linger.sent(waiting.len());
            let group = take_batch(&mut waiting);
            if !group.is_empty() {
                in_flight.push(append(node.clone(), group, metrics.clone()));
            }
            continue;
        }
        let capacity = Entry::MAX_PROPOSALS.saturating_sub(waiting.len());
        tokio::select! {
            biased;
            Some(done) = in_flight.next() => {
                linger.committed(done, waiting.len(), Instant::now());
            }
            () = sleep_until(linger.until), if linger.until > now && !waiting.is_empty() => {}
            count = receiver.recv_many(&mut received, capacity), if capacity > 0 => match count {
                // All senders are gone, so nothing waits for the entries in flight.
                0 => return,
                _ => waiting.extend(received.drain(..)),
            },
        }
    }
}

fn can_send(waiting: &VecDeque<Queued>, in_flight: usize) -> bool {
    let enough = || {
        let bytes: usize = waiting.iter().map(|waiting| waiting.encoded.len()).sum();
        waiting.len() >= PIPELINE_MIN_PROPOSALS || bytes >= PIPELINE_MIN_BYTES
    };
    match in_flight {
        0 => !waiting.is_empty(),
        ENTRIES_IN_FLIGHT_MAX.. => false,
        _ => enough() && !waiting.iter().any(|waiting| waiting.is_barrier),
    }
}

/// Takes as many proposals as fit into one entry, skipping those whose callers have stopped waiting.
///
/// Among conflicting writes the first wins and the others retry, so the oldest requests go first. Otherwise the leader's clients,
/// which see new revisions first, could starve the followers' clients.
fn take_batch(waiting: &mut VecDeque<Queued>) -> Vec<Queued> {
    let (mut group, mut bytes) = (Vec::new(), 0);
    while let Some(next) = waiting.pop_front() {
        if next.reply.as_ref().is_some_and(oneshot::Sender::is_closed) {
            continue;
        }
        if !fits(group.len(), bytes, next.encoded.len()) {
            waiting.push_front(next);
            break;
        }
        bytes += next.encoded.len();
        group.push(next);
    }
    group.sort_by_key(|waiting| (waiting.is_barrier, waiting.first_sent));
    group
}

async fn append(node: Node, group: Vec<Queued>, metrics: Arc<Metrics>) -> Appended {
    let (count, began) = (group.len(), Instant::now());
    let contended = group.iter().any(|waiting| waiting.is_contended);
    let proposals: Vec<_> = group
        .iter()
        .map(|waiting| waiting.encoded.clone())
        .collect();
    let result = match append_entry(&node, &proposals, None).await {
        Ok(_) => Ok(()),
        Err(
            AppendError::NotLeader { .. } | AppendError::TermChanged { .. } | AppendError::Stopped,
        ) => Err(SendError::NotLeader),
        // `TooLarge` cannot occur, because a proposal's size limit is below an entry's.
        Err(AppendError::Full | AppendError::TooLarge { .. }) => Err(SendError::Full),
        Err(AppendError::Unknown) => Err(SendError::Unknown),
    };
    for waiting in group {
        if result.is_ok() {
            metrics.commits.record_since(waiting.since);
        }
        if let Some(reply) = waiting.reply {
            // The caller may have stopped waiting, which does not undo the append.
            let _ = reply.send(result.clone());
        }
    }
    Appended {
        count,
        contended,
        took: began.elapsed(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A queue of `count` proposals of `bytes` each.
    async fn waiting(count: usize, bytes: usize) -> VecDeque<Queued> {
        let in_flight = InFlight::default();
        let permits = Arc::new(Semaphore::new(count));
        let mut waiting = VecDeque::new();
        for _ in 0..count {
            waiting.push_back(Queued {
                encoded: vec![0; bytes].into(),
                is_barrier: false,
                is_contended: false,
                first_sent: 0,
                since: Instant::now(),
                reply: None,
                _bytes: permits.clone().acquire_owned().await.unwrap(),
                _counted: in_flight.begin(),
            });
        }
        waiting
    }

    #[tokio::test]
    async fn entry_is_sent_when_idle_or_the_batch_is_large() {
        // (queued proposals, bytes each, entries in flight, whether another entry is sent)
        for (count, bytes, in_flight, sends) in [
            (0, 1, 0, false),
            (1, 1, 0, true),
            (PIPELINE_MIN_PROPOSALS, 1, 0, true),
            (PIPELINE_MIN_PROPOSALS - 1, 1, 1, false),
            (PIPELINE_MIN_PROPOSALS, 1, 1, true),
            (1, PIPELINE_MIN_BYTES - 1, 1, false),
            (1, PIPELINE_MIN_BYTES, 1, true),
            (PIPELINE_MIN_PROPOSALS, 1, ENTRIES_IN_FLIGHT_MAX - 1, true),
            (PIPELINE_MIN_PROPOSALS, 1, ENTRIES_IN_FLIGHT_MAX, false),
        ] {
            let waiting = waiting(count, bytes).await;
            assert_eq!(
                can_send(&waiting, in_flight),
                sends,
                "{count} of {bytes}, {in_flight} in flight"
            );
        }
    }

    #[tokio::test]
    async fn barrier_waits_for_entries_in_flight() {
        let mut waiting = waiting(PIPELINE_MIN_PROPOSALS, 1).await;
        waiting[7].is_barrier = true;
        assert!(!can_send(&waiting, 1));
        assert!(can_send(&waiting, 0));
    }

    #[tokio::test]
    async fn overflow_waits_for_the_next_entry() {
        // (queued proposals, bytes each, proposals taken)
        for (count, bytes, taken) in [
            (3, 10, 3),
            (Entry::MAX_PROPOSALS + 1, 1, Entry::MAX_PROPOSALS),
            (3, Entry::MAX_BYTES / 2 - 32, 2),
            (2, Entry::MAX_BYTES, 1),
        ] {
            let mut waiting = waiting(count, bytes).await;
            assert_eq!(take_batch(&mut waiting).len(), taken, "{count} of {bytes}");
            assert_eq!(waiting.len(), count - taken);
        }
        let mut left = waiting(2, 1).await;
        let (reply, receiver) = oneshot::channel();
        left[0].reply = Some(reply);
        drop(receiver);
        assert_eq!(
            take_batch(&mut left).len(),
            1,
            "the cancelled proposal is skipped"
        );
        assert!(left.is_empty());
    }

    #[tokio::test]
    async fn batch_orders_oldest_requests_first_and_barriers_last() {
        let mut waiting = waiting(4, 1).await;
        for (waiting, first_sent) in waiting.iter_mut().zip([7, 5, 3, 5]) {
            waiting.first_sent = first_sent;
        }
        waiting[2].is_barrier = true;
        let order = take_batch(&mut waiting)
            .into_iter()
            .map(|taken| taken.first_sent);
        assert_eq!(order.collect::<Vec<_>>(), [5, 5, 7, 3]);
    }
}
