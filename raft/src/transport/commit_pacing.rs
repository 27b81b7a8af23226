//! Limits how often the leader sends a follower a message that only advances the commit index.
//!
//! Under back-to-back writes such a message costs as much as the write, so it waits a few milliseconds to go with the next entries. That
//! delays only the follower's watches and local reads: a forwarded proposal or a linearizable read gets the commit index at once
//! ([`CommitWaiters`]). Pacing starts only after many commits in a row were followed by entries in time.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::stream::unfold;
use futures::{Stream, StreamExt};
use openraft::raft::AppendEntriesRequest;
use tokio::sync::Notify;
use tokio::time::{Instant, Sleep, sleep_until};

use crate::types::{LogId, Types};

/// Entries carry a newer commit index once the last one was sent this long ago.
const COMMIT_EVERY: Duration = Duration::from_millis(4);
/// A newer commit index is sent without entries once the last one was sent this long ago.
const COMMIT_WAIT: Duration = Duration::from_millis(6);
/// A deferred commit waits at least this long for entries. Commits are deferred only after entries have followed `ENTRIES_CAME_MIN` in a
/// row within this time, so fewer than 1 % wait in vain. If entries follow with probability p, a streak of n takes (p^-n - 1) / (1 - p)
/// commits on average, and then 1 / (1 - p) are deferred until one waits in vain. For n = 64 the sum is at least 175.
const ENTRIES_WAIT: Duration = Duration::from_millis(2);
const ENTRIES_CAME_MIN: u32 = 64;

type Request = AppendEntriesRequest<Types>;

/// The reads and proposals on one follower that wait for the commit index.
#[derive(Default)]
pub(crate) struct CommitWaiters {
    readers: Notify,
    /// The number of live [`Proposer`]s.
    proposers: AtomicU64,
    /// The newest committed entry with one of the follower's proposals.
    proposed: AtomicU64,
}

impl CommitWaiters {
    /// Sends any deferred commit index now.
    pub(crate) fn by_reader(&self) {
        self.readers.notify_one();
    }

    /// Registers a newly forwarded proposal. A commit index that is already deferred can be sent with its entry.
    pub(crate) fn by_proposer(self: Arc<Self>) -> Proposer {
        self.proposers.fetch_add(1, Ordering::SeqCst);
        Proposer(self)
    }

    /// Whether a proposer on the follower waits for a later commit index than `told`.
    fn is_owed(&self, told: Option<LogId>) -> bool {
        // The order matters: a proposer records its index before it is dropped.
        self.proposers.load(Ordering::SeqCst) > 0
            || told.map_or(0, |told| told.index) < self.proposed.load(Ordering::SeqCst)
    }
}

/// A guard for a follower's forwarded proposals. The follower is sent each commit index at once while the guard exists, and afterwards up
/// to the index given to [`Self::committed`].
pub struct Proposer(Arc<CommitWaiters>);

impl Proposer {
    /// Records that the committed entry `index` has one of the follower's proposals.
    pub fn committed(&self, index: u64) {
        self.0.proposed.fetch_max(index, Ordering::SeqCst);
    }
}

impl Drop for Proposer {
    fn drop(&mut self) {
        self.0.proposers.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Paces the requests to one follower. The stream is polled after each response.
pub(crate) fn paced<S>(
    messages: S,
    commit_waiters: Arc<CommitWaiters>,
) -> impl Stream<Item = Request> + Unpin
where
    S: Stream<Item = Request> + Unpin,
{
    let paced = Paced {
        messages,
        commit_waiters,
        ended: false,
        told: None,
        told_at: None,
        untold: None,
        alarm: Box::pin(sleep_until(Instant::now())),
        alone_at: None,
        came: 0,
    };
    Box::pin(unfold(paced, |mut paced| async move {
        let message = paced.next().await?;
        Some((message, paced))
    }))
}

/// Yields the requests whose responses matter. A commit-only request that follows acknowledged entries goes to `notify` instead, because
/// its response would cost both sides a wake-up, and delay the next entries by a round trip. If it is lost, the next heartbeat carries the
/// commit index.
pub(crate) fn questions(
    messages: impl Stream<Item = Request> + Unpin,
    notify: impl Fn(&Request),
) -> impl Stream<Item = Request> + Unpin {
    // The stream is polled again only if the previous entries were acknowledged.
    let mut acknowledged = None;
    messages.filter(move |message| {
        let known = acknowledged.is_some() && message.prev_log_id == acknowledged;
        let is_question = !(known && message.entries.is_empty());
        if is_question {
            acknowledged = message.entries.last().map(|entry| entry.log_id);
        } else {
            notify(message);
        }
        std::future::ready(is_question)
    })
}

struct Paced<S> {
    messages: S,
    commit_waiters: Arc<CommitWaiters>,
    ended: bool,
    /// The last commit index sent to the follower.
    told: Option<LogId>,
    told_at: Option<Instant>,
    /// A deferred request without entries that has a newer commit index.
    untold: Option<Request>,
    /// Reset only after it has fired, even if it then fires early, because resetting a timer can wake a thread.
    alarm: Pin<Box<Sleep>>,
    /// When a commit index was first sent without entries. The next entries clear it.
    alone_at: Option<Instant>,
    /// The number of consecutive commits that entries followed in time.
    came: u32,
}

impl<S: Stream<Item = Request> + Unpin> Paced<S> {
    async fn next(&mut self) -> Option<Request> {
        while !self.ended {
            let message = match self.untold.take() {
                None => self.messages.next().await?,
                Some(untold) => match self.wait(untold).await {
                    Ok(message) => message,
                    Err(untold) => return Some(self.tell(untold)),
                },
            };
            if let Some(message) = self.now(message) {
                return Some(message);
            }
        }
        None
    }

    /// Returns the part of `message` to send now, if any, and defers the rest.
    fn now(&mut self, mut message: Request) -> Option<Request> {
        if !message.entries.is_empty()
            && let Some(alone_at) = self.alone_at.take()
        {
            self.entries_came(alone_at.elapsed() <= ENTRIES_WAIT);
        }
        if message.leader_commit <= self.told {
            return Some(message);
        }
        let (due, alone) = match message.entries.last() {
            Some(last) => (COMMIT_EVERY, Some(last.log_id)),
            None => (COMMIT_WAIT, None),
        };
        if self.commit_waiters.is_owed(self.told)
            || self.came < ENTRIES_CAME_MIN
            || self.told_at.is_none_or(|at| at.elapsed() >= due)
        {
            return Some(self.tell(message));
        }
        let Some(last) = alone else {
            self.untold = Some(message);
            return None;
        };
        self.untold = Some(Request {
            vote: message.vote,
            prev_log_id: Some(last),
            leader_commit: message.leader_commit,
            entries: Vec::new(),
        });
        message.leader_commit = self.told;
        Some(message)
    }

    fn tell(&mut self, message: Request) -> Request {
        let now = Instant::now();
        self.told = message.leader_commit;
        self.told_at = Some(now);
        if message.entries.is_empty() {
            self.alone_at.get_or_insert(now);
        }
        message
    }

    fn entries_came(&mut self, in_time: bool) {
        self.came = if in_time {
            self.came.saturating_add(1)
        } else {
            0
        };
    }

    /// Waits for a request with entries, which supersedes the deferred one because it has the newest commit index. Returns the commit-only
    /// request as `Err` on timeout, or when a reader or proposer needs it.
    async fn wait(&mut self, mut untold: Request) -> Result<Request, Request> {
        let least = Instant::now() + ENTRIES_WAIT;
        let until = self.told_at.map_or(least, |at| least.max(at + COMMIT_WAIT));
        if self.alarm.is_elapsed() {
            self.alarm.as_mut().reset(until);
        }
        loop {
            // A fixed order keeps the simulation deterministic.
            tokio::select! {
                biased;
                () = self.commit_waiters.readers.notified() => {
                    self.came = 0;
                    return Err(untold);
                }
                next = self.messages.next() => match next {
                    Some(message) if message.entries.is_empty() => {
                        if self.commit_waiters.is_owed(self.told) {
                            return Err(message);
                        }
                        untold = message;
                    }
                    Some(message) => {
                        self.entries_came(true);
                        return Ok(message);
                    }
                    None => {
                        self.ended = true;
                        return Err(untold);
                    }
                },
                () = &mut self.alarm => {
                    if self.alarm.deadline() < until {
                        self.alarm.as_mut().reset(until);
                        continue;
                    }
                    self.came = 0;
                    return Err(untold);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Entry, Payload, Position, Vote};
    use bytes::Bytes;
    use futures::FutureExt;
    use openraft::EntryPayload;
    use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
    use tokio::time::{advance, sleep};

    const MS: Duration = Duration::from_millis(1);

    fn at(index: u64) -> LogId {
        LogId::from(Position { term: 1, index })
    }

    /// One stream of messages, as openraft makes them.
    struct Messages {
        send: UnboundedSender<Request>,
        commit_waiters: Arc<CommitWaiters>,
        paced: Pin<Box<dyn Stream<Item = Request>>>,
        last: u64,
    }

    impl Messages {
        fn new() -> Self {
            let (send, mut receiver) = unbounded_channel();
            let commit_waiters = Arc::<CommitWaiters>::default();
            let stream = futures::stream::poll_fn(move |context| receiver.poll_recv(context));
            Self {
                send,
                paced: Box::pin(paced(stream, commit_waiters.clone())),
                commit_waiters,
                last: 100,
            }
        }

        fn send(&mut self, entries: u64, committed: u64) {
            let last = self.last;
            let entry = |index| Entry {
                log_id: at(index),
                payload: EntryPayload::Normal(Payload(Bytes::new())),
            };
            let message = AppendEntriesRequest {
                vote: Vote::new_committed(1, 1),
                prev_log_id: Some(at(last)),
                leader_commit: Some(at(committed)),
                entries: (last + 1..=last + entries).map(entry).collect(),
            };
            self.last += entries;
            self.send.send(message).unwrap();
        }

        /// Returns the next request's entry count, commit index and delay. Asserts that it leaves no gap.
        async fn next(&mut self) -> (usize, u64, Duration) {
            let started = Instant::now();
            let message = self.paced.next().await.unwrap();
            let last = message.entries.last().map(|entry| entry.log_id);
            assert_eq!(last.or(message.prev_log_id), Some(at(self.last)));
            assert_eq!(message.vote, Vote::new_committed(1, 1));
            let committed = message.leader_commit.unwrap().index;
            (message.entries.len(), committed, started.elapsed())
        }

        /// Enables pacing with a streak of commits, each sent at once and followed by entries. Returns the last commit index.
        async fn entries_come(&mut self, committed: u64, after: Duration) -> u64 {
            let last = committed + u64::from(ENTRIES_CAME_MIN);
            for committed in committed + 1..=last {
                self.send(0, committed);
                assert_eq!(self.next().await, (0, committed, Duration::ZERO));
                advance(after).await;
                self.send(1, committed);
                assert_eq!(self.next().await, (1, committed, Duration::ZERO));
            }
            last
        }

        async fn nothing_within(&mut self, time: Duration) {
            let waited = tokio::time::timeout(time, self.paced.next()).await;
            assert!(waited.is_err(), "{waited:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn while_writes_follow_each_other_every_few_tell_a_commit() {
        let mut messages = Messages::new();
        let first = messages.entries_come(0, MS).await;
        let (mut told, mut told_at, mut tellings) = (first, Instant::now() - MS, 0);
        for committed in first..first + 1_000 {
            messages.send(1, committed);
            let (entries, says, waited) = messages.next().await;
            assert_eq!((entries, waited), (1, Duration::ZERO));
            assert!(says == told || says == committed);
            if says > told {
                (told, told_at, tellings) = (says, Instant::now(), tellings + 1);
            }
            assert!(told_at.elapsed() < COMMIT_EVERY);
            // The write is committed, and the next one comes.
            messages.send(0, committed + 1);
            messages.nothing_within(MS * 4 / 5).await;
        }
        assert_eq!(tellings, 250);
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_commit_is_told_without_entries() {
        let mut messages = Messages::new();
        let first = messages.entries_come(0, MS).await;
        messages.send(1, first + 1);
        assert_eq!(messages.next().await, (1, first, Duration::ZERO));
        // openraft will not resend this commit index, because it was in the request above.
        assert_eq!(messages.next().await, (0, first + 1, COMMIT_WAIT - MS));
        messages.nothing_within(MS * 100).await;
        messages.send(2, first + 1);
        assert_eq!(messages.next().await, (2, first + 1, Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn one_that_comes_late_in_the_others_time_waits_for_entries_all_the_same() {
        let mut messages = Messages::new();
        let first = messages.entries_come(0, MS).await;
        advance(COMMIT_WAIT - 2 * MS).await;
        messages.send(0, first + 1);
        assert_eq!(messages.next().await, (0, first + 1, ENTRIES_WAIT));
    }

    #[tokio::test(start_paused = true)]
    async fn commits_that_come_seldom_do_not_wait() {
        let mut messages = Messages::new();
        for committed in 1..100 {
            messages.send(1, committed);
            assert_eq!(messages.next().await, (1, committed, Duration::ZERO));
            advance(COMMIT_WAIT).await;
            messages.send(0, committed + 1);
            assert_eq!(messages.next().await, (0, committed + 1, Duration::ZERO));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_waits_only_where_entries_came_soon() {
        for (after, waits) in [
            (ENTRIES_WAIT, COMMIT_WAIT - ENTRIES_WAIT),
            (ENTRIES_WAIT + MS, Duration::ZERO),
        ] {
            let mut messages = Messages::new();
            let first = messages.entries_come(0, after).await;
            messages.send(0, first + 1);
            assert_eq!(messages.next().await, (0, first + 1, waits));
            // Any wait was in vain, so a new streak is needed.
            advance(COMMIT_WAIT).await;
            messages.send(1, first + 1);
            messages.next().await;
            let second = messages.entries_come(first + 1, after).await;
            messages.send(0, second + 1);
            assert_eq!(messages.next().await, (0, second + 1, waits));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn few_of_many_wait_for_nothing_whatever_the_rhythm() {
        // The percentage of commits that entries follow at once. The other entries arrive after the wait.
        for often in [0, 50, 90, 97, 98, 99, 100] {
            let mut messages = Messages::new();
            let mut dice = 1_u64;
            let (mut waited, mut saved) = (0, 0);
            for committed in 1..=100_000 {
                messages.send(0, committed);
                dice = dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                if (dice >> 33) % 100 < often {
                    // The commit is either sent, or deferred to the next entries.
                    saved += u32::from(messages.paced.next().now_or_never().is_none());
                    messages.send(1, committed);
                } else {
                    let started = Instant::now();
                    messages.next().await;
                    waited += u32::from(started.elapsed() > Duration::ZERO);
                    advance(COMMIT_EVERY - MS).await;
                    messages.send(1, committed);
                }
                assert_eq!(messages.next().await.0, 1);
            }
            assert!(waited <= 1_000, "{often}: {waited}");
            assert_eq!(saved > 50_000, often >= 99, "{often}: {saved}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_hurries_the_commit_also_before_it_is_there() {
        for before in [false, true] {
            let mut messages = Messages::new();
            let first = messages.entries_come(0, MS).await;
            let commit_waiters = messages.commit_waiters.clone();
            if before {
                commit_waiters.by_reader();
            }
            messages.send(0, first + 1);
            let later = async {
                sleep(MS).await;
                commit_waiters.by_reader();
            };
            let ((_, says, waited), ()) = tokio::join!(messages.next(), later);
            assert_eq!(says, first + 1);
            assert_eq!(waited, if before { Duration::ZERO } else { MS });
            // The following commits are not deferred either.
            messages.entries_come(first + 1, MS).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_that_a_proposer_waits_for_goes_at_once() {
        for retention in [false, true] {
            let mut messages = Messages::new();
            let mut committed = messages.entries_come(0, MS).await;
            if retention {
                committed += 1;
                messages.send(0, committed);
                messages.nothing_within(MS).await;
            }
            let _proposer = messages.commit_waiters.clone().by_proposer();
            // An earlier commit is sent with the proposal's entry, so no request is in flight when that arrives.
            messages.nothing_within(MS).await;
            messages.send(1, committed);
            assert_eq!(messages.next().await, (1, committed, Duration::ZERO));
            // This is the commit that the proposer waits for.
            messages.send(0, committed + 1);
            assert_eq!(messages.next().await, (0, committed + 1, Duration::ZERO));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_proposer_hurries_its_own_commit_and_no_later_one() {
        let mut messages = Messages::new();
        let own = messages.entries_come(0, MS).await + 1;
        // The guard is dropped before this follower's stream is polled.
        messages.commit_waiters.clone().by_proposer().committed(own);
        messages.send(0, own);
        assert_eq!(messages.next().await, (0, own, Duration::ZERO));
        messages.send(1, own);
        messages.next().await;
        messages.send(0, own + 1);
        assert_eq!(messages.next().await, (0, own + 1, COMMIT_WAIT));
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_behind_acknowledged_entries_needs_no_answer() {
        let mut messages = Messages::new();
        // The first requests probe the follower's log.
        for (entries, committed) in [(0, 1), (0, 2), (2, 3), (0, 4), (0, 5), (1, 6)] {
            messages.send(entries, committed);
        }
        // So does a request whose previous entry is not the last one sent.
        messages.last += 1;
        messages.send(0, 7);
        drop(messages.send);
        let index = |message: &Request| message.leader_commit.unwrap().index;
        let notified = std::cell::RefCell::new(Vec::new());
        let asked = questions(messages.paced, |commit| {
            notified.borrow_mut().push(index(commit))
        });
        let asked: Vec<_> = asked.map(|message| index(&message)).collect().await;
        assert_eq!(asked, [1, 2, 3, 6, 7]);
        assert_eq!(notified.take(), [4, 5]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_commit_goes_before_the_end() {
        let mut messages = Messages::new();
        let first = messages.entries_come(0, MS).await;
        messages.send(1, first + 1);
        messages.next().await;
        let (closed, _) = unbounded_channel();
        messages.send = closed;
        assert_eq!(messages.next().await, (0, first + 1, Duration::ZERO));
        assert!(messages.paced.next().await.is_none());
    }
}
