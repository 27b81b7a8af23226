//! A CronJob fires once for each scheduled time, whichever server leads, and never before that time.

use super::{Change, Violation, controller};
use eventstore::Time;
use std::collections::BTreeMap;
use types::json::text;

const NAME: &str = "a CronJob fires once";

#[derive(Default)]
pub(super) struct CronOnce {
    /// For each CronJob's uid, the last time that it fired for.
    last: BTreeMap<String, Time>,
    ended: Vec<EndedPeriod>,
    /// The revision on which the current round decided.
    world: u64,
}

/// The time before a step back. A round that decided in it can commit after the step.
struct EndedPeriod {
    step_revision: u64,
    step_ms: i64,
    last: BTreeMap<String, Time>,
}

impl CronOnce {
    pub(super) fn begin_round(&mut self, world: u64) {
        self.world = world;
    }

    /// After a step back, the scheduled times come again.
    pub(super) fn step_back(&mut self, step_revision: u64, step_ms: i64) {
        let last = std::mem::take(&mut self.last);
        self.ended.push(EndedPeriod {
            step_revision,
            step_ms,
            last,
        });
    }

    pub(super) fn check(&mut self, change: &Change) -> Result<(), Violation> {
        let Some((job, uid)) = change
            .created()
            .and_then(|job| Some((job, controller(job, "CronJob")?)))
        else {
            return Ok(());
        };
        let annotations = &job["metadata"]["annotations"];
        let scheduled = text(&annotations["batch.kubernetes.io/cronjob-scheduled-timestamp"]);
        let (now, last) = match self
            .ended
            .iter_mut()
            .find(|period| self.world < period.step_revision)
        {
            Some(period) => (change.by.time.plus_ms(-period.step_ms), &mut period.last),
            None => (change.by.time, &mut self.last),
        };
        let Some(time) = Time::parse(scheduled).filter(|time| *time <= now) else {
            let detail = format!("was created at {} for {scheduled:?}", change.by.time);
            return change.violates(NAME, &detail);
        };
        match last.insert(uid.to_owned(), time) {
            Some(last) if last >= time => {
                change.violates(NAME, &format!("is for {time}, after a Job for {last}"))
            }
            _ => Ok(()),
        }
    }
}
