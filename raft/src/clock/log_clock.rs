//! The arithmetic of the log's clock. Pure: monotonic and wall time are arguments.
//!
//! The leader's clock advances with its monotonic time and slews by at most 1 % towards the median of the members' wall clocks.
//! AppendEntries requests carry it to the followers, and the responses carry their wall clocks. A new leader continues from the last
//! value it received; after a restart it takes the later of the median and the last entry's stamp. The clock never goes back.

use std::collections::BTreeMap;

use crate::types::NodeId;

/// The clock slews by at most 1/100 of the elapsed time.
const SLEW_DIVISOR: i64 = 100;
/// A member's wall clock reading counts towards the median until it is this old.
const READING_MAX_AGE_US: u64 = 30_000_000;

/// If a term's clock was initialised from wall clocks, a member whose first reading arrives within this window can still step it forward.
const INITIAL_WINDOW_US: u64 = 30_000_000;

/// Monotonic time in microseconds since an origin that is local to the process.
pub(crate) type Monotonic = u64;

/// One server's view of the log's clock.
#[derive(Debug, Default)]
pub(crate) struct LogClock {
    /// The latest known value of a leader's clock.
    leader_clock: Option<Sample>,
    /// The latest wall clock reading of each other member.
    wall_clocks: BTreeMap<NodeId, Sample>,
    leading: Option<LeaderTerm>,
}

/// A clock's value at a point of monotonic time.
#[derive(Debug, Clone, Copy)]
struct Sample {
    us: u64,
    at: Monotonic,
}

impl Sample {
    fn now(&self, at: Monotonic) -> u64 {
        self.us + at.saturating_sub(self.at)
    }
}

#[derive(Debug)]
struct LeaderTerm {
    term: u64,
    clock: Sample,
    /// Set if no leader's clock was known, so that the term started from the wall clocks' median: the end of the initial window, and the
    /// number of clocks in that median.
    initial_window: Option<(Monotonic, usize)>,
}

impl LogClock {
    /// Records the clock in a leader's message.
    pub(crate) fn record_leader_clock(&mut self, clock_ms: u64, at: Monotonic) {
        let reading = Sample {
            us: clock_ms * 1_000,
            at,
        };
        // Messages can be reordered; the highest value is the newest.
        if self
            .leader_clock
            .is_none_or(|before| before.us < reading.us)
        {
            self.leader_clock = Some(reading);
        }
        self.leading = None;
    }

    /// Records the wall clock in a member's response.
    pub(crate) fn record_wall_clock(&mut self, member: NodeId, wall_ms: u64, at: Monotonic) {
        self.wall_clocks.insert(
            member,
            Sample {
                us: wall_ms * 1_000,
                at,
            },
        );
    }

    /// Drops the readings of former members.
    pub(crate) fn retain_members(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.wall_clocks.retain(|id, _| is_member(*id));
    }

    /// Advances and returns the clock as the leader of `term`, in milliseconds. `last_entry_ms` is the stamp of the last applied entry. An
    /// entry of this term must have been applied, so that it is at least every earlier leader's stamp.
    pub(crate) fn advance_as_leader(
        &mut self,
        term: u64,
        at: Monotonic,
        wall_ms: u64,
        last_entry_ms: u64,
    ) -> u64 {
        let (median, clocks) = self.median(at, wall_ms);
        let floor = last_entry_ms * 1_000;
        let (us, initial_window) = match &self.leading {
            Some(leading) if leading.term == term => {
                let us = slew(leading.clock, at, median);
                match leading.initial_window.filter(|(until, _)| at < *until) {
                    // The median of two clocks is the lower one, which may be the wrong one. A third clock decides.
                    Some((until, counted)) if clocks > counted => {
                        (us.max(median), Some((until, clocks)))
                    }
                    initial_window => (us, initial_window),
                }
            }
            _ => match self.leader_clock {
                Some(leader_clock) => (leader_clock.now(at), None),
                None => (median, Some((at + INITIAL_WINDOW_US, clocks))),
            },
        };
        let us = us.max(floor);
        let clock = Sample { us, at };
        self.leading = Some(LeaderTerm {
            term,
            clock,
            initial_window,
        });
        // If this server loses leadership and regains it, it continues from its own clock.
        self.leader_clock = Some(clock);
        us / 1_000
    }

    /// Estimates the clock on a follower. Good enough for a time inside an object, but not for stamping an entry.
    pub(crate) fn estimate(&self, at: Monotonic, wall_ms: u64, last_entry_ms: u64) -> u64 {
        let clock = self
            .leader_clock
            .map_or(wall_ms, |leader_clock| leader_clock.now(at) / 1_000);
        clock.max(last_entry_ms)
    }

    /// How far the wall clock is ahead of the log's clock. `None` until a leader's clock is known.
    pub(crate) fn offset_ms(&self, at: Monotonic, wall_ms: u64) -> Option<i64> {
        let leader_clock = self.leader_clock?.now(at) / 1_000;
        Some(wall_ms as i64 - leader_clock as i64)
    }

    /// Returns the median of the members' wall clocks, including this server's, and their number. An even number gives the lower median.
    fn median(&self, at: Monotonic, wall_ms: u64) -> (u64, usize) {
        let fresh = self
            .wall_clocks
            .values()
            .filter(|reading| at.saturating_sub(reading.at) <= READING_MAX_AGE_US);
        let mut wall_clocks: Vec<u64> = fresh.map(|reading| reading.now(at)).collect();
        wall_clocks.push(wall_ms * 1_000);
        wall_clocks.sort_unstable();
        (wall_clocks[(wall_clocks.len() - 1) / 2], wall_clocks.len())
    }
}

/// Advances the clock to `at`, and moves it towards `target` by at most the slew limit.
fn slew(clock: Sample, at: Monotonic, target: u64) -> u64 {
    let advanced = clock.now(at);
    let max_slew = at.saturating_sub(clock.at) as i64 / SLEW_DIVISOR;
    let offset = target as i64 - advanced as i64;
    advanced.saturating_add_signed(offset.clamp(-max_slew, max_slew))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;
    /// An arbitrary wall time.
    const T: u64 = 1_700_000_000_000;

    fn seconds(seconds: u64) -> Monotonic {
        seconds * 1_000_000
    }

    /// Each row makes the wall clocks of three members jump at 100 s, and checks the leader's clock 10 s later.
    #[test]
    fn jump_of_one_wall_clock_is_ignored() {
        let check = |leader_jump: i64, followers_jump: [i64; 2], want_ms: u64| {
            let mut clock = LogClock::default();
            let wall = |at: u64, jump: i64| {
                (T + at * 1_000).saturating_add_signed(if at >= 100 { jump } else { 0 })
            };
            let mut before = 0;
            let mut now = 0;
            for at in 0..=110 {
                for (id, jump) in [2, 3].into_iter().zip(followers_jump) {
                    clock.record_wall_clock(id, wall(at, jump), seconds(at));
                }
                now = clock.advance_as_leader(1, seconds(at), wall(at, leader_jump), 0);
                assert!(now >= before, "went back from {before} to {now}");
                before = now;
            }
            assert_eq!(
                now - T,
                want_ms,
                "leader {leader_jump}, followers {followers_jump:?}"
            );
        };
        let hour = HOUR_MS as i64;
        check(0, [0, 0], 110_000);
        check(hour, [0, 0], 110_000);
        check(-hour, [0, 0], 110_000);
        check(0, [hour, 0], 110_000);
        check(0, [0, -hour], 110_000);
        check(hour, [-hour, 0], 110_000);
        // When two of three agree, the clock slews towards them by 1 % of eleven one-second steps.
        check(0, [hour, hour], 110_110);
        check(-hour, [-hour, 0], 109_890);
        check(hour, [hour, hour], 110_110);
    }

    #[test]
    fn new_leader_continues_from_the_last_leader_clock() {
        // The server last hears the leader at 50 s and is elected at 53 s. Its own wall clock may be an hour off.
        let check = |wall_jump: i64, last_entry_ms: u64, want: u64| {
            let mut clock = LogClock::default();
            clock.record_leader_clock(T, seconds(50));
            let wall = (T + 3_000).saturating_add_signed(wall_jump);
            assert_eq!(
                clock.advance_as_leader(2, seconds(53), wall, last_entry_ms),
                want
            );
        };
        check(0, 0, T + 3_000);
        check(HOUR_MS as i64, 0, T + 3_000);
        check(-(HOUR_MS as i64), 0, T + 3_000);
        // An entry was stamped after the last message that this server received.
        check(0, T + 3_500, T + 3_500);
    }

    #[test]
    fn restart_uses_the_later_of_last_entry_and_median() {
        let check = |wall_clocks: [u64; 3], last_entry_ms: u64, want: u64| {
            let mut clock = LogClock::default();
            clock.record_wall_clock(2, wall_clocks[1], seconds(1));
            clock.record_wall_clock(3, wall_clocks[2], seconds(1));
            assert_eq!(
                clock.advance_as_leader(7, seconds(1), wall_clocks[0], last_entry_ms),
                want
            );
        };
        check([T, T, T], 0, T);
        check([T + HOUR_MS, T, T], T - 5, T);
        check([T - HOUR_MS, T, T], T - 5, T);
        check([T - HOUR_MS, T - HOUR_MS, T], T - 5, T - 5);
        check([T, T, T], T + 9, T + 9);
    }

    /// No leader's clock is known, the last entry is a day old, and the first member to respond, at 0 s, has a wrong clock.
    #[test]
    fn third_wall_clock_corrects_the_initial_median() {
        let check = |second_offset: i64, third_at: u64, want: u64| {
            let (mut clock, long_ago) = (LogClock::default(), T - 24 * HOUR_MS);
            clock.record_wall_clock(2, T.saturating_add_signed(second_offset), seconds(0));
            clock.advance_as_leader(7, seconds(0), T, long_ago);
            clock.record_wall_clock(3, T + third_at * 1_000, seconds(third_at));
            let now = clock.advance_as_leader(7, seconds(third_at), T + third_at * 1_000, long_ago);
            assert_eq!(now, want, "{second_offset}, {third_at}");
            // Later jumps of an hour no longer step the clock.
            clock.record_wall_clock(3, T + HOUR_MS, seconds(third_at));
            clock.record_wall_clock(2, T + HOUR_MS, seconds(third_at));
            assert_eq!(
                clock.advance_as_leader(7, seconds(third_at), T, long_ago),
                want
            );
        };
        let hour = HOUR_MS as i64;
        check(0, 2, T + 2_000);
        check(hour, 2, T + 2_000);
        check(-hour, 2, T + 2_000);
        // After the initial window the clock only slews.
        check(-hour, 30, T - HOUR_MS + 30_300);
    }

    #[test]
    fn reordered_messages_do_not_move_the_clock_back() {
        let mut clock = LogClock::default();
        clock.record_leader_clock(T + 200, seconds(1));
        clock.record_leader_clock(T + 100, seconds(1) + 1_000);
        assert_eq!(clock.estimate(seconds(1) + 1_000, 0, 0), T + 201);
    }

    #[test]
    fn reelected_leader_continues_from_the_previous_leader() {
        let mut clock = LogClock::default();
        assert_eq!(clock.advance_as_leader(1, seconds(0), T, 0), T);
        clock.record_leader_clock(T + 10_050, seconds(10));
        assert_eq!(
            clock.advance_as_leader(3, seconds(20), T + HOUR_MS, 0),
            T + 20_050
        );
    }

    #[test]
    fn offset_compares_wall_clock_with_leader_clock() {
        let mut clock = LogClock::default();
        assert_eq!(clock.offset_ms(seconds(1), T), None);
        clock.record_leader_clock(T, seconds(1));
        let check = |wall_jump: i64, want: i64| {
            let wall = (T + 4_000).saturating_add_signed(wall_jump);
            assert_eq!(clock.offset_ms(seconds(5), wall), Some(want));
        };
        check(0, 0);
        check(HOUR_MS as i64, HOUR_MS as i64);
        check(-(HOUR_MS as i64), -(HOUR_MS as i64));
    }

    #[test]
    fn median_ignores_removed_and_silent_members() {
        let mut clock = LogClock::default();
        clock.record_wall_clock(2, T + HOUR_MS, seconds(0));
        clock.record_wall_clock(3, T + HOUR_MS, seconds(0));
        let ahead = (T + HOUR_MS + 30_000) * 1_000;
        assert_eq!(clock.median(seconds(30), T), (ahead, 3));
        assert_eq!(clock.median(seconds(31), T), (T * 1_000, 1));
        clock.retain_members(|id| id == 2);
        assert_eq!(clock.wall_clocks.len(), 1);
    }
}
