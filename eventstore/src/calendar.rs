//! Calendar time: the log's continuous clock plus an offset, which only a recorded step changes.
//!
//! Events and objects are stamped with calendar time. The continuous clock never jumps, so time-outs and ages are measured on it.

use crate::{Envelope, EventKind, Rejection, Stamps, Time};
use serde::{Deserialize, Serialize};

/// A stored time may lie this far after the end of its period, because its writer's clock was ahead or had not seen the step yet.
const WRITER_SKEW_MS: i64 = 60_000;

/// The steps so far, oldest first. Frozen: format 1.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Calendar {
    steps: Vec<ClockStep>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockStep {
    /// The event that records the step. It is the first with the new offset.
    pub revision: u64,
    /// The continuous clock at the step.
    pub clock: Time,
    /// Calendar time minus the continuous clock, from this step on.
    pub offset_ms: i64,
}

/// The history between two steps. Within it, times never decrease. All bounds are inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Period {
    pub first: u64,
    /// `u64::MAX` for the current period.
    pub last: u64,
    /// The earliest possible time for the first period, whose start is not recorded.
    pub start: Time,
    pub end: Time,
    offset_ms: i64,
}

impl Period {
    pub fn contains(&self, time: Time) -> bool {
        (self.start..=self.end).contains(&time)
    }
}

/// A time that occurred more than once.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{} is ambiguous, because the cluster's clock was set back and passed it more than once; use one of these revisions instead: {}",
    .time.milli(),
    listed(.revisions)
)]
pub struct AmbiguousTime {
    pub time: Time,
    /// The last revision at or before each occurrence, oldest first.
    pub revisions: Vec<u64>,
}

fn listed(revisions: &[u64]) -> String {
    Vec::from_iter(revisions.iter().map(u64::to_string)).join(", ")
}

impl Calendar {
    pub const MAX_STEPS: usize = 4_096;
    /// A smaller step is rejected, so that two proposers who measured the same error step once.
    pub const MIN_STEP_MS: i64 = 1_000;

    pub fn steps(&self) -> &[ClockStep] {
        &self.steps
    }

    /// The current offset.
    pub fn offset_ms(&self) -> i64 {
        self.steps.last().map_or(0, |step| step.offset_ms)
    }

    /// The revision of the last step; 0 if there is none.
    pub fn last_step(&self) -> u64 {
        self.steps.last().map_or(0, |step| step.revision)
    }

    /// The calendar as it was at a revision.
    #[must_use]
    pub fn until(&self, revision: u64) -> Self {
        Self {
            steps: self.steps_until(revision).to_vec(),
        }
    }

    fn steps_until(&self, revision: u64) -> &[ClockStep] {
        &self.steps[..self.steps.partition_point(|step| step.revision <= revision)]
    }

    /// The offset with which the event at `revision` was stamped.
    pub fn offset_ms_at(&self, revision: u64) -> i64 {
        let steps = self.steps_until(revision);
        steps.last().map_or(0, |step| step.offset_ms)
    }

    /// The sum of the steps after a revision.
    pub fn stepped_since_ms(&self, revision: u64) -> i64 {
        self.offset_ms().saturating_sub(self.offset_ms_at(revision))
    }

    /// The continuous clock at the event that has this revision and calendar time.
    pub fn clock_at(&self, revision: u64, time: Time) -> Time {
        time.plus_ms(self.offset_ms_at(revision).saturating_neg())
    }

    /// The periods, oldest first. The current one ends at `now`.
    pub fn periods(&self, now: Time) -> impl DoubleEndedIterator<Item = Period> {
        (0..=self.steps.len()).map(move |number| {
            let opening = number.checked_sub(1).map(|before| self.steps[before]);
            let closing = self.steps.get(number);
            let offset_ms = opening.map_or(0, |step| step.offset_ms);
            Period {
                first: opening.map_or(1, |step| step.revision),
                last: closing.map_or(u64::MAX, |step| step.revision - 1),
                start: opening.map_or(Time(i64::MIN), |step| step.clock.plus_ms(offset_ms)),
                end: closing.map_or(now, |step| step.clock.plus_ms(offset_ms)),
                offset_ms,
            }
        })
    }

    /// Each step as the periods before and after it, oldest first.
    fn transitions(&self, now: Time) -> impl Iterator<Item = (Period, Period)> {
        self.periods(now).zip(self.periods(now).skip(1))
    }

    /// Whether any step went back.
    pub fn has_stepped_back(&self) -> bool {
        let mut transitions = self.transitions(Time::default());
        transitions.any(|(before, after)| after.start < before.end)
    }

    /// The period before the last forward step that skipped `time`.
    pub fn before_skip(&self, time: Time) -> Option<Period> {
        let transitions = self.transitions(time);
        let skips = transitions.filter(|(before, after)| before.end < time && time < after.start);
        skips.last().map(|(before, _)| before)
    }

    /// For a stored time that a step back has left in the future: the time to which the clock was set, or for a late writer's
    /// time the same instant on the present calendar. Any other time is unchanged.
    pub fn rewind(&self, time: Time, now: Time) -> Time {
        let rewound = self.transitions(now).fold(time, |time, (before, after)| {
            let is_undone = after.start < before.end
                && after.start.max(now) < time
                && time <= before.end.plus_ms(WRITER_SKEW_MS);
            if is_undone { after.start } else { time }
        });
        self.of_late_writer(rewound, now).unwrap_or(rewound)
    }

    /// Converts a future time from a writer that had not seen a step back. A leader decides on the old calendar for as long as the
    /// step's commit takes, so such a time can be any that the old calendar has reached by now.
    fn of_late_writer(&self, time: Time, now: Time) -> Option<Time> {
        self.periods(now).rev().find_map(|period| {
            let by_ms = self.offset_ms().saturating_sub(period.offset_ms);
            let converted = time.plus_ms(by_ms);
            let is_late = by_ms < 0 && period.end.max(now) < time;
            (is_late && converted <= now).then_some(converted)
        })
    }

    /// Moves a past time that an object holds by the steps since it was written, so that `now` minus the result is the elapsed time.
    ///
    /// A time that occurred twice before the object's last write counts as the later one, which never ends a time-out early. A time
    /// that the cluster never had is from another clock, and is unchanged.
    pub fn rebase(&self, time: Time, object: &Stamps, now: Time) -> Time {
        // Most stored times are rounded down to a second.
        let latest = time.plus_ms(999);
        let periods = self.periods(now).rev();
        for period in periods.filter(|period| period.first <= object.revision) {
            let by_ms = self.offset_ms().saturating_sub(period.offset_ms);
            let fits = period.start <= latest && time <= period.end.plus_ms(WRITER_SKEW_MS);
            // A node with a correct clock wrote it while the cluster was ahead.
            let predates_object =
                by_ms < 0 && latest < object.created && object.created <= period.end;
            if fits && !predates_object {
                return time.plus_ms(by_ms);
            }
        }
        self.of_late_writer(time, now).unwrap_or(time)
    }

    /// An object's `deletionTimestamp`, moved like [`Self::rebase`].
    pub fn deletion_time(&self, object: &Stamps, now: Time) -> Option<Time> {
        let deletion = object.deletion?;
        let grace_ms = deletion.grace_s.max(0).saturating_mul(1_000);
        let requested = self.rebase(deletion.at.plus_ms(-grace_ms), object, now);
        Some(requested.plus_ms(grace_ms))
    }

    /// When a credential that was stored at `revision` ends. Its lifetime runs on both clocks, so no step extends it.
    pub fn expiry(&self, expires: Time, revision: u64) -> Time {
        expires.plus_ms(self.stepped_since_ms(revision).min(0))
    }

    /// Records a step, and returns by how much it moves calendar time.
    pub(crate) fn step(&mut self, step: ClockStep) -> Result<i64, Rejection> {
        let by_ms = step.offset_ms.saturating_sub(self.offset_ms());
        if by_ms.saturating_abs() < Self::MIN_STEP_MS {
            return Err(Rejection::NotNow("the clock is already set".to_owned()));
        }
        self.make_room();
        if self.steps.len() >= Self::MAX_STEPS {
            return Err(Rejection::NotNow(format!(
                "the clock has been stepped {} times, which is the limit",
                Self::MAX_STEPS
            )));
        }
        self.steps.push(step);
        Ok(by_ms)
    }

    /// At the limit, merges the oldest two consecutive forward steps. The events between them then seem younger than they are.
    fn make_room(&mut self) {
        if self.steps.len() < Self::MAX_STEPS {
            return;
        }
        let transitions = self.transitions(Time::default());
        let forward = Vec::from_iter(transitions.map(|(before, after)| before.end < after.start));
        if let Some(oldest) = forward.array_windows().position(|&[one, next]| one && next) {
            self.steps.remove(oldest);
        }
    }

    /// Takes over the step that an event records, unless it is known already.
    pub fn fold(&mut self, event: &Envelope) {
        if let EventKind::ClockStepped { by_ms } = event.happened
            && event.last > self.last_step()
        {
            self.replay_step(event.last, event.time, by_ms);
        }
    }

    /// Replays an accepted step.
    pub(crate) fn replay_step(&mut self, revision: u64, time: Time, by_ms: i64) {
        let offset_ms = self.offset_ms().saturating_add(by_ms);
        self.make_room();
        self.steps.push(ClockStep {
            revision,
            clock: time.plus_ms(offset_ms.saturating_neg()),
            offset_ms,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAR_S: i64 = 1_000_000;

    /// Each step is (continuous clock, new offset) in seconds. They have the revisions 10, 20 and so on.
    fn calendar(steps: &[(i64, i64)]) -> Calendar {
        let mut calendar = Calendar::default();
        for (&(clock_s, offset_s), number) in steps.iter().zip(1..) {
            let step = ClockStep {
                revision: 10 * number,
                clock: Time::from_s(clock_s),
                offset_ms: offset_s * 1_000,
            };
            calendar.step(step).unwrap();
        }
        calendar
    }

    #[test]
    fn rebase_keeps_the_elapsed_time() {
        let forward: &[_] = &[(1_000, FAR_S)];
        let back: &[_] = &[(FAR_S, 1_000 - FAR_S)];
        let both: &[_] = &[(1_000, FAR_S), (1_500, 0)];
        let hour_back: &[_] = &[(10_000, -3_600)];
        // (steps, stored time, the object's creation and revision, now, result)
        for (steps, time, created, revision, now, expected) in [
            (&[][..], 900, 0, 5, 1_100, 900),
            (forward, 900, 0, 5, FAR_S + 1_100, FAR_S + 900),
            (forward, 900, 0, 15, FAR_S + 1_100, FAR_S + 900),
            (forward, 1_001, 0, 15, FAR_S + 1_100, FAR_S + 1_001),
            (forward, FAR_S + 1_050, 0, 15, FAR_S + 1_100, FAR_S + 1_050),
            // Written by a node whose clock was right.
            (forward, FAR_S, 0, 5, FAR_S + 1_100, FAR_S),
            (back, 900, FAR_S - 200, 5, 1_100, 900),
            (back, FAR_S - 100, FAR_S - 200, 15, 1_100, 900),
            // Written 90 s after the step, by a leader that had not seen it.
            (back, FAR_S + 90, FAR_S - 200, 15, 1_100, 1_090),
            (both, 900, 0, 25, 1_600, 900),
            (both, FAR_S + 1_200, 0, 25, 1_600, 1_200),
            // 6,500 occurred twice, and the object's revision may tell when.
            (hour_back, 6_500, 0, 5, 7_000, 2_900),
            (hour_back, 6_500, 0, 15, 7_000, 6_500),
            (hour_back, 9_000, 0, 15, 7_000, 5_400),
        ] {
            let stamps = Stamps {
                uid: uuid::Uuid::nil(),
                revision,
                created: Time::from_s(created),
                deletion: None,
            };
            let rebased = calendar(steps).rebase(Time::from_s(time), &stamps, Time::from_s(now));
            assert_eq!(rebased.s(), expected, "{steps:?}: {time} at {revision}");
        }
    }

    #[test]
    fn rewind_moves_only_times_that_a_step_left_in_the_future() {
        let calendar = calendar(&[(1_000, FAR_S), (1_500, 0)]);
        for (time, expected) in [
            (900, 900),
            (1_550, 1_550),
            (FAR_S + 1_200, 1_500),
            (FAR_S + 1_590, 1_590),
            // The old calendar has not reached these.
            (FAR_S + 1_700, FAR_S + 1_700),
            (2 * FAR_S, 2 * FAR_S),
        ] {
            let rewound = calendar.rewind(Time::from_s(time), Time::from_s(1_600));
            assert_eq!(rewound.s(), expected);
        }
    }

    #[test]
    fn forward_steps_never_reach_the_limit() {
        let count = Calendar::MAX_STEPS as i64 + 2;
        let mut steps = vec![(0, -5)];
        steps.extend((1..count).map(|number| (number, number)));
        let mut calendar = calendar(&steps);
        assert_eq!(calendar.steps().len(), Calendar::MAX_STEPS);
        assert!(calendar.has_stepped_back());
        let mut same = *calendar.steps().last().unwrap();
        same.offset_ms += 999;
        assert!(calendar.step(same).is_err());
    }
}
