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
}

impl CronOnce {
    pub(super) fn check(&mut self, change: &Change) -> Result<(), Violation> {
        let Some((job, uid)) = change
            .created()
            .and_then(|job| Some((job, controller(job, "CronJob")?)))
        else {
            return Ok(());
        };
        let annotations = &job["metadata"]["annotations"];
        let scheduled = text(&annotations["batch.kubernetes.io/cronjob-scheduled-timestamp"]);
        let Some(time) = Time::parse(scheduled).filter(|time| *time <= change.by.time) else {
            let detail = format!("was created at {} for {scheduled:?}", change.by.time);
            return change.violates(NAME, &detail);
        };
        match self.last.insert(uid.to_owned(), time) {
            Some(last) if last >= time => {
                change.violates(NAME, &format!("is for {time}, after a Job for {last}"))
            }
            _ => Ok(()),
        }
    }
}
