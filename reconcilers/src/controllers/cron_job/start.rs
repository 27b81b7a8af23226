//! Whether a CronJob starts a Job now: its schedule, the starting deadline and the concurrency policy.

use super::jobs::{self, SCHEDULED_AT};
use super::plan::Plan;
use super::timetable::{Timetable, rfc1123};
use crate::runtime::change::{absent, active_namespace, controller_reference, create};
use crate::runtime::{Decision, Waiting};
use crate::world::resource;
use encoding::go::go_quote;
use eventstore::{Digest, Intent, Key, Time};
use serde_json::json;
use types::cron::Schedule;
use types::events::Severity;
use types::time_zone::Zone;

/// With more missed times than this, the CronJob gets a warning.
const MAX_MISSED: usize = 100;

/// The decision has no drafts: the writes go into `plan`.
pub fn start_if_due(plan: &mut Plan) -> Decision {
    let cron_job = &plan.cron_job.object;
    if cron_job.is_terminating() || !plan.world.namespace_is_active(&cron_job.key.namespace) {
        return Decision::nothing();
    }
    if plan.spec.suspend == Some(true) {
        return Decision::wait(Waiting::Suspended);
    }
    let timetable = match timetable(plan) {
        Ok(timetable) => timetable,
        Err((reason, why)) => return invalid(plan, reason, why),
    };
    // A CronJob that a restore has created again does not serve the times before that.
    let rewind = |time: Time| plan.world.calendar.rewind(time, plan.now);
    let created = rewind(cron_job.stamps.created);
    let since = plan
        .last_schedule
        .map_or(created, |last| rewind(last).max(created));
    let Some(next) = timetable.next(since, plan.now) else {
        let why = format!("invalid schedule: {} : it never fires", plan.spec.schedule);
        return invalid(plan, "InvalidSchedule", why);
    };
    let idle = Decision::wait(Waiting::Schedule { next }).requeue(next);
    let mut due = timetable.due(since, plan.now, MAX_MISSED + 1);
    let Some(&latest) = due.first() else {
        return idle;
    };
    let deadline_s = plan.spec.starting_deadline_seconds.unwrap_or(i64::MAX);
    due.retain(|time| plan.now.s() - time.s() <= deadline_s);
    if due.is_empty() {
        let message = format!("Missed scheduled time to start a job: {}", rfc1123(latest));
        plan.record_once(Severity::Warning, "MissSchedule", message);
        return idle;
    }
    if plan.spec.concurrency_policy.as_deref() == Some("Forbid") && !plan.active.is_empty() {
        let message =
            "Not starting job because prior execution is running and concurrency policy is Forbid";
        plan.record_once(Severity::Normal, "JobAlreadyActive", message.into());
        let active = plan.active.len();
        return idle.waiting(Waiting::ConcurrentJobs { active });
    }
    if due.len() > MAX_MISSED {
        let message = "too many missed start times. Set or decrease .spec.startingDeadlineSeconds or check clock skew";
        plan.record(Severity::Warning, "TooManyMissedTimes", message.into());
    }
    start(plan, &timetable, latest);
    idle
}

/// The error is an Event's reason and message.
fn timetable(plan: &Plan) -> Result<Timetable, (&'static str, String)> {
    let (schedule, zone) = (&plan.spec.schedule, plan.spec.time_zone.as_deref());
    let zone = zone.unwrap_or("UTC");
    Ok(Timetable {
        zone: Zone::named(zone).ok_or_else(|| {
            let why = format!(
                "invalid timeZone: {}: unknown time zone {zone}",
                go_quote(zone)
            );
            ("UnknownTimeZone", why)
        })?,
        schedule: Schedule::parse(schedule).map_err(|why| {
            let why = format!("unparseable schedule: {} : {why}", go_quote(schedule));
            ("UnparseableSchedule", why)
        })?,
    })
}

fn invalid(plan: &mut Plan, reason: &str, why: String) -> Decision {
    plan.record_once(Severity::Warning, reason, why.clone());
    Decision::wait(Waiting::InvalidSchedule { why })
}

fn start(plan: &mut Plan, timetable: &Timetable, time: Time) {
    let owner = &plan.cron_job.object;
    let name = format!("{}-{}", owner.key.name, time.s() / 60);
    let key = Key::new(resource::JOBS, owner.key.namespace.clone(), name.as_str());
    plan.last_schedule = Some(time);
    if let Some(existing) = plan.world.get(&key) {
        // An interval below a minute gives several times the same name.
        if existing.meta.controller_uid() != Some(owner.uid()) {
            let message = format!("Error creating job: jobs.batch \"{name}\" already exists");
            plan.record(Severity::Warning, "FailedCreate", message);
        }
        return;
    }
    if plan.spec.concurrency_policy.as_deref() == Some("Replace") {
        let running = std::mem::take(&mut plan.active).into_iter();
        for job in running.filter_map(|(job, _)| job) {
            plan.delete_job(job);
        }
    }
    // The uid is chosen here, because the same draft lists it in `status.active`.
    let seed: [&[u8]; 3] = [
        owner.stamps.uid.as_bytes(),
        &time.ms().to_be_bytes(),
        &plan.world.revision.to_be_bytes(),
    ];
    let digest = Digest::of(&seed);
    let uid = uuid::Builder::from_custom_bytes(std::array::from_fn(|at| digest.0[at])).into_uuid();
    let template = &plan.object["spec"]["jobTemplate"];
    let mut metadata = json!({"name": name, "namespace": &*key.namespace, "uid": uid.to_string()});
    for field in ["labels", "annotations"] {
        if let Some(map) = template["metadata"].get(field) {
            metadata[field] = map.clone();
        }
    }
    let scheduled = timetable.format(time);
    metadata["annotations"][SCHEDULED_AT] = json!(scheduled);
    metadata["ownerReferences"] = json!([controller_reference(plan.cron_job)]);
    let job = json!({"kind": "Job", "apiVersion": "batch/v1", "metadata": metadata, "spec": template["spec"]});
    let expected = [absent(&key), active_namespace(&key.namespace)];
    plan.expectations.extend(expected);
    plan.writes.push(create(&key, job));
    plan.active.push((None, jobs::reference(&key, uid)));
    // The next decision lists them by name, and a Job from before a step back has a later one.
    plan.active
        .sort_by(|(_, a), (_, b)| a["name"].as_str().cmp(&b["name"].as_str()));
    let message = format!("Created job {name}");
    plan.record(Severity::Normal, "SuccessfulCreate", message);
    plan.intent = Intent::Reconcile {
        what: format!("start the Job that is scheduled for {scheduled}").into(),
    };
}
