//! Delays purging the log while a follower still needs it.
//!
//! A follower that is receiving a snapshot needs the entries written meanwhile, or it would need one snapshot after another. A follower
//! that was down briefly should catch up from the log. Retention is bounded in bytes, so that a dead follower cannot fill the disk.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::Keep;
use crate::types::NodeId;

/// What may stay behind a snapshot that is being sent, in bytes of log: a part of its size, for a large one travels long, within these bounds.
/// Each entry takes memory, and the start after a kill reads all of it.
const SENT_PART: u64 = 10;
const SENT_BYTES_MIN: u64 = 1 << 30;
const SENT_BYTES_MAX: u64 = 4 << 30;

pub(crate) struct LogRetention {
    /// What may stay for one that lags or is away, in bytes of log behind what it has.
    away_bytes: u64,
    needs: Mutex<BTreeMap<NodeId, Need>>,
}

/// What a follower needs of the log.
struct Need {
    /// All behind this index: up to here it has it, or will have it by a snapshot.
    has: u64,
    /// With more than this behind it, nothing is kept for it.
    bytes_max: u64,
}

impl LogRetention {
    pub(crate) fn new(away_bytes: u64) -> Self {
        Self {
            away_bytes,
            needs: Mutex::default(),
        }
    }

    /// A server is being sent a snapshot up to here. One that is sent another, after a try that failed, needs no more than what is behind that.
    pub(crate) fn send(&self, receiver: NodeId, snapshot: u64) {
        let mut needs = self.lock();
        // Until its size is known, it is taken to be as large as the one before.
        let before = needs.get(&receiver).map_or(0, |need| need.bytes_max);
        let need = Need {
            has: snapshot,
            bytes_max: before.max(SENT_BYTES_MIN),
        };
        needs.insert(receiver, need);
    }

    /// How large that snapshot is.
    pub(crate) fn sized(&self, receiver: NodeId, snapshot_bytes: u64) {
        if let Some(need) = self.lock().get_mut(&receiver) {
            need.bytes_max = (snapshot_bytes / SENT_PART).clamp(SENT_BYTES_MIN, SENT_BYTES_MAX);
        }
    }

    /// Up to where the log can go now. None: somebody needs it. `what`: from where it was cut off last, up to where it is to be. `followers`: up
    /// to where each has it, once it has told this leader; nobody where another leads. `free`: what may be kept, in bytes. `after`: what of the
    /// log lies behind an index. Who was sent a snapshot and has as good as all of it needs no more than anybody.
    pub(crate) fn purge_limit(
        &self,
        what: Range<u64>,
        keep: Keep,
        free: impl Fn() -> u64,
        followers: &BTreeMap<NodeId, Option<u64>>,
        after: impl Fn(u64) -> Keep,
    ) -> Option<u64> {
        let mut needs = self.lock();
        needs.retain(|follower, _| followers.contains_key(follower));
        for (follower, matched) in followers {
            // One that has not answered this leader yet may have all that was cut off.
            let need = needs.entry(*follower).or_insert(Need {
                has: matched.unwrap_or(what.start),
                bytes_max: self.away_bytes,
            });
            need.has = need.has.max(matched.unwrap_or(0));
            let behind = after(need.has);
            let is_level = behind.entries <= keep.entries && behind.bytes <= keep.bytes;
            if is_level && *matched == Some(need.has) {
                need.bytes_max = self.away_bytes;
            }
        }
        let is_kept = |need: &&Need| {
            let bytes = after(need.has).bytes;
            what.contains(&need.has) && bytes <= need.bytes_max && bytes <= free()
        };
        let needed = needs.values().filter(is_kept).map(|need| need.has).min();
        let upto = needed.unwrap_or(what.end);
        // Who lags for good must not keep all of it. A piece at a time, and not each entry that arrives there.
        let goes = after(what.start).bytes.saturating_sub(after(upto).bytes);
        if needed.is_some() && goes <= keep.bytes {
            return None;
        }
        let is_cut_off = |need: &Need| (what.start..upto).contains(&need.has);
        for (follower, need) in needs.iter().filter(|(_, need)| is_cut_off(need)) {
            tracing::warn!(
                follower,
                bytes = after(need.has).bytes,
                "purging log entries that a lagging follower still needs; it may need a snapshot"
            );
        }
        Some(upto)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Need>> {
        self.needs.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const FOLLOWER: NodeId = 2;
    const KEEP: Keep = Keep {
        entries: 10,
        bytes: 100 * MIB,
    };

    /// A log of entries of 1 MiB, of which one follower lacks some.
    struct Log {
        retention: LogRetention,
        /// Up to where it was cut off.
        gone: u64,
        free: u64,
    }

    impl Log {
        fn new(away_bytes: u64) -> Self {
            Self {
                retention: LogRetention::new(away_bytes),
                gone: 0,
                free: u64::MAX,
            }
        }

        /// `matched`: what the follower has, if it has said so; `upto`: what is to go; `last`: where the log ends; `cut`: what goes.
        fn check(&mut self, matched: Option<u64>, upto: u64, last: u64, cut: Option<u64>) {
            let (gone, free) = (self.gone, self.free);
            let after = |index: u64| Keep {
                entries: last - index,
                bytes: MIB * (last - index.max(gone)),
            };
            let followers = BTreeMap::from([(FOLLOWER, matched)]);
            let retention = &self.retention;
            let found = retention.purge_limit(gone..upto, KEEP, || free, &followers, after);
            assert_eq!(found, cut, "{matched:?} {upto} {last}");
            self.gone = found.unwrap_or(gone);
        }
    }

    #[test]
    fn the_log_stays_until_the_receiver_of_a_snapshot_has_it() {
        let mut log = Log::new(0);
        log.check(Some(0), 100, 110, Some(100));
        log.retention.send(FOLLOWER, 110);
        // It travels.
        log.check(Some(3), 150, 160, None);
        log.check(Some(3), 500, 510, None);
        // It is there, and what is behind it goes to the receiver by and by.
        log.check(Some(110), 500, 510, None);
        log.check(Some(250), 500, 510, Some(250));
        log.check(Some(350), 500, 510, None);
        log.check(Some(499), 500, 510, Some(499));
        log.check(Some(500), 600, 610, None);
        // From now on it is one like any other.
        log.check(Some(600), 600, 610, Some(600));
        log.check(Some(600), 650, 660, Some(650));
    }

    #[test]
    fn how_much_stays_goes_by_the_size_of_the_snapshot_and_by_what_is_free() {
        // its size in GiB, once that is known; what stays behind it at most, in MiB
        let rows = [
            (None, 1_024),
            (Some(5), 1_024),
            (Some(20), 2_048),
            (Some(100), 4_096),
        ];
        for (gib, most) in rows {
            let mut log = Log::new(0);
            log.retention.send(FOLLOWER, 0);
            if let Some(gib) = gib {
                log.retention.sized(FOLLOWER, gib << 30);
            }
            log.check(None, most - 10, most, None);
            // The same is sent once more, after a try that failed.
            log.retention.send(FOLLOWER, 0);
            log.check(None, most - 10, most, None);
            log.check(None, most, most + 1, Some(most));
        }
        let mut log = Log::new(0);
        log.free = 500 * MIB;
        log.retention.send(FOLLOWER, 0);
        log.check(None, 490, 500, None);
        log.check(None, 490, 501, Some(490));
    }

    #[test]
    fn who_is_away_finds_the_log_up_to_a_bound_and_then_needs_a_snapshot() {
        let mut log = Log::new(512 * MIB);
        log.check(Some(50), 500, 562, None);
        log.check(Some(50), 500, 563, Some(500));
        // For good: the log is short again, and of no use to it.
        log.check(Some(50), 600, 610, Some(600));
        log.retention.send(FOLLOWER, 610);
        log.check(Some(50), 650, 660, None);
        log.check(Some(655), 650, 660, Some(650));
        // It lags again, and gets on.
        log.check(Some(655), 800, 810, None);
        log.check(Some(790), 800, 810, Some(790));
        log.check(Some(790), 1_200, 1_303, Some(1_200));
    }

    #[test]
    fn who_has_not_answered_a_new_leader_may_need_all_that_is_left() {
        let mut log = Log::new(512 * MIB);
        log.gone = 100;
        log.check(None, 600, 612, None);
        log.check(None, 600, 613, Some(600));
        log.check(None, 700, 710, Some(700));
        log.check(Some(720), 750, 760, None);
        // Another leads.
        let nobody = BTreeMap::new();
        let cut = log
            .retention
            .purge_limit(700..750, KEEP, || 0, &nobody, |_| KEEP);
        assert_eq!(cut, Some(750));
    }
}
