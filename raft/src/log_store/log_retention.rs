//! Delays purging the log while a follower still needs it.
//!
//! A follower that is receiving a snapshot needs the entries written meanwhile, or it would need one snapshot after another. A follower
//! that was down briefly should catch up from the log. Retention is bounded in bytes, so that a dead follower cannot fill the disk.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::Keep;
use crate::types::NodeId;

/// The log retained for a snapshot's receiver is a tenth of the snapshot's size, because a larger transfer takes longer. It is clamped,
/// because each entry takes memory and a start after a crash reads the whole log.
const SENT_PART: u64 = 10;
const SENT_BYTES_MIN: u64 = 1 << 30;
const SENT_BYTES_MAX: u64 = 4 << 30;

pub(crate) struct LogRetention {
    /// The most bytes of log retained for a follower that lags or is down.
    away_bytes: u64,
    needs: Mutex<BTreeMap<NodeId, Need>>,
}

/// The part of the log that one follower still needs.
struct Need {
    /// The follower has the log up to this index, or will have it from a snapshot. It needs all later entries.
    has: u64,
    /// If the later entries exceed this many bytes, none are retained for the follower.
    bytes_max: u64,
}

impl LogRetention {
    pub(crate) fn new(away_bytes: u64) -> Self {
        Self {
            away_bytes,
            needs: Mutex::default(),
        }
    }

    /// Records that `receiver` is being sent a snapshot up to index `snapshot`. After a failed transfer, only the entries after the latest
    /// snapshot are needed.
    pub(crate) fn send(&self, receiver: NodeId, snapshot: u64) {
        let mut needs = self.lock();
        // Until its size is known, assume that it is as large as the previous snapshot.
        let before = needs.get(&receiver).map_or(0, |need| need.bytes_max);
        let need = Need {
            has: snapshot,
            bytes_max: before.max(SENT_BYTES_MIN),
        };
        needs.insert(receiver, need);
    }

    /// Records the size of the snapshot that `receiver` is being sent.
    pub(crate) fn sized(&self, receiver: NodeId, snapshot_bytes: u64) {
        if let Some(need) = self.lock().get_mut(&receiver) {
            need.bytes_max = (snapshot_bytes / SENT_PART).clamp(SENT_BYTES_MIN, SENT_BYTES_MAX);
        }
    }

    /// The index up to which the log can be purged now, or `None` if a follower still needs it.
    ///
    /// `wanted` runs from the last purge point to the desired one. `followers` has each follower's match index, once it is known, and is
    /// empty unless this server leads. `free` gives the disk space available for retention, and `after` the size of the log after an index.
    /// A snapshot's receiver returns to the ordinary limit once it has nearly caught up.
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
            // Assume that a follower that has not responded to this leader yet has everything up to the last purge.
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
        // A follower that always lags must not pin the whole log. Purge behind it in batches, not after each entry that it receives.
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
        /// The last purged index.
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

        /// Arguments: the follower's match index, the desired purge point, the last index, and the expected purge point.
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
        // The snapshot is in transit.
        log.check(Some(3), 150, 160, None);
        log.check(Some(3), 500, 510, None);
        // The snapshot is installed, and the receiver gradually catches up.
        log.check(Some(110), 500, 510, None);
        log.check(Some(250), 500, 510, Some(250));
        log.check(Some(350), 500, 510, None);
        log.check(Some(499), 500, 510, Some(499));
        log.check(Some(500), 600, 610, None);
        // From now on the ordinary limit applies.
        log.check(Some(600), 600, 610, Some(600));
        log.check(Some(600), 650, 660, Some(650));
    }

    #[test]
    fn how_much_stays_goes_by_the_size_of_the_snapshot_and_by_what_is_free() {
        // The snapshot's size in GiB, if known, and the most log retained after it in MiB.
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
            // The same snapshot is resent after a failed transfer.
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
        // The log is short again, but the follower can no longer catch up from it.
        log.check(Some(50), 600, 610, Some(600));
        log.retention.send(FOLLOWER, 610);
        log.check(Some(50), 650, 660, None);
        log.check(Some(655), 650, 660, Some(650));
        // The follower lags again, but makes progress.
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
        // Another server is the leader.
        let nobody = BTreeMap::new();
        let cut = log
            .retention
            .purge_limit(700..750, KEEP, || 0, &nobody, |_| KEEP);
        assert_eq!(cut, Some(750));
    }
}
