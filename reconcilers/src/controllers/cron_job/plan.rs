//! The one draft of a CronJob's decision while it is being built: the status, the writes of Jobs, and the Events.

use super::NAME;
use crate::runtime::Draft;
use crate::runtime::change::{Write, delete, expect, unchanged, update_status};
use crate::runtime::events::{record_event, record_event_once};
use crate::world::{CachedObject, World, rfc3339};
use eventstore::{Expectation, Expected, Intent, Time};
use serde_json::{Map, Value, json};
use types::decode;
use types::events::{EventSpec, Severity};
use types::k8s_openapi::api::batch::v1::CronJobSpec;

pub struct Plan<'a> {
    pub world: &'a World,
    pub cron_job: &'a CachedObject,
    pub now: Time,
    pub spec: CronJobSpec,
    /// As it is stored.
    pub object: Value,
    /// The running Jobs, each with its entry in `status.active`. A Job that this draft creates has only the entry.
    pub active: Vec<(Option<&'a CachedObject>, Value)>,
    pub last_schedule: Option<Time>,
    pub last_success: Option<Time>,
    pub intent: Intent,
    pub expectations: Vec<Expectation>,
    pub writes: Vec<Write>,
}

impl<'a> Plan<'a> {
    pub fn new(world: &'a World, cron_job: &'a CachedObject, now: Time) -> Result<Self, String> {
        let spec = Option::from(cron_job.decode(decode::cron_job)?.spec);
        let object = cron_job.object.to_value();
        Ok(Self {
            world,
            cron_job,
            now,
            spec: spec.ok_or("missing field `spec`")?,
            active: Vec::new(),
            last_schedule: rfc3339(object["status"].get("lastScheduleTime")),
            last_success: rfc3339(object["status"].get("lastSuccessfulTime")),
            object,
            intent: Intent::Status,
            expectations: vec![unchanged(cron_job)],
            writes: Vec::new(),
        })
    }

    pub fn record(&mut self, severity: Severity, reason: &str, message: String) {
        let event = event(severity, reason, message);
        let write = record_event(self.world, self.cron_job, &event, self.now);
        self.writes.extend(write);
    }

    /// For a state that lasts, which every decision would report again.
    pub fn record_once(&mut self, severity: Severity, reason: &str, message: String) {
        let event = event(severity, reason, message);
        let write = record_event_once(self.world, self.cron_job, &event, self.now);
        self.writes.extend(write);
    }

    pub fn delete_job(&mut self, job: &CachedObject) {
        let key = &job.object.key;
        let same = expect(key.clone(), Expected::Uid(job.object.uid()));
        self.expectations.push(same);
        self.writes.push(delete(job));
        let message = format!("Deleted job {}", key.name);
        self.record(Severity::Normal, "SuccessfulDelete", message);
    }

    /// None if nothing changes.
    pub fn into_draft(mut self) -> Option<Draft> {
        let mut status = Map::new();
        if !self.active.is_empty() {
            let references = self.active.into_iter().map(|(_, reference)| reference);
            status.insert("active".into(), references.collect());
        }
        for (field, time) in [
            ("lastScheduleTime", self.last_schedule),
            ("lastSuccessfulTime", self.last_success),
        ] {
            status.extend(time.map(|time| (field.to_owned(), json!(time.to_string()))));
        }
        if self.object["status"].as_object().unwrap_or(&Map::new()) != &status {
            self.object["status"] = Value::Object(status);
            let write = update_status(self.cron_job, self.object);
            self.writes.insert(0, write);
        }
        (!self.writes.is_empty()).then_some(Draft {
            intent: self.intent,
            expectations: self.expectations,
            writes: self.writes,
        })
    }
}

fn event(severity: Severity, reason: &str, message: String) -> EventSpec<'_> {
    EventSpec {
        component: NAME,
        severity,
        reason,
        message,
    }
}
