//! The arithmetic of the log's clock. Pure: monotonic and wall time are arguments.
//!
//! The leader's clock advances with its monotonic time and slews by at most 1 % towards the median of the members' wall clocks.
//! AppendEntries requests carry it to the followers, and the responses carry their wall clocks. A new leader continues from the last
//! value it received; after a restart it takes the later of the median and the last entry's stamp. The clock never goes back.
//!
//! If the log records steps of calendar time, the wall clocks count less that offset, and a restart follows [`resume_ms`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::types::NodeId;

/// The clock slews by at most 1/100 of the elapsed time.
const SLEW_DIVISOR: i64 = 100;
/// A member's wall clock reading counts towards the median until it is this old.
const READING_MAX_AGE_US: u64 = 30_000_000;

/// If a term's clock was initialised from wall clocks, a member whose first reading arrives within this window can still step it forward.
/// A log that records steps has no such window: it steps calendar time instead, so that no time-out or retention ends early.
const INITIAL_WINDOW_US: u64 = 30_000_000;

/// A reading counts towards a step of calendar time until it is this old.
const STEP_READING_MAX_AGE_US: u64 = 5_000_000;
/// Calendar time is stepped if it is further behind than this. Less is slewed away.
const STEP_THRESHOLD_MS: i64 = 5_000;
/// For this long, a new leader stamps no entry while a step is due.
const STEP_WAIT_US: u64 = 2_000_000;

/// The longest stop of all servers that counts as elapsed time.
pub const COUNTED_STOP_MS: u64 = 600_000;

/// The clock after a stop of all servers, if the wall clocks say `target_ms`. A long stop cannot be told from wrong wall clocks, so it
/// does not count at all: counting it could expire everything that has a retention.
pub fn resume_ms(last_entry_ms: u64, target_ms: u64) -> u64 {
    match target_ms.checked_sub(last_entry_ms) {
        Some(..=COUNTED_STOP_MS) => target_ms,
        _ => last_entry_ms,
    }
}

/// The last applied entry.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LastEntry {
    pub(crate) clock_ms: u64,
    /// Calendar time minus the clock. `None` if the log cannot record steps.
    pub(crate) offset_ms: Option<i64>,
}

impl LastEntry {
    /// The clock's value at which calendar time is `wall_us`.
    fn clock_for(self, wall_us: u64) -> u64 {
        wall_us.saturating_add_signed(self.offset_ms.unwrap_or(0).saturating_mul(-1_000))
    }

    /// The clock's value if no leader's clock is known.
    fn resume(self, wall_us: u64) -> u64 {
        match self.offset_ms {
            Some(_) => resume_ms(self.clock_ms, self.clock_for(wall_us) / 1_000) * 1_000,
            None => wall_us,
        }
    }
}

/// The voters' wall clocks minus the log's clock, in milliseconds. The two are equal if an odd number of voters all answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MajorityOffset {
    /// A majority is at or above this.
    pub at_least_ms: i64,
    /// A majority is at or below this.
    pub at_most_ms: i64,
}

impl MajorityOffset {
    /// The offset to step forward to, if `offset_ms` is too far behind.
    pub(crate) fn due(self, offset_ms: i64) -> Option<i64> {
        Some(self.at_least_ms).filter(|due| due.saturating_sub(offset_ms) > STEP_THRESHOLD_MS)
    }
}

/// Monotonic time in microseconds since an origin that is local to the process.
pub(crate) type Monotonic = u64;

/// One server's view of the log's clock.
#[derive(Debug, Default)]
pub(crate) struct LogClock {
    /// The latest known value of a leader's clock.
    leader_clock: Option<Sample>,
    /// That leader's term.
    leader_term: u64,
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
    began: Monotonic,
    clock: Sample,
    /// Set if no leader's clock was known, so that the term started from the wall clocks' median: the end of the initial window, and the
    /// number of clocks in that median.
    initial_window: Option<(Monotonic, usize)>,
}

impl LogClock {
    /// Records the clock in a leader's message.
    pub(crate) fn record_leader_clock(&mut self, term: u64, clock_ms: u64, at: Monotonic) {
        let reading = Sample {
            us: clock_ms * 1_000,
            at,
        };
        // Messages can be reordered; the highest value of a term is the newest. A restarted leader may continue from a lower one.
        if self
            .leader_clock
            .is_none_or(|before| (self.leader_term, before.us) < (term, reading.us))
        {
            (self.leader_term, self.leader_clock) = (term, Some(reading));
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

    /// Advances and returns the clock as the leader of `term`, in milliseconds. An entry of this term must have been applied, so that
    /// `last` is at least every earlier leader's stamp.
    pub(crate) fn advance_as_leader(
        &mut self,
        term: u64,
        at: Monotonic,
        wall_ms: u64,
        last: LastEntry,
    ) -> u64 {
        let (median, clocks) = self.median(at, wall_ms);
        let floor = last.clock_ms * 1_000;
        let same_term = self.leading.as_ref().filter(|leading| leading.term == term);
        let began = same_term.map_or(at, |leading| leading.began);
        let (us, initial_window) = match same_term {
            Some(leading) => {
                let us = slew(leading.clock, at, last.clock_for(median));
                let is_open =
                    |(until, _): &(Monotonic, usize)| at < *until && last.offset_ms.is_none();
                match leading.initial_window.filter(is_open) {
                    // The median of two clocks is the lower one, which may be the wrong one. A third clock decides.
                    Some((until, counted)) if clocks > counted => {
                        (us.max(median), Some((until, clocks)))
                    }
                    initial_window => (us, initial_window),
                }
            }
            None => match self.leader_clock {
                Some(leader_clock) => (leader_clock.now(at), None),
                None => (last.resume(median), Some((at + INITIAL_WINDOW_US, clocks))),
            },
        };
        let us = us.max(floor);
        let clock = Sample { us, at };
        self.leading = Some(LeaderTerm {
            term,
            began,
            clock,
            initial_window,
        });
        // If this server loses leadership and regains it, it continues from its own clock.
        (self.leader_term, self.leader_clock) = (term, Some(clock));
        us / 1_000
    }

    /// Estimates the clock on a follower. Good enough for a time inside an object, but not for stamping an entry.
    pub(crate) fn estimate(&self, at: Monotonic, wall_ms: u64, last: LastEntry) -> u64 {
        let us = self.leader_clock.map_or_else(
            || last.resume(wall_ms * 1_000),
            |leader_clock| leader_clock.now(at),
        );
        (us / 1_000).max(last.clock_ms)
    }

    pub(crate) fn has_leader_clock(&self) -> bool {
        self.leader_clock.is_some()
    }

    /// How far the wall clock is ahead of the log's clock. `None` until a leader's clock is known.
    pub(crate) fn offset_ms(&self, at: Monotonic, wall_ms: u64) -> Option<i64> {
        let leader_clock = self.leader_clock?.now(at) / 1_000;
        Some(wall_ms as i64 - leader_clock as i64)
    }

    /// Whether this server has only just begun to lead.
    pub(crate) fn is_new_leader(&self, at: Monotonic) -> bool {
        let leading = self.leading.as_ref();
        leading.is_some_and(|leading| at < leading.began + STEP_WAIT_US)
    }

    /// On the leader, which is `own`. `None` without recent readings of a majority of `voters`.
    pub(crate) fn majority_offset(
        &self,
        at: Monotonic,
        (own, wall_ms): (NodeId, u64),
        voters: &[NodeId],
    ) -> Option<MajorityOffset> {
        let wall_of = |voter: &NodeId| {
            if *voter == own {
                return Some(wall_ms);
            }
            let reading = self.wall_clocks.get(voter)?;
            (at.saturating_sub(reading.at) <= STEP_READING_MAX_AGE_US)
                .then(|| reading.now(at) / 1_000)
        };
        let mut walls = Vec::from_iter(voters.iter().filter_map(wall_of));
        walls.sort_unstable();
        let majority = voters.len() / 2 + 1;
        Some(MajorityOffset {
            at_least_ms: self.offset_ms(at, walls[walls.len().checked_sub(majority)?])?,
            at_most_ms: self.offset_ms(at, walls[majority - 1])?,
        })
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

    /// The last entry of a log that cannot record steps.
    fn entry(clock_ms: u64) -> LastEntry {
        LastEntry {
            clock_ms,
            offset_ms: None,
        }
    }

    #[test]
    fn restart_counts_only_a_short_stop_and_keeps_a_correction() {
        const YEAR_MS: i64 = 9_000 * HOUR_MS as i64;
        // (calendar offset, wall clock minus calendar time at the last entry, time that counts, the slew in the next 100 s)
        for (offset_ms, stop_ms, counted, slewed) in [
            (0, 60_000, 60_000, 0),
            (0, 600_001, 0, 1_000),
            (0, YEAR_MS, 0, 1_000),
            (0, -YEAR_MS, 0, -1_000),
            (YEAR_MS, 60_000, 60_000, 0),
            (-YEAR_MS, 60_000, 60_000, 0),
        ] {
            let last = LastEntry {
                clock_ms: T,
                offset_ms: Some(offset_ms),
            };
            let wall = T.saturating_add_signed(offset_ms + stop_ms);
            let mut clock = LogClock::default();
            assert_eq!(clock.estimate(0, wall, last), T + counted);
            assert_eq!(clock.advance_as_leader(2, 0, wall, last), T + counted);
            clock.record_wall_clock(2, wall, 0);
            assert_eq!(clock.advance_as_leader(2, 0, wall, last), T + counted);
            assert_eq!(
                clock.advance_as_leader(2, seconds(100), wall + 100_000, last),
                (T + counted + 100_000).saturating_add_signed(slewed),
                "{offset_ms}, {stop_ms}"
            );
        }
    }

    #[test]
    fn only_a_majority_of_voters_steps_calendar_time() {
        // The wall clocks' distances in seconds, of the leader first; then the bounds, and the step that is due.
        let check = |walls: &[Option<i64>], bounds: Option<(i64, i64)>, due: Option<i64>| {
            let wall = |distance: i64| T.saturating_add_signed(distance * 1_000);
            let mut clock = LogClock::default();
            clock.record_leader_clock(1, T, seconds(10));
            for (id, distance) in (1..).zip(walls).skip(1) {
                let at = seconds(if distance.is_some() { 10 } else { 4 });
                clock.record_wall_clock(id, wall(distance.unwrap_or(900)), at);
            }
            let own = (1, wall(walls[0].unwrap()));
            let found = clock.majority_offset(seconds(10), own, &[1, 2, 3]);
            let in_s = |it: MajorityOffset| (it.at_least_ms / 1_000, it.at_most_ms / 1_000);
            assert_eq!(found.map(in_s), bounds, "{walls:?}");
            assert_eq!(found.and_then(|it| it.due(0)), due.map(|s| s * 1_000));
        };
        check(&[Some(60), Some(0), Some(0)], Some((0, 0)), None);
        check(&[Some(0), Some(60), Some(70)], Some((60, 60)), Some(60));
        check(&[Some(5), Some(5), Some(5)], Some((5, 5)), None);
        check(&[Some(-60), Some(-60), Some(0)], Some((-60, -60)), None);
        check(&[Some(60), Some(0), None], Some((0, 60)), None);
        // The fourth is a learner.
        check(&[Some(60), None, None, Some(60)], None, None);
    }

    #[test]
    fn follower_takes_the_lower_clock_of_a_restarted_leader() {
        let mut clock = LogClock::default();
        clock.record_leader_clock(1, T + 200_000, seconds(0));
        clock.record_leader_clock(2, T, seconds(3_600));
        assert_eq!(clock.estimate(seconds(3_600), 0, entry(0)), T);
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
                now = clock.advance_as_leader(1, seconds(at), wall(at, leader_jump), entry(0));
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
            clock.record_leader_clock(1, T, seconds(50));
            let wall = (T + 3_000).saturating_add_signed(wall_jump);
            assert_eq!(
                clock.advance_as_leader(2, seconds(53), wall, entry(last_entry_ms)),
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
                clock.advance_as_leader(7, seconds(1), wall_clocks[0], entry(last_entry_ms)),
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
            clock.advance_as_leader(7, seconds(0), T, entry(long_ago));
            clock.record_wall_clock(3, T + third_at * 1_000, seconds(third_at));
            let now = clock.advance_as_leader(
                7,
                seconds(third_at),
                T + third_at * 1_000,
                entry(long_ago),
            );
            assert_eq!(now, want, "{second_offset}, {third_at}");
            // Later jumps of an hour no longer step the clock.
            clock.record_wall_clock(3, T + HOUR_MS, seconds(third_at));
            clock.record_wall_clock(2, T + HOUR_MS, seconds(third_at));
            assert_eq!(
                clock.advance_as_leader(7, seconds(third_at), T, entry(long_ago)),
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
    fn third_wall_clock_steps_calendar_time_and_not_a_running_clock() {
        let last = LastEntry {
            clock_ms: T,
            offset_ms: Some(0),
        };
        let (mut clock, wall) = (LogClock::default(), T + 300_000);
        clock.record_wall_clock(2, T - HOUR_MS, 0);
        assert_eq!(clock.advance_as_leader(7, 0, wall, last), T);
        let (at, wall) = (seconds(10), wall + 10_000);
        clock.record_wall_clock(3, wall, at);
        assert_eq!(clock.advance_as_leader(7, at, wall, last), T + 10_100);
        let offset = clock.majority_offset(at, (1, wall), &[1, 2, 3]);
        assert_eq!(offset.unwrap().due(0), Some(299_900));
    }

    #[test]
    fn reordered_messages_do_not_move_the_clock_back() {
        let mut clock = LogClock::default();
        clock.record_leader_clock(1, T + 200, seconds(1));
        clock.record_leader_clock(1, T + 100, seconds(1) + 1_000);
        assert_eq!(clock.estimate(seconds(1) + 1_000, 0, entry(0)), T + 201);
    }

    #[test]
    fn reelected_leader_continues_from_the_previous_leader() {
        let mut clock = LogClock::default();
        assert_eq!(clock.advance_as_leader(1, seconds(0), T, entry(0)), T);
        clock.record_leader_clock(2, T + 10_050, seconds(10));
        assert_eq!(
            clock.advance_as_leader(3, seconds(20), T + HOUR_MS, entry(0)),
            T + 20_050
        );
    }

    #[test]
    fn offset_compares_wall_clock_with_leader_clock() {
        let mut clock = LogClock::default();
        assert_eq!(clock.offset_ms(seconds(1), T), None);
        clock.record_leader_clock(1, T, seconds(1));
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
