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
const PIGGYBACK_INTERVAL: Duration = Duration::from_millis(4);
/// A newer commit index is sent without entries once the last one was sent this long ago.
const COMMIT_WAIT: Duration = Duration::from_millis(6);
/// A deferred commit waits at least this long for entries. Commits are deferred only after entries have followed `STREAK_MIN` in a
/// row within this time, so fewer than 1 % wait in vain. If entries follow with probability p, a streak of n takes (p^-n - 1) / (1 - p)
/// commits on average, and then 1 / (1 - p) are deferred until one waits in vain. For n = 64 the sum is at least 175.
const ENTRIES_WAIT: Duration = Duration::from_millis(2);
const STREAK_MIN: u32 = 64;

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
    pub(crate) fn notify_read(&self) {
        self.readers.notify_one();
    }

    /// Registers a newly forwarded proposal. A commit index that is already deferred can be sent with its entry.
    pub(crate) fn register_proposer(self: Arc<Self>) -> Proposer {
        self.proposers.fetch_add(1, Ordering::SeqCst);
        Proposer(self)
    }

    /// Whether a proposer on the follower waits for a later commit index than `sent_commit`.
    fn awaits_commit_after(&self, sent_commit: Option<LogId>) -> bool {
        // The order matters: a proposer records its index before it is dropped.
        self.proposers.load(Ordering::SeqCst) > 0
            || sent_commit.map_or(0, |sent_commit| sent_commit.index)
                < self.proposed.load(Ordering::SeqCst)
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
        sent_commit: None,
        sent_at: None,
        deferred: None,
        timer: Box::pin(sleep_until(Instant::now())),
        commit_only_at: None,
        streak: 0,
    };
    Box::pin(unfold(paced, |mut paced| async move {
        let message = paced.next().await?;
        Some((message, paced))
    }))
}

/// Yields the requests whose responses matter. A commit-only request that follows acknowledged entries goes to `notify` instead, because
/// its response would cost both sides a wake-up, and delay the next entries by a round trip. If it is lost, the next heartbeat carries the
/// commit index.
pub(crate) fn split_notifications(
    messages: impl Stream<Item = Request> + Unpin,
    notify: impl Fn(&Request),
) -> impl Stream<Item = Request> + Unpin {
    // The stream is polled again only if the previous entries were acknowledged.
    let mut acknowledged = None;
    messages.filter(move |message| {
        let known = acknowledged.is_some() && message.prev_log_id == acknowledged;
        let needs_response = !(known && message.entries.is_empty());
        if needs_response {
            acknowledged = message.entries.last().map(|entry| entry.log_id);
        } else {
            notify(message);
        }
        std::future::ready(needs_response)
    })
}

struct Paced<S> {
    messages: S,
    commit_waiters: Arc<CommitWaiters>,
    ended: bool,
    /// The last commit index sent to the follower.
    sent_commit: Option<LogId>,
    sent_at: Option<Instant>,
    /// A deferred request without entries that has a newer commit index.
    deferred: Option<Request>,
    /// Reset only after it has fired, even if it then fires early, because resetting a timer can wake a thread.
    timer: Pin<Box<Sleep>>,
    /// When a commit index was first sent without entries. The next entries clear it.
    commit_only_at: Option<Instant>,
    /// The number of consecutive commits that entries followed in time.
    streak: u32,
}

impl<S: Stream<Item = Request> + Unpin> Paced<S> {
    async fn next(&mut self) -> Option<Request> {
        while !self.ended {
            let message = match self.deferred.take() {
                None => self.messages.next().await?,
                Some(deferred) => match self.wait(deferred).await {
                    Ok(message) => message,
                    Err(deferred) => return Some(self.mark_sent(deferred)),
                },
            };
            if let Some(message) = self.send_or_defer(message) {
                return Some(message);
            }
        }
        None
    }

    /// Returns the part of `message` to send now, if any, and defers the rest.
    fn send_or_defer(&mut self, mut message: Request) -> Option<Request> {
        if !message.entries.is_empty()
            && let Some(commit_only_at) = self.commit_only_at.take()
        {
            self.update_streak(commit_only_at.elapsed() <= ENTRIES_WAIT);
        }
        if message.leader_commit <= self.sent_commit {
            return Some(message);
        }
        let (due, last_entry) = match message.entries.last() {
            Some(last) => (PIGGYBACK_INTERVAL, Some(last.log_id)),
            None => (COMMIT_WAIT, None),
        };
        if self.commit_waiters.awaits_commit_after(self.sent_commit)
            || self.streak < STREAK_MIN
            || self.sent_at.is_none_or(|at| at.elapsed() >= due)
        {
            return Some(self.mark_sent(message));
        }
        let Some(last) = last_entry else {
            self.deferred = Some(message);
            return None;
        };
        self.deferred = Some(Request {
            vote: message.vote,
            prev_log_id: Some(last),
            leader_commit: message.leader_commit,
            entries: Vec::new(),
        });
        message.leader_commit = self.sent_commit;
        Some(message)
    }

    fn mark_sent(&mut self, message: Request) -> Request {
        let now = Instant::now();
        self.sent_commit = message.leader_commit;
        self.sent_at = Some(now);
        if message.entries.is_empty() {
            self.commit_only_at.get_or_insert(now);
        }
        message
    }

    fn update_streak(&mut self, in_time: bool) {
        self.streak = if in_time {
            self.streak.saturating_add(1)
        } else {
            0
        };
    }

    /// Waits for a request with entries, which supersedes the deferred one because it has the newest commit index. Returns the commit-only
    /// request as `Err` on timeout, or when a reader or proposer needs it.
    async fn wait(&mut self, mut deferred: Request) -> Result<Request, Request> {
        let earliest = Instant::now() + ENTRIES_WAIT;
        let until = self
            .sent_at
            .map_or(earliest, |at| earliest.max(at + COMMIT_WAIT));
        if self.timer.is_elapsed() {
            self.timer.as_mut().reset(until);
        }
        loop {
            // A fixed order keeps the simulation deterministic.
            tokio::select! {
                biased;
                () = self.commit_waiters.readers.notified() => {
                    self.streak = 0;
                    return Err(deferred);
                }
                next = self.messages.next() => match next {
                    Some(message) if message.entries.is_empty() => {
                        if self.commit_waiters.awaits_commit_after(self.sent_commit) {
                            return Err(message);
                        }
                        deferred = message;
                    }
                    Some(message) => {
                        self.update_streak(true);
                        return Ok(message);
                    }
                    None => {
                        self.ended = true;
                        return Err(deferred);
                    }
                },
                () = &mut self.timer => {
                    if self.timer.deadline() < until {
                        self.timer.as_mut().reset(until);
                        continue;
                    }
                    self.streak = 0;
                    return Err(deferred);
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
        async fn build_streak(&mut self, committed: u64, after: Duration) -> u64 {
            let last = committed + u64::from(STREAK_MIN);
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
    async fn back_to_back_writes_carry_the_commit_index_periodically() {
        let mut messages = Messages::new();
        let first = messages.build_streak(0, MS).await;
        let (mut sent_commit, mut sent_at, mut updates) = (first, Instant::now() - MS, 0);
        for committed in first..first + 1_000 {
            messages.send(1, committed);
            let (entries, commit, waited) = messages.next().await;
            assert_eq!((entries, waited), (1, Duration::ZERO));
            assert!(commit == sent_commit || commit == committed);
            if commit > sent_commit {
                (sent_commit, sent_at, updates) = (commit, Instant::now(), updates + 1);
            }
            assert!(sent_at.elapsed() < PIGGYBACK_INTERVAL);
            // The write is committed, and the next one comes.
            messages.send(0, committed + 1);
            messages.nothing_within(MS * 4 / 5).await;
        }
        assert_eq!(updates, 250);
    }

    #[tokio::test(start_paused = true)]
    async fn last_commit_is_sent_without_entries() {
        let mut messages = Messages::new();
        let first = messages.build_streak(0, MS).await;
        messages.send(1, first + 1);
        assert_eq!(messages.next().await, (1, first, Duration::ZERO));
        // openraft will not resend this commit index, because it was in the request above.
        assert_eq!(messages.next().await, (0, first + 1, COMMIT_WAIT - MS));
        messages.nothing_within(MS * 100).await;
        messages.send(2, first + 1);
        assert_eq!(messages.next().await, (2, first + 1, Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn commit_late_in_the_interval_still_waits_for_entries() {
        let mut messages = Messages::new();
        let first = messages.build_streak(0, MS).await;
        advance(COMMIT_WAIT - 2 * MS).await;
        messages.send(0, first + 1);
        assert_eq!(messages.next().await, (0, first + 1, ENTRIES_WAIT));
    }

    #[tokio::test(start_paused = true)]
    async fn infrequent_commits_are_not_deferred() {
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
    async fn commit_is_deferred_only_after_a_streak() {
        for (after, waits) in [
            (ENTRIES_WAIT, COMMIT_WAIT - ENTRIES_WAIT),
            (ENTRIES_WAIT + MS, Duration::ZERO),
        ] {
            let mut messages = Messages::new();
            let first = messages.build_streak(0, after).await;
            messages.send(0, first + 1);
            assert_eq!(messages.next().await, (0, first + 1, waits));
            // Any wait was in vain, so a new streak is needed.
            advance(COMMIT_WAIT).await;
            messages.send(1, first + 1);
            messages.next().await;
            let second = messages.build_streak(first + 1, after).await;
            messages.send(0, second + 1);
            assert_eq!(messages.next().await, (0, second + 1, waits));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn at_most_one_percent_of_commits_wait_in_vain() {
        // The percentage of commits that entries follow at once. The other entries arrive after the wait.
        for percent in [0, 50, 90, 97, 98, 99, 100] {
            let mut messages = Messages::new();
            let mut random = 1_u64;
            let (mut waited, mut saved) = (0, 0);
            for committed in 1..=100_000 {
                messages.send(0, committed);
                random = random
                    .wrapping_mul(6_364_136_223_846_793_005)
                    .wrapping_add(1);
                if (random >> 33) % 100 < percent {
                    // The commit is either sent, or deferred to the next entries.
                    saved += u32::from(messages.paced.next().now_or_never().is_none());
                    messages.send(1, committed);
                } else {
                    let started = Instant::now();
                    messages.next().await;
                    waited += u32::from(started.elapsed() > Duration::ZERO);
                    advance(PIGGYBACK_INTERVAL - MS).await;
                    messages.send(1, committed);
                }
                assert_eq!(messages.next().await.0, 1);
            }
            assert!(waited <= 1_000, "{percent}: {waited}");
            assert_eq!(saved > 50_000, percent >= 99, "{percent}: {saved}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn read_releases_a_current_or_upcoming_commit() {
        for before in [false, true] {
            let mut messages = Messages::new();
            let first = messages.build_streak(0, MS).await;
            let commit_waiters = messages.commit_waiters.clone();
            if before {
                commit_waiters.notify_read();
            }
            messages.send(0, first + 1);
            let later = async {
                sleep(MS).await;
                commit_waiters.notify_read();
            };
            let ((_, commit, waited), ()) = tokio::join!(messages.next(), later);
            assert_eq!(commit, first + 1);
            assert_eq!(waited, if before { Duration::ZERO } else { MS });
            // The following commits are not deferred either.
            messages.build_streak(first + 1, MS).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn commit_awaited_by_a_proposer_is_sent_at_once() {
        for already_deferred in [false, true] {
            let mut messages = Messages::new();
            let mut committed = messages.build_streak(0, MS).await;
            if already_deferred {
                committed += 1;
                messages.send(0, committed);
                messages.nothing_within(MS).await;
            }
            let _proposer = messages.commit_waiters.clone().register_proposer();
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
    async fn proposer_expedites_only_its_own_commit() {
        let mut messages = Messages::new();
        let own = messages.build_streak(0, MS).await + 1;
        // The guard is dropped before this follower's stream is polled.
        messages
            .commit_waiters
            .clone()
            .register_proposer()
            .committed(own);
        messages.send(0, own);
        assert_eq!(messages.next().await, (0, own, Duration::ZERO));
        messages.send(1, own);
        messages.next().await;
        messages.send(0, own + 1);
        assert_eq!(messages.next().await, (0, own + 1, COMMIT_WAIT));
    }

    #[tokio::test(start_paused = true)]
    async fn commit_after_acknowledged_entries_is_a_notification() {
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
        let requests = split_notifications(messages.paced, |commit| {
            notified.borrow_mut().push(index(commit))
        });
        let requests: Vec<_> = requests.map(|message| index(&message)).collect().await;
        assert_eq!(requests, [1, 2, 3, 6, 7]);
        assert_eq!(notified.take(), [4, 5]);
    }

    #[tokio::test(start_paused = true)]
    async fn deferred_commit_is_sent_before_the_stream_ends() {
        let mut messages = Messages::new();
        let first = messages.build_streak(0, MS).await;
        messages.send(1, first + 1);
        messages.next().await;
        let (closed, _) = unbounded_channel();
        messages.send = closed;
        assert_eq!(messages.next().await, (0, first + 1, Duration::ZERO));
        assert!(messages.paced.next().await.is_none());
    }
}
