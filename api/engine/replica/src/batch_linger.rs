//! Adaptive batching: after a commit, wait briefly for the same clients' next writes.
//!
//! Clients that write again as soon as they are answered would otherwise form two groups, each waiting for the other's entry, which
//! doubles the number of entries.

use eventstore::Entry;
use std::time::Duration;
use tokio::time::Instant;

/// Linger only after an entry with at least this many proposals.
const LINGER_PROPOSALS_MIN: usize = 4;
/// The wait is half of the entry's commit time, within these bounds. With slow disks a follower's clients learn of a commit late, and
/// with a fixed short wait the leader's clients would win every race for an object.
const LINGER_MIN: Duration = Duration::from_millis(5);
const LINGER_MAX: Duration = Duration::from_millis(100);
/// From this many clients on, the slowest quarter is not awaited: it is served while the others' entry is synced and the CPUs are idle.
/// With fewer clients the extra entries cost more than that gains.
const STRAGGLERS_FROM: usize = 32;
/// The longest back-off, in entries, after the clients did not return.
const BACKOFF_ENTRIES_MAX: u32 = 31;

/// A committed entry.
#[derive(Default)]
pub(crate) struct Appended {
    /// Its number of proposals.
    pub count: usize,
    /// Whether any of them had lost a race before.
    pub contended: bool,
    pub took: Duration,
}

pub(crate) struct BatchLinger {
    /// The queue's length at the last commit, and its length once all awaited clients have returned.
    queued_at_commit: usize,
    target: usize,
    /// The end of the current wait.
    pub until: Instant,
    /// Entries left to send without lingering, and the length of the last such back-off, which doubles with each miss.
    backoff_left: u32,
    backoff: u32,
}

impl BatchLinger {
    pub fn new() -> Self {
        Self {
            queued_at_commit: 0,
            target: 0,
            until: Instant::now(),
            backoff_left: 0,
            backoff: 0,
        }
    }

    /// Records that an entry was committed while `waiting` other proposals were queued.
    pub fn committed(
        &mut self,
        Appended {
            count,
            contended,
            took,
        }: Appended,
        waiting: usize,
        now: Instant,
    ) {
        self.target = 0;
        if self.backoff_left > 0 {
            self.backoff_left -= 1;
        } else if count >= LINGER_PROPOSALS_MIN {
            let all = waiting + count;
            // Under contention, a client that is always one entry late would never win.
            let stragglers = if all >= STRAGGLERS_FROM && !contended {
                all / 4
            } else {
                0
            };
            self.queued_at_commit = waiting;
            self.target = (all - stragglers).min(Entry::MAX_PROPOSALS).max(waiting);
            self.until = now + (took / 2).clamp(LINGER_MIN, LINGER_MAX);
        }
    }

    /// Whether to hold the next entry back for more proposals. Never while an entry is in flight, which delays the next one anyway.
    pub fn should_wait(&self, waiting: usize, in_flight: usize, now: Instant) -> bool {
        in_flight == 0 && waiting < self.target && now < self.until
    }

    /// Records that the next entry is sent with `waiting` proposals.
    pub fn sent(&mut self, waiting: usize) {
        if self.target == 0 {
            return;
        }
        let wanted = self.target - self.queued_at_commit;
        let returned = waiting.saturating_sub(self.queued_at_commit);
        self.backoff = if 4 * returned >= 3 * wanted {
            0
        } else {
            (2 * self.backoff + 1).min(BACKOFF_ENTRIES_MAX)
        };
        self.backoff_left = self.backoff;
        self.target = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn appended(count: usize) -> Appended {
        Appended {
            count,
            ..Appended::default()
        }
    }

    #[tokio::test]
    async fn lingers_briefly_after_a_commit() {
        const FULL: usize = Entry::MAX_PROPOSALS;
        let [min, max] = [LINGER_MIN, LINGER_MAX].map(|wait| wait.as_millis() as u64);
        // (commit time of the last entry in ms, ms since that commit, whether to linger)
        for (took, since, should_wait) in [
            (1, min - 1, true),
            (1, min, false),
            (30, 14, true),
            (30, 15, false),
            (5_000, max - 1, true),
            (5_000, max, false),
        ] {
            let (mut linger, now) = (BatchLinger::new(), Instant::now());
            let took = Duration::from_millis(took);
            linger.committed(
                Appended {
                    took,
                    ..appended(10)
                },
                0,
                now,
            );
            let since = Duration::from_millis(since);
            assert_eq!(
                linger.should_wait(9, 0, now + since),
                should_wait,
                "{took:?}, {since:?}"
            );
        }
        // (proposals in the last entry, queued at its commit, queued now, entries in flight, whether to linger)
        for (count, others, waiting, in_flight, should_wait) in [
            // A single writer is never delayed.
            (1, 0, 1, 0, false),
            (LINGER_PROPOSALS_MIN - 1, 0, 1, 0, false),
            (LINGER_PROPOSALS_MIN, 0, 1, 0, true),
            (LINGER_PROPOSALS_MIN, 0, LINGER_PROPOSALS_MIN, 0, false),
            (10, 20, 29, 0, true),
            (10, 20, 30, 0, false),
            (10, 20, 29, 1, false),
            // The next entry is already full.
            (FULL, 30, FULL, 0, false),
        ] {
            let (mut linger, now) = (BatchLinger::new(), Instant::now());
            linger.committed(appended(count), others, now);
            assert_eq!(
                linger.should_wait(waiting, in_flight, now),
                should_wait,
                "{count}, {others}; {waiting}, {in_flight}"
            );
        }
    }

    #[tokio::test]
    async fn stragglers_are_waited_for_only_where_writers_race() {
        // (proposals in the last entry, queued at its commit, contended, size of the next entry)
        for (count, others, contended, sent) in [
            (STRAGGLERS_FROM - 1, 0, false, STRAGGLERS_FROM - 1),
            (48, 16, false, 48),
            (48, 16, true, 64),
            (4, 60, false, 60),
        ] {
            let (mut linger, now) = (BatchLinger::new(), Instant::now());
            linger.committed(
                Appended {
                    contended,
                    ..appended(count)
                },
                others,
                now,
            );
            let first = (others..).find(|waiting| !linger.should_wait(*waiting, 0, now));
            assert_eq!(first, Some(sent), "{count}, {others}, {contended}");
            linger.sent(sent);
            assert_eq!(linger.backoff_left, 0, "all awaited clients returned");
        }
    }

    #[tokio::test]
    async fn backs_off_when_clients_do_not_return() {
        let (mut linger, now) = (BatchLinger::new(), Instant::now());
        // Commits entries of ten proposals, of whose clients `returned` write again. Gives the entries after which the queue lingered.
        let mut waits = |entries: usize, returned: usize| -> Vec<usize> {
            let mut waited = Vec::new();
            for entry in 0..entries {
                linger.committed(appended(10), 5, now);
                if linger.should_wait(6, 0, now) {
                    waited.push(entry);
                }
                linger.sent(5 + returned);
            }
            waited
        };
        assert_eq!(waits(80, 2), [0, 2, 6, 14, 30, 62]);
        // Lingering is tried again within the longest back-off, and continues as long as the clients return.
        let waited = waits(40, 8);
        assert_eq!(waited, (waited[0]..40).collect::<Vec<_>>());
        assert!(waited[0] <= BACKOFF_ENTRIES_MAX as usize);
    }
}
