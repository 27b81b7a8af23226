//! The draft that writes a Job's status, together with the finalizers of the pods that it counts and, at the Job's end, their deletion.

use super::pod::{Failure, JobPod};
use super::progress::{FAILURE_TARGET, Progress, SUCCESS_CRITERIA_MET, Verdict};
use super::run::Run;
use super::scale::Scaling;
use super::{NAME, failure_policy, finished, tracking};
use crate::controllers::owned_pods::{self, BURST};
use crate::runtime::Draft;
use crate::runtime::budget::{self, Budget};
use crate::runtime::change::{Write, unchanged, update_status};
use crate::runtime::events::record_event;
use eventstore::{Expectation, Intent, Key, Time};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use types::conditions::{self, Condition};
use types::events::{EventSpec, Severity};
use types::json::set_unless_zero;

/// The size of the pods that one draft rewrites, well below the limit of a proposal. The rest follows in later rounds.
const MAX_POD_BYTES: usize = 2 * 1024 * 1024;

/// The status as it will be when the decision's drafts are applied.
pub struct StatusWriter<'a> {
    run: &'a Run<'a>,
    progress: &'a Progress<'a>,
    job: Value,
    /// `{"conditions": […]}`.
    conditions: Value,
    start_time: Option<Time>,
    completion_time: Option<Time>,
    active: i64,
    ready: i64,
    terminating: i64,
    succeeded: i64,
    failed: i64,
    /// Pods that an earlier draft of the decision deletes.
    deleted: BTreeSet<&'a Key>,
    /// Some pods did not fit into this draft.
    has_backlog: bool,
    /// What happens beyond counting, for the draft's intent.
    news: Option<String>,
    expectations: Vec<Expectation>,
    writes: Vec<Write>,
}

impl<'a> StatusWriter<'a> {
    /// Starts or resumes a Job that is not suspended.
    pub fn new(run: &'a Run<'a>, progress: &'a Progress<'a>) -> Self {
        let job = run.job.object.to_value();
        let count = |wanted: fn(&&JobPod) -> bool| run.pods.iter().filter(wanted).count() as i64;
        let mut status = Self {
            run,
            progress,
            conditions: json!({"conditions": job["status"]["conditions"]}),
            start_time: job["status"]["startTime"].as_str().and_then(Time::parse),
            job,
            completion_time: None,
            active: count(|pod| pod.is_active()),
            ready: count(|pod| pod.is_active() && pod.pod.ready),
            terminating: count(|pod| pod.is_terminating()),
            succeeded: progress.stored_succeeded,
            failed: progress.stored_failed,
            deleted: BTreeSet::new(),
            has_backlog: false,
            news: None,
            expectations: vec![unchanged(run.job)],
            writes: Vec::new(),
        };
        if !run.is_suspended() {
            if run.condition("Suspended").is_some() {
                status.set("Suspended", "False", "JobResumed", "Job resumed");
                status.record(Severity::Normal, "Resumed", "Job resumed");
                status.start_time = None;
            }
            status.start_time.get_or_insert(Time::from_s(run.now.s()));
        }
        status
    }

    pub fn start_time(&self) -> Option<Time> {
        self.start_time
    }

    pub fn active(&self) -> i64 {
        self.active
    }

    pub fn terminating(&self) -> i64 {
        self.terminating
    }

    pub fn scaled(&mut self, scaling: &Scaling<'a>) {
        self.active += scaling.created;
        for pod in &scaling.deleted {
            self.note_deletion(pod);
            self.deleted.insert(&pod.cached.object.key);
        }
    }

    fn note_deletion(&mut self, pod: &JobPod) {
        self.active -= 1;
        self.ready -= i64::from(pod.pod.ready);
        self.terminating += i64::from(tracking::outlasts_release(pod));
    }

    pub fn suspend(&mut self) {
        if self.run.condition("Suspended").is_none() {
            self.set("Suspended", "True", "JobSuspended", "Job suspended");
            self.record(Severity::Normal, "Suspended", "Job suspended");
            self.start_time = None;
        }
    }

    /// Counts the pods that have ended, and removes their finalizers. With a verdict it does so for all pods, and deletes the active ones.
    pub fn count_pods(&mut self, verdict: Option<&Verdict>, may_delete: bool) {
        let run = self.run;
        let is_over = verdict.is_some() || run.job.object.is_terminating();
        let must_delete = |pod: &JobPod| verdict.is_some() && pod.is_active();
        let awaits_retry = |pod: &JobPod| {
            let last = pod
                .index
                .and_then(|index| self.progress.retries.get(&index));
            last.is_some_and(|last| last.cached.object.key == pod.cached.object.key)
        };
        let due = Vec::from_iter(run.pods.iter().filter(|pod| {
            let has_ended = pod.has_succeeded() || pod.failure.is_some() && !awaits_retry(pod);
            !self.deleted.contains(&pod.cached.object.key)
                && if must_delete(pod) {
                    may_delete
                } else {
                    pod.is_tracked && (is_over || has_ended)
                }
        }));
        let (mut bytes, mut budget, mut deletions) = (0, Budget(budget::DECISION), Vec::new());
        for (number, pod) in due.into_iter().enumerate() {
            if number == BURST || bytes > MAX_POD_BYTES || !budget.admits(pod.cached.weight()) {
                self.has_backlog = true;
                break;
            }
            bytes += pod.cached.object.bytes.len();
            self.expectations.push(unchanged(pod.cached));
            if pod.is_tracked {
                self.count(pod, verdict.is_some_and(|verdict| !verdict.is_success));
            }
            if must_delete(pod) {
                self.note_deletion(pod);
                deletions.push(owned_pods::delete(run.job, pod.cached, String::new()));
            }
        }
        owned_pods::record_events(NAME, run.world, run.job, &mut deletions, run.now);
        let deletions = deletions.into_iter().flat_map(|draft| draft.writes);
        self.writes.extend(deletions);
    }

    /// The pods that a failed Job stops count as failed too.
    fn count(&mut self, pod: &JobPod, job_fails: bool) {
        self.writes.push(tracking::untrack(pod.cached));
        self.terminating -= i64::from(pod.is_terminating() && !tracking::outlasts_release(pod));
        if !self.run.is_valid(pod) {
            return;
        }
        if pod.has_succeeded() {
            self.succeeded += 1;
            return;
        }
        let stopped = || job_fails.then(|| failure_policy::action(self.run.spec, pod));
        let failure = pod.failure.clone().or_else(stopped);
        self.failed += i64::from(failure.is_some_and(|failure| failure != Failure::Ignore));
    }

    /// Sets the interim condition and, once no pod is left, the terminal one. Returns whether the Job is finished.
    pub fn conclude(&mut self, verdict: &Verdict) -> bool {
        let (
            run,
            Verdict {
                reason, message, ..
            },
        ) = (self.run, verdict);
        let (interim, terminal) = if verdict.is_success {
            (SUCCESS_CRITERIA_MET, finished::COMPLETE)
        } else {
            (FAILURE_TARGET, finished::FAILED)
        };
        if run.condition(interim).is_none() {
            self.set(interim, "True", reason, message);
        }
        if self.has_backlog || self.active + self.terminating > 0 {
            return false;
        }
        self.set(terminal, "True", reason, message);
        // A finished Job needs a start time, which a suspended one does not have.
        let start = *self.start_time.get_or_insert(run.now);
        if !verdict.is_success {
            self.record(Severity::Warning, reason, message);
            return true;
        }
        self.completion_time = Some(run.now.max(start));
        if self.progress.succeeded > run.completions().unwrap_or(i64::MAX) {
            let message = "Too many succeeded pods running after completion count reached";
            self.record(Severity::Warning, "TooManySucceededPods", message);
        }
        self.record(Severity::Normal, "Completed", "Job completed");
        true
    }

    fn set(&mut self, name: &'static str, status: &'static str, reason: &str, message: &str) {
        let now = self.run.now;
        let condition = Condition::new(name, status, reason, message);
        let probed = json!({"lastProbeTime": now.to_string()});
        conditions::set(&mut self.conditions, &condition, &probed, now);
        self.news = Some(format!("set {name}={status}: {message}"));
    }

    fn record(&mut self, severity: Severity, reason: &str, message: &str) {
        let event = EventSpec {
            component: NAME,
            severity,
            reason,
            message: message.to_owned(),
        };
        let Run { world, job, .. } = self.run;
        let write = record_event(world, job, &event, self.run.now);
        self.writes.extend(write);
    }

    /// None if nothing changes.
    pub fn into_draft(mut self) -> Option<Draft> {
        let status = self.to_json();
        if status != self.job["status"] {
            self.job["status"] = status;
            self.writes.insert(0, update_status(self.run.job, self.job));
        }
        let intent = match self.news {
            Some(news) => Intent::Reconcile { what: news.into() },
            None if self.expectations.len() == 1 => Intent::Status,
            None => Intent::Reconcile {
                what: format!("count pods of {}", self.run.job.object.key.name).into(),
            },
        };
        (!self.writes.is_empty()).then_some(Draft {
            intent,
            expectations: self.expectations,
            writes: self.writes,
        })
    }

    fn to_json(&self) -> Value {
        let (run, progress) = (self.run, self.progress);
        let mut status = Map::new();
        if self.conditions["conditions"].is_array() {
            status.insert("conditions".into(), self.conditions["conditions"].clone());
        }
        for (field, time) in [
            ("startTime", self.start_time),
            ("completionTime", self.completion_time),
        ] {
            status.extend(time.map(|time| (field.to_owned(), json!(time.to_string()))));
        }
        let succeeded = if !run.is_indexed() {
            self.succeeded
        } else if run.spec.completions == run.spec.parallelism {
            // Validation lets the counter fall only while the Job is elastic.
            progress.succeeded
        } else {
            progress.succeeded.max(progress.stored_succeeded)
        };
        set_unless_zero(&mut status, "active", self.active);
        set_unless_zero(&mut status, "succeeded", succeeded);
        set_unless_zero(&mut status, "failed", self.failed);
        status.insert("terminating".into(), json!(self.terminating));
        if progress.completed_indexes.count() > 0 {
            let list = progress.completed_indexes.to_string();
            status.insert("completedIndexes".into(), json!(list));
        }
        if let Some(failed) = &progress.failed_indexes {
            status.insert("failedIndexes".into(), json!(failed.to_string()));
        }
        status.insert("uncountedTerminatedPods".into(), json!({}));
        status.insert("ready".into(), json!(self.ready));
        Value::Object(status)
    }
}
