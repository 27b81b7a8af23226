//! A CronJob's existing Jobs: which are running, which have finished, and which exceed the history limits.

use super::plan::Plan;
use crate::controllers::job::finished::{self, COMPLETE, FAILED, Summary};
use crate::runtime::events::MAX_SINGLE_EVENTS;
use crate::world::{CachedObject, resource};
use eventstore::{Intent, Key, Time};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use types::events::Severity;
use types::json::{items, text};
use uuid::Uuid;

/// The annotation with the time that a Job was created for.
pub const SCHEDULED_AT: &str = "batch.kubernetes.io/cronjob-scheduled-timestamp";

/// How many Jobs of each outcome one decision deletes from the history.
const MAX_DELETIONS: usize = 100;

/// An entry of `status.active`.
pub fn reference(job: &Key, uid: Uuid) -> Value {
    json!({
        "kind": "Job", "namespace": &*job.namespace, "name": &*job.name, "uid": uid.to_string(), "apiVersion": "batch/v1",
    })
}

pub fn observe(plan: &mut Plan) {
    let (world, cron_job) = (plan.world, plan.cron_job);
    let listed = items(&plan.object["status"]["active"]).iter();
    let mut listed: BTreeMap<String, Value> = listed
        .map(|entry| (text(&entry["uid"]).to_owned(), entry.clone()))
        .collect();
    let mut history: BTreeMap<String, Vec<(Time, &CachedObject)>> = BTreeMap::new();
    let mut unexpected = Vec::new();
    for job in world.controlled(cron_job.object.uid(), resource::JOBS) {
        let summary = Summary::of(job).ok().filter(|_| cron_job.may_own(job));
        let Some(Summary { status, .. }) = summary else {
            continue;
        };
        let (key, uid) = (&job.object.key, job.object.uid());
        let entry = listed.remove(&uid.to_string());
        let Some(outcome) = finished::condition(&status).map(|one| &one.type_) else {
            match entry {
                Some(entry) => plan.active.push((Some(job), entry)),
                None if job.object.is_terminating() => {}
                // A restore may have given it a new uid.
                None if job.meta.annotation(SCHEDULED_AT).is_some() => {
                    plan.active.push((Some(job), reference(key, uid)));
                }
                None => unexpected.push(&key.name),
            }
            continue;
        };
        if entry.is_some() {
            let message = format!("Saw completed job: {}, condition: {outcome}", key.name);
            plan.record(Severity::Normal, "SawCompletedJob", message);
        }
        let completed = finished::time(status.completion_time.as_ref());
        let (world, now) = (plan.world, plan.now);
        let successes = [(plan.last_success, plan.cron_job), (completed, &**job)];
        let rebased = successes.map(|(time, holder)| time.map(|at| world.rebase(at, holder, now)));
        if rebased[1] > rebased[0] {
            plan.last_success = completed;
        }
        if !job.object.is_terminating() {
            let start = finished::time(status.start_time.as_ref());
            let start = world.rebase(start.unwrap_or(job.object.stamps.created), job, now);
            history
                .entry(outcome.clone())
                .or_default()
                .push((start, job));
        }
    }
    for name in unexpected.into_iter().take(MAX_SINGLE_EVENTS) {
        let message = format!("Saw a job that the controller did not create or forgot: {name}");
        plan.record_once(Severity::Warning, "UnexpectedJob", message);
    }
    for entry in listed.values().take(MAX_SINGLE_EVENTS) {
        let message = format!("Active job went missing: {}", text(&entry["name"]));
        plan.record(Severity::Normal, "MissingJob", message);
    }
    for (outcome, limit) in [
        (COMPLETE, plan.spec.successful_jobs_history_limit),
        (FAILED, plan.spec.failed_jobs_history_limit),
    ] {
        if let Some((jobs, limit)) = history.remove(outcome).zip(limit) {
            trim(plan, jobs, limit.max(0) as usize);
        }
    }
}

/// Deletes the Jobs that started first.
fn trim(plan: &mut Plan, mut jobs: Vec<(Time, &CachedObject)>, limit: usize) {
    jobs.sort_by_key(|(start, _)| *start);
    jobs.truncate(jobs.len().saturating_sub(limit).min(MAX_DELETIONS));
    for (_, job) in jobs {
        plan.delete_job(job);
        plan.intent = Intent::Reconcile {
            what: "delete Jobs beyond the history limit".into(),
        };
    }
}
