//! Keeps the record of work that finished after the moment, so that no Job, CronJob run or run-once pod repeats it.
//!
//! Only what happened before an object or its namespace was deleted counts, because the deletion itself makes pods and Jobs fail.

use super::{PODS, Plan, controller, has_ended};
use eventstore::{Key, Object};
use past::Reader;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::error::StatusError;
use types::json::{items, take_from, text};

const WHAT: &str = "finished work";

pub(super) fn keep(plan: &mut Plan, reader: &Reader, at: u64) -> Result<(), StatusError> {
    let mut lives = Lives {
        reader,
        at,
        namespaces: BTreeMap::new(),
    };
    // For each Job that got further, by its uid: the revision of the status that it gets.
    let mut advanced = BTreeMap::new();
    for job in plan.changed("batch/jobs") {
        let (revision, last) = lives.last(plan, &job)?;
        if progress(&last) > progress(&job.to_value()) {
            plan.edit(&job.key, |job| take_from(&last, job, "status"))?;
            plan.not_rolled_back(&job.key, WHAT);
            advanced.insert(job.uid().to_string(), revision);
        }
    }
    for pod in plan.changed(PODS) {
        let was = pod.to_value();
        if let Some(revision) = controller(&was).and_then(|job| advanced.get(text(&job["uid"]))) {
            follow_job(plan, &pod, lives.version(&pod, *revision)?);
        } else if matches!(text(&was["spec"]["restartPolicy"]), "Never" | "OnFailure")
            && !has_ended(&was)
        {
            let (_, last) = lives.last(plan, &pod)?;
            if has_ended(&last) {
                plan.edit(&pod.key, |pod| {
                    take_from(&last, pod, "status");
                    take_from(&last["spec"], &mut pod["spec"], "nodeName");
                })?;
                plan.not_rolled_back(&pod.key, WHAT);
            }
        }
    }
    for cron_job in plan.changed("batch/cronjobs") {
        // One that has taken its name has served the same times.
        let mut later = vec![lives.last(plan, &cron_job)?.1];
        later.extend(plan.end.get(&cron_job.key).map(|last| last.to_value()));
        if plan.edit(&cron_job.key, |cron_job| {
            keep_served_times(cron_job, &later)
        })? {
            plan.not_rolled_back(&cron_job.key, WHAT);
        }
    }
    Ok(())
}

/// Whether the Job has finished, and how many of its pods have succeeded.
fn progress(job: &Value) -> (bool, Option<u64>) {
    let is_finished = items(&job["status"]["conditions"]).iter().any(|condition| {
        matches!(text(&condition["type"]), "Complete" | "Failed") && condition["status"] == "True"
    });
    (is_finished, job["status"]["succeeded"].as_u64())
}

/// `later` is the pod as of its Job's status. A pod that this status has counted must neither run nor be counted again.
fn follow_job(plan: &mut Plan, pod: &Object, later: Option<Arc<Object>>) {
    let was = pod.to_value();
    if has_ended(&was) && items(&was["metadata"]["finalizers"]).is_empty() {
        return;
    }
    match later {
        Some(later) if later.is_terminating() || has_ended(&later.to_value()) => plan.put(&later),
        Some(_) => return,
        None => drop(plan.objects.remove(&pod.key)),
    }
    plan.not_rolled_back(&pod.key, WHAT);
}

fn keep_served_times(cron_job: &mut Value, later: &[Value]) {
    for field in ["lastScheduleTime", "lastSuccessfulTime"] {
        for time in later.iter().map(|later| &later["status"][field]) {
            // Canonical times are in UTC, and so sort as text.
            if time.as_str() > cron_job["status"][field].as_str() {
                cron_job["status"][field] = time.clone();
            }
        }
    }
}

/// Follows objects of the moment `at` through the later history.
struct Lives<'a> {
    reader: &'a Reader,
    at: u64,
    /// Caches [`Self::lived_until`].
    namespaces: BTreeMap<Key, u64>,
}

impl Lives<'_> {
    /// The last revision before the object or its namespace was deleted, and the object as of then.
    fn last(&mut self, plan: &Plan, object: &Arc<Object>) -> Result<(u64, Value), StatusError> {
        let mut revision = self.lived_until(object)?;
        let key = Key::namespace_object(object.key.namespace.clone());
        if let Some(namespace) = plan.objects.get(&key) {
            let until = match self.namespaces.get(&key) {
                Some(until) => *until,
                None => self.lived_until(namespace)?,
            };
            self.namespaces.insert(key, until);
            revision = revision.min(until);
        }
        let last = self.version(object, revision)?;
        Ok((revision, last.as_ref().unwrap_or(object).to_value()))
    }

    fn version(
        &self,
        object: &Arc<Object>,
        revision: u64,
    ) -> Result<Option<Arc<Object>>, StatusError> {
        // The moment may be a base's, which the store cannot read.
        if revision <= self.at {
            return Ok(Some(object.clone()));
        }
        let version = self.reader.object_at(&object.key, revision)?;
        Ok(version.filter(|version| version.uid() == object.uid()))
    }

    /// The last revision at which the object existed and was not terminating, but not one before the moment.
    fn lived_until(&self, object: &Object) -> Result<u64, StatusError> {
        let is_alive = |version: Option<&Arc<Object>>| {
            version.is_some_and(|it| it.uid() == object.uid() && !it.is_terminating())
        };
        let end = self.reader.view();
        if is_alive(end.get(&object.key)) {
            return Ok(end.revision);
        }
        let mut until = self.at;
        for version in self.reader.changes(&object.key, self.at, u64::MAX) {
            let version = version?;
            if version.record.uid != object.uid() {
                continue;
            }
            if version.is_alive() {
                break;
            }
            until = version.event.first - 1;
        }
        Ok(if object.is_terminating() {
            self.at
        } else {
            until
        })
    }
}
