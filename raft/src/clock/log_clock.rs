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
const BEGINNING_US: u64 = 30_000_000;

/// Monotonic time in microseconds since an origin that is local to the process.
pub(crate) type Monotonic = u64;

/// One server's view of the log's clock.
#[derive(Debug, Default)]
pub(crate) struct LogClock {
    /// The latest known value of a leader's clock.
    heard: Option<Sample>,
    /// The latest wall clock reading of each other member.
    walls: BTreeMap<NodeId, Sample>,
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
    began_by: Option<(Monotonic, usize)>,
}

impl LogClock {
    /// Records the clock in a leader's message.
    pub(crate) fn heard(&mut self, clock_ms: u64, at: Monotonic) {
        let reading = Sample {
            us: clock_ms * 1_000,
            at,
        };
        // Messages can be reordered; the highest value is the newest.
        if self.heard.is_none_or(|before| before.us < reading.us) {
            self.heard = Some(reading);
        }
        self.leading = None;
    }

    /// Records the wall clock in a member's response.
    pub(crate) fn answered(&mut self, member: NodeId, wall_ms: u64, at: Monotonic) {
        self.walls.insert(
            member,
            Sample {
                us: wall_ms * 1_000,
                at,
            },
        );
    }

    /// Drops the readings of former members.
    pub(crate) fn members(&mut self, members: impl Fn(NodeId) -> bool) {
        self.walls.retain(|id, _| members(*id));
    }

    /// Advances and returns the clock as the leader of `term`, in milliseconds. `last_entry_ms` is the stamp of the last applied entry. An
    /// entry of this term must have been applied, so that it is at least every earlier leader's stamp.
    pub(crate) fn lead(
        &mut self,
        term: u64,
        at: Monotonic,
        wall_ms: u64,
        last_entry_ms: u64,
    ) -> u64 {
        let (median, clocks) = self.median(at, wall_ms);
        let floor = last_entry_ms * 1_000;
        let (us, began_by) = match &self.leading {
            Some(leading) if leading.term == term => {
                let us = slew(leading.clock, at, median);
                match leading.began_by.filter(|(until, _)| at < *until) {
                    // The median of two clocks is the lower one, which may be the wrong one. A third clock decides.
                    Some((until, by)) if clocks > by => (us.max(median), Some((until, clocks))),
                    began_by => (us, began_by),
                }
            }
            _ => match self.heard {
                Some(heard) => (heard.now(at), None),
                None => (median, Some((at + BEGINNING_US, clocks))),
            },
        };
        let us = us.max(floor);
        let clock = Sample { us, at };
        self.leading = Some(LeaderTerm {
            term,
            clock,
            began_by,
        });
        // If this server loses leadership and regains it, it continues from its own clock.
        self.heard = Some(clock);
        us / 1_000
    }

    /// Estimates the clock on a follower. Good enough for a time inside an object, but not for stamping an entry.
    pub(crate) fn estimate(&self, at: Monotonic, wall_ms: u64, last_entry_ms: u64) -> u64 {
        let clock = self.heard.map_or(wall_ms, |heard| heard.now(at) / 1_000);
        clock.max(last_entry_ms)
    }

    /// How far the wall clock is ahead of the log's clock. `None` until a leader's clock is known.
    pub(crate) fn off_ms(&self, at: Monotonic, wall_ms: u64) -> Option<i64> {
        let heard = self.heard?.now(at) / 1_000;
        Some(wall_ms as i64 - heard as i64)
    }

    /// Returns the median of the members' wall clocks, including this server's, and their number. An even number gives the lower median.
    fn median(&self, at: Monotonic, wall_ms: u64) -> (u64, usize) {
        let fresh = self
            .walls
            .values()
            .filter(|reading| at.saturating_sub(reading.at) <= READING_MAX_AGE_US);
        let mut walls: Vec<u64> = fresh.map(|reading| reading.now(at)).collect();
        walls.push(wall_ms * 1_000);
        walls.sort_unstable();
        (walls[(walls.len() - 1) / 2], walls.len())
    }
}

/// Advances the clock to `at`, and moves it towards `target` by at most the slew limit.
fn slew(clock: Sample, at: Monotonic, target: u64) -> u64 {
    let ran = clock.now(at);
    let most = at.saturating_sub(clock.at) as i64 / SLEW_DIVISOR;
    let off = target as i64 - ran as i64;
    ran.saturating_add_signed(off.clamp(-most, most))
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
    fn no_jump_of_one_clock_moves_it() {
        let check = |leader_jump: i64, followers_jump: [i64; 2], want_ms: u64| {
            let mut clock = LogClock::default();
            let wall = |at: u64, jump: i64| {
                (T + at * 1_000).saturating_add_signed(if at >= 100 { jump } else { 0 })
            };
            let mut before = 0;
            let mut now = 0;
            for at in 0..=110 {
                for (id, jump) in [2, 3].into_iter().zip(followers_jump) {
                    clock.answered(id, wall(at, jump), seconds(at));
                }
                now = clock.lead(1, seconds(at), wall(at, leader_jump), 0);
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
    fn a_new_leader_goes_on_from_the_last_clock_heard() {
        // The server last hears the leader at 50 s and is elected at 53 s. Its own wall clock may be an hour off.
        let check = |wall_jump: i64, last_entry_ms: u64, want: u64| {
            let mut clock = LogClock::default();
            clock.heard(T, seconds(50));
            let wall = (T + 3_000).saturating_add_signed(wall_jump);
            assert_eq!(clock.lead(2, seconds(53), wall, last_entry_ms), want);
        };
        check(0, 0, T + 3_000);
        check(HOUR_MS as i64, 0, T + 3_000);
        check(-(HOUR_MS as i64), 0, T + 3_000);
        // An entry was stamped after the last message that this server received.
        check(0, T + 3_500, T + 3_500);
    }

    #[test]
    fn after_a_restart_it_is_the_later_of_the_last_entry_and_the_median() {
        let check = |walls: [u64; 3], last_entry_ms: u64, want: u64| {
            let mut clock = LogClock::default();
            clock.answered(2, walls[1], seconds(1));
            clock.answered(3, walls[2], seconds(1));
            assert_eq!(clock.lead(7, seconds(1), walls[0], last_entry_ms), want);
        };
        check([T, T, T], 0, T);
        check([T + HOUR_MS, T, T], T - 5, T);
        check([T - HOUR_MS, T, T], T - 5, T);
        check([T - HOUR_MS, T - HOUR_MS, T], T - 5, T - 5);
        check([T, T, T], T + 9, T + 9);
    }

    /// No leader's clock is known, the last entry is a day old, and the first member to respond, at 0 s, has a wrong clock.
    #[test]
    fn the_third_clock_tells_which_of_two_was_right() {
        let check = |second_off: i64, third_at: u64, want: u64| {
            let (mut clock, long_ago) = (LogClock::default(), T - 24 * HOUR_MS);
            clock.answered(2, T.saturating_add_signed(second_off), seconds(0));
            clock.lead(7, seconds(0), T, long_ago);
            clock.answered(3, T + third_at * 1_000, seconds(third_at));
            let now = clock.lead(7, seconds(third_at), T + third_at * 1_000, long_ago);
            assert_eq!(now, want, "{second_off}, {third_at}");
            // Later jumps of an hour no longer step the clock.
            clock.answered(3, T + HOUR_MS, seconds(third_at));
            clock.answered(2, T + HOUR_MS, seconds(third_at));
            assert_eq!(clock.lead(7, seconds(third_at), T, long_ago), want);
        };
        let hour = HOUR_MS as i64;
        check(0, 2, T + 2_000);
        check(hour, 2, T + 2_000);
        check(-hour, 2, T + 2_000);
        // After the initial window the clock only slews.
        check(-hour, 30, T - HOUR_MS + 30_300);
    }

    #[test]
    fn what_overtakes_does_not_turn_it_back() {
        let mut clock = LogClock::default();
        clock.heard(T + 200, seconds(1));
        clock.heard(T + 100, seconds(1) + 1_000);
        assert_eq!(clock.estimate(seconds(1) + 1_000, 0, 0), T + 201);
    }

    #[test]
    fn one_that_leads_again_goes_on_from_what_it_heard_meanwhile() {
        let mut clock = LogClock::default();
        assert_eq!(clock.lead(1, seconds(0), T, 0), T);
        clock.heard(T + 10_050, seconds(10));
        assert_eq!(clock.lead(3, seconds(20), T + HOUR_MS, 0), T + 20_050);
    }

    #[test]
    fn a_wall_clock_that_is_off_shows_against_what_was_heard() {
        let mut clock = LogClock::default();
        assert_eq!(clock.off_ms(seconds(1), T), None);
        clock.heard(T, seconds(1));
        let check = |wall_jump: i64, want: i64| {
            let wall = (T + 4_000).saturating_add_signed(wall_jump);
            assert_eq!(clock.off_ms(seconds(5), wall), Some(want));
        };
        check(0, 0);
        check(HOUR_MS as i64, HOUR_MS as i64);
        check(-(HOUR_MS as i64), -(HOUR_MS as i64));
    }

    #[test]
    fn members_gone_or_silent_do_not_count() {
        let mut clock = LogClock::default();
        clock.answered(2, T + HOUR_MS, seconds(0));
        clock.answered(3, T + HOUR_MS, seconds(0));
        let there = (T + HOUR_MS + 30_000) * 1_000;
        assert_eq!(clock.median(seconds(30), T), (there, 3));
        assert_eq!(clock.median(seconds(31), T), (T * 1_000, 1));
        clock.members(|id| id == 2);
        assert_eq!(clock.walls.len(), 1);
    }
}
