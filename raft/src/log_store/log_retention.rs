//! Delays purging the log while a follower still needs it.
//!
//! A follower that is receiving a snapshot needs the entries written meanwhile, or it would need one snapshot after another. A follower
//! that was down briefly should catch up from the log. Retention is bounded in bytes, so that a dead follower cannot fill the disk.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::LogSize;
use crate::types::NodeId;

/// The log retained for a snapshot's receiver is a tenth of the snapshot's size, because a larger transfer takes longer. It is clamped,
/// because each entry takes memory and a start after a crash reads the whole log.
const SNAPSHOT_SIZE_DIVISOR: u64 = 10;
const SNAPSHOT_RETENTION_MIN: u64 = 1 << 30;
const SNAPSHOT_RETENTION_MAX: u64 = 4 << 30;

pub(crate) struct LogRetention {
    /// The most bytes of log retained for a follower that lags or is down.
    lagging_bytes: u64,
    holds: Mutex<BTreeMap<NodeId, Hold>>,
    /// The index after which the copy for this server's own rebuild needs all entries.
    rebuild: Mutex<Option<u64>>,
}

/// The part of the log that one follower still needs.
struct Hold {
    /// The follower has the log up to this index, or will have it from a snapshot. It needs all later entries.
    index: u64,
    /// If the later entries exceed this many bytes, none are retained for the follower.
    bytes_max: u64,
}

impl LogRetention {
    pub(crate) fn new(lagging_bytes: u64) -> Self {
        Self {
            lagging_bytes,
            holds: Mutex::default(),
            rebuild: Mutex::default(),
        }
    }

    /// Records that `receiver` is being sent a snapshot up to index `snapshot`. After a failed transfer, only the entries after the latest
    /// snapshot are needed.
    pub(crate) fn start_snapshot(&self, receiver: NodeId, snapshot: u64) {
        let mut holds = self.lock();
        // Until its size is known, assume that it is as large as the previous snapshot.
        let before = holds.get(&receiver).map_or(0, |hold| hold.bytes_max);
        let hold = Hold {
            index: snapshot,
            bytes_max: before.max(SNAPSHOT_RETENTION_MIN),
        };
        holds.insert(receiver, hold);
    }

    /// Records the size of the snapshot that `receiver` is being sent.
    pub(crate) fn set_snapshot_size(&self, receiver: NodeId, snapshot_bytes: u64) {
        if let Some(hold) = self.lock().get_mut(&receiver) {
            hold.bytes_max = (snapshot_bytes / SNAPSHOT_SIZE_DIVISOR)
                .clamp(SNAPSHOT_RETENTION_MIN, SNAPSHOT_RETENTION_MAX);
        }
    }

    /// Retains the entries after `index` for this server's own rebuild, or ends that.
    pub(crate) fn retain_for_rebuild(&self, index: Option<u64>) {
        *self.rebuild.lock().unwrap_or_else(PoisonError::into_inner) = index;
    }

    /// The index up to which the log can be purged now, or `None` if a follower still needs it.
    ///
    /// `wanted` runs from the last purge point to the desired one. `followers` has each follower's match index, once it is known, and is
    /// empty unless this server leads. `free` gives the disk space available for retention, and `after` the size of the log after an index.
    /// A snapshot's receiver returns to the ordinary limit once it has nearly caught up.
    pub(crate) fn purge_limit(
        &self,
        wanted: Range<u64>,
        keep: LogSize,
        free: impl Fn() -> u64,
        followers: &BTreeMap<NodeId, Option<u64>>,
        after: impl Fn(u64) -> LogSize,
    ) -> Option<u64> {
        let mut holds = self.lock();
        holds.retain(|follower, _| followers.contains_key(follower));
        for (follower, matched) in followers {
            // Assume that a follower that has not responded to this leader yet has everything up to the last purge.
            let hold = holds.entry(*follower).or_insert(Hold {
                index: matched.unwrap_or(wanted.start),
                bytes_max: self.lagging_bytes,
            });
            hold.index = hold.index.max(matched.unwrap_or(0));
            let lag = after(hold.index);
            let caught_up = lag.entries <= keep.entries && lag.bytes <= keep.bytes;
            if caught_up && *matched == Some(hold.index) {
                hold.bytes_max = self.lagging_bytes;
            }
        }
        let is_kept = |hold: &&Hold| {
            let bytes = after(hold.index).bytes;
            wanted.contains(&hold.index) && bytes <= hold.bytes_max && bytes <= free()
        };
        let rebuild = *self.rebuild.lock().unwrap_or_else(PoisonError::into_inner);
        let rebuild = rebuild.map(|index| Hold {
            index,
            bytes_max: SNAPSHOT_RETENTION_MAX,
        });
        let needed = holds
            .values()
            .chain(&rebuild)
            .filter(is_kept)
            .map(|hold| hold.index)
            .min();
        let upto = needed.unwrap_or(wanted.end);
        // A follower that always lags must not pin the whole log. Purge behind it in batches, not after each entry that it receives.
        let freed = after(wanted.start).bytes.saturating_sub(after(upto).bytes);
        if needed.is_some() && freed <= keep.bytes {
            return None;
        }
        let loses_entries = |hold: &Hold| (wanted.start..upto).contains(&hold.index);
        for (follower, hold) in holds.iter().filter(|(_, hold)| loses_entries(hold)) {
            tracing::warn!(
                follower,
                bytes = after(hold.index).bytes,
                "purging log entries that a lagging follower still needs; it may need a snapshot"
            );
        }
        Some(upto)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Hold>> {
        self.holds.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const FOLLOWER: NodeId = 2;
    const KEEP: LogSize = LogSize {
        entries: 10,
        bytes: 100 * MIB,
    };

    /// A log of entries of 1 MiB, of which one follower lacks some.
    struct Log {
        retention: LogRetention,
        /// The last purged index.
        purged: u64,
        free: u64,
    }

    impl Log {
        fn new(lagging_bytes: u64) -> Self {
            Self {
                retention: LogRetention::new(lagging_bytes),
                purged: 0,
                free: u64::MAX,
            }
        }

        /// Arguments: the follower's match index, the desired purge point, the last index, and the expected purge point.
        fn check(&mut self, matched: Option<u64>, upto: u64, last: u64, limit: Option<u64>) {
            let (purged, free) = (self.purged, self.free);
            let after = |index: u64| LogSize {
                entries: last - index,
                bytes: MIB * (last - index.max(purged)),
            };
            let followers = BTreeMap::from([(FOLLOWER, matched)]);
            let retention = &self.retention;
            let found = retention.purge_limit(purged..upto, KEEP, || free, &followers, after);
            assert_eq!(found, limit, "{matched:?} {upto} {last}");
            self.purged = found.unwrap_or(purged);
        }
    }

    #[test]
    fn log_is_retained_until_the_snapshot_receiver_catches_up() {
        let mut log = Log::new(0);
        log.check(Some(0), 100, 110, Some(100));
        log.retention.start_snapshot(FOLLOWER, 110);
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
    fn retention_depends_on_snapshot_size_and_free_space() {
        // The snapshot's size in GiB, if known, and the most log retained after it in MiB.
        let rows = [
            (None, 1_024),
            (Some(5), 1_024),
            (Some(20), 2_048),
            (Some(100), 4_096),
        ];
        for (gib, max_mib) in rows {
            let mut log = Log::new(0);
            log.retention.start_snapshot(FOLLOWER, 0);
            if let Some(gib) = gib {
                log.retention.set_snapshot_size(FOLLOWER, gib << 30);
            }
            log.check(None, max_mib - 10, max_mib, None);
            // The same snapshot is resent after a failed transfer.
            log.retention.start_snapshot(FOLLOWER, 0);
            log.check(None, max_mib - 10, max_mib, None);
            log.check(None, max_mib, max_mib + 1, Some(max_mib));
        }
        let mut log = Log::new(0);
        log.free = 500 * MIB;
        log.retention.start_snapshot(FOLLOWER, 0);
        log.check(None, 490, 500, None);
        log.check(None, 490, 501, Some(490));
    }

    #[test]
    fn log_is_retained_for_a_rebuild_within_bounds() {
        let mut log = Log::new(0);
        log.retention.retain_for_rebuild(Some(50));
        log.check(Some(510), 500, 510, None);
        log.check(Some(4_146), 4_100, 4_146, None);
        log.check(Some(4_147), 4_100, 4_147, Some(4_100));
        log.retention.retain_for_rebuild(Some(4_150));
        log.check(Some(4_510), 4_500, 4_510, None);
        log.retention.retain_for_rebuild(None);
        log.check(Some(4_510), 4_500, 4_510, Some(4_500));
    }

    #[test]
    fn retention_for_a_down_follower_is_bounded() {
        let mut log = Log::new(512 * MIB);
        log.check(Some(50), 500, 562, None);
        log.check(Some(50), 500, 563, Some(500));
        // The log is short again, but the follower can no longer catch up from it.
        log.check(Some(50), 600, 610, Some(600));
        log.retention.start_snapshot(FOLLOWER, 610);
        log.check(Some(50), 650, 660, None);
        log.check(Some(655), 650, 660, Some(650));
        // The follower lags again, but makes progress.
        log.check(Some(655), 800, 810, None);
        log.check(Some(790), 800, 810, Some(790));
        log.check(Some(790), 1_200, 1_303, Some(1_200));
    }

    #[test]
    fn unknown_match_index_retains_the_remaining_log() {
        let mut log = Log::new(512 * MIB);
        log.purged = 100;
        log.check(None, 600, 612, None);
        log.check(None, 600, 613, Some(600));
        log.check(None, 700, 710, Some(700));
        log.check(Some(720), 750, 760, None);
        // Another server is the leader.
        let no_followers = BTreeMap::new();
        let limit = log
            .retention
            .purge_limit(700..750, KEEP, || 0, &no_followers, |_| KEEP);
        assert_eq!(limit, Some(750));
    }
}
