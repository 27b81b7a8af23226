//! Calendar time: the log's continuous clock plus an offset, which only a recorded step changes.
//!
//! Events and objects are stamped with calendar time. The continuous clock never jumps, so time-outs and ages are measured on it.

use crate::{Rejection, Time};
use serde::{Deserialize, Serialize};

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

impl Calendar {
    pub const MAX_STEPS: usize = 4_096;

    pub fn steps(&self) -> &[ClockStep] {
        &self.steps
    }

    /// The current offset.
    pub fn offset_ms(&self) -> i64 {
        self.steps.last().map_or(0, |step| step.offset_ms)
    }

    /// The offset with which the event at `revision` was stamped.
    pub fn offset_ms_at(&self, revision: u64) -> i64 {
        let taken = self.steps.partition_point(|step| step.revision <= revision);
        self.steps[..taken].last().map_or(0, |step| step.offset_ms)
    }

    /// The continuous clock at the event that has this revision and calendar time.
    pub fn clock_at(&self, revision: u64, time: Time) -> Time {
        time.plus_ms(self.offset_ms_at(revision).saturating_neg())
    }

    /// Records a step, and returns by how much it moves calendar time.
    pub(crate) fn step(&mut self, step: ClockStep) -> Result<i64, Rejection> {
        let by_ms = step.offset_ms.saturating_sub(self.offset_ms());
        if by_ms == 0 {
            return Err(Rejection::NotNow("the clock is already set".to_owned()));
        }
        if self.steps.len() >= Self::MAX_STEPS {
            return Err(Rejection::NotNow(format!(
                "the clock has been stepped {} times, which is the limit",
                Self::MAX_STEPS
            )));
        }
        self.steps.push(step);
        Ok(by_ms)
    }

    /// Replays an accepted step.
    pub(crate) fn replay_step(&mut self, revision: u64, time: Time, by_ms: i64) {
        let offset_ms = self.offset_ms().saturating_add(by_ms);
        self.steps.push(ClockStep {
            revision,
            clock: time.plus_ms(offset_ms.saturating_neg()),
            offset_ms,
        });
    }
}
