//! The unfinished Jobs that a CronJob made from a template which is taken back. One that never ends can block all later runs.

use std::sync::Arc;

use eventstore::{Key, Object};
use serde_json::Value;
use types::conditions;

use super::{Command, NoRollout, Remedy, Search, StalePod};
use crate::desired::contains;
use crate::history::Read;
use crate::owners;

pub(super) const CRON_JOBS: &str = "batch/cronjobs";
const JOBS: &str = "batch/jobs";

pub(super) fn of_cron_job(search: Search, key: &Key) -> Read<Vec<StalePod>> {
    let Some(cron_job) = search.view.get(key) else {
        return Ok(Vec::new());
    };
    let uid = cron_job.uid().to_string();

    let mut found = Vec::new();
    for job in search.view.list(JOBS, Some(&key.namespace)) {
        let is_candidate = job.revision() > search.since
            && contains(job, &uid)
            && (search.sees)(&job.key)
            && is_unfinished_job_of(job, &uid);
        if is_candidate && has_later_template(search, job, cron_job)? {
            found.push(StalePod {
                pod: job.clone(),
                source: key.clone(),
                remedy: Remedy::None(NoRollout::Job),
                command: Command::DeleteJob(job.key.clone()),
            });
        }
    }
    Ok(found)
}

fn is_unfinished_job_of(job: &Object, cron_job_uid: &str) -> bool {
    let value = job.to_value();
    let holds =
        |name| conditions::find(&value["status"], name).is_some_and(|it| it["status"] == "True");
    let is_owned = owners::controller(&value).is_some_and(|it| it["uid"] == cron_job_uid);
    is_owned && !job.is_terminating() && !holds("Complete") && !holds("Failed")
}

/// Whether the template that the Job was made from is neither the present one nor the one from before the change.
fn has_later_template(search: Search, job: &Object, cron_job: &Object) -> Read<bool> {
    let Search { reader, since, .. } = search;
    let first = reader.first_change(&job.key, since)?;
    let Some(creation) = first.filter(|it| it.record.before == 0) else {
        return Ok(false);
    };

    let template_at = |revision| {
        let then = reader.object(&cron_job.key, revision)?;
        Read::Ok(then.as_ref().map(Arc::as_ref).map(template))
    };
    let made_from = template_at(creation.record.revision)?;
    Ok(made_from.is_some()
        && made_from != Some(template(cron_job))
        && made_from != template_at(since)?)
}

pub(super) fn template(cron_job: &Object) -> Value {
    cron_job.to_value()["spec"]["jobTemplate"].take()
}
