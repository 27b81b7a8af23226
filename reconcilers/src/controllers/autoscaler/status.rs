//! Edits an autoscaler's status, and makes the writes that store it with its Events.

use super::NAME;
use super::behavior::ABLE_TO_SCALE;
use super::outcome::Outcome;
use super::reading::{Failure, Rescale};
use crate::runtime::Draft;
use crate::runtime::change::{Write, unchanged, update_status};
use crate::runtime::events::record_event;
use crate::world::{CachedObject, World, rfc3339};
use eventstore::{Intent, Time, VERSION_KUBERNETES_1_38};
use serde_json::{Value, json};
use types::conditions::{self, Condition};
use types::events::{EventSpec, Severity};
use types::json::{ensure_map, set_unless_zero};

const RESCALED: &str = "SucceededRescale";
const SCALED_TO_ZERO: &str = "ScaledToZero";

pub struct Status<'a> {
    world: &'a World,
    autoscaler: &'a CachedObject,
    now: Time,
    /// The autoscaler as it is stored.
    pub object: Value,
    status: Value,
    events: Vec<Write>,
}

/// A target that someone else has scaled to zero stays there.
pub fn is_disabled(autoscaler: &CachedObject, replicas: i64) -> bool {
    replicas == 0
        && conditions::find(&autoscaler.object.to_value()["status"], SCALED_TO_ZERO)
            .is_none_or(|it| it["status"] != "True")
}

/// The status shows a rescale until the next reading, which takes it over for the scaling policies.
pub fn last_rescale(status: &Value) -> Option<Rescale> {
    conditions::find(status, ABLE_TO_SCALE).filter(|able| able["reason"] == RESCALED)?;
    Some(Rescale {
        time: rfc3339(status.get("lastScaleTime"))?.ms(),
        from: status["currentReplicas"].as_i64()?,
        to: status["desiredReplicas"].as_i64()?,
    })
}

impl<'a> Status<'a> {
    pub fn of(world: &'a World, autoscaler: &'a CachedObject, now: Time) -> Self {
        let object = autoscaler.object.to_value();
        Self {
            world,
            autoscaler,
            now,
            status: object["status"].clone(),
            object,
            events: Vec::new(),
        }
    }

    pub fn set(&mut self, condition: &Condition) {
        let condition_json = condition.after(&self.object["status"], &Value::Null, self.now);
        conditions::put(&mut self.status, condition.name, condition_json);
    }

    /// The sizes and the metrics follow from the present spec, so its generation counts as observed.
    pub fn set_sizes(&mut self, current: i64, desired: Option<i64>, metrics: Value) {
        let status = ensure_map(&mut self.status);
        if self.world.level >= VERSION_KUBERNETES_1_38 {
            set_unless_zero(
                status,
                "observedGeneration",
                self.autoscaler.meta.generation,
            );
        }
        set_unless_zero(status, "currentReplicas", current);
        status.extend(desired.map(|desired| ("desiredReplicas".to_owned(), json!(desired))));
        status.insert("currentMetrics".to_owned(), metrics);
    }

    /// Shows all of an outcome but a rescale, which may yet be refused.
    pub fn show(&mut self, outcome: &Outcome, current: i64) {
        outcome
            .conditions
            .iter()
            .for_each(|condition| self.set(condition));
        let desired = outcome.desired.filter(|desired| *desired == current);
        self.set_sizes(current, desired, outcome.metrics.clone());
        if current > 0 {
            self.leave_zero();
        }
        for Failure { reason, message } in &outcome.warnings {
            self.record(Severity::Warning, reason, message.clone());
        }
    }

    pub fn show_rescale(&mut self, desired: i64, reason: &str) {
        let message =
            format!("the HPA controller was able to update the target scale to {desired}");
        self.set(&Condition::new(ABLE_TO_SCALE, "True", RESCALED, message));
        match desired {
            0 => self.set(&Condition::new(
                SCALED_TO_ZERO,
                "True",
                SCALED_TO_ZERO,
                "the autoscaler has scaled the target to zero",
            )),
            _ => self.leave_zero(),
        }
        self.status["desiredReplicas"] = json!(desired);
        self.status["lastScaleTime"] = json!(self.now.to_string());
        let message = format!("New size: {desired}; reason: {reason}");
        self.record(Severity::Normal, "SuccessfulRescale", message);
    }

    fn leave_zero(&mut self) {
        if conditions::find(&self.status, SCALED_TO_ZERO).is_some() {
            self.set(&Condition::new(
                SCALED_TO_ZERO,
                "False",
                "NotScaledToZero",
                "the target has replicas",
            ));
        }
    }

    pub fn record(&mut self, severity: Severity, reason: &str, message: String) {
        let event = EventSpec {
            component: NAME,
            severity,
            reason,
            message,
        };
        let write = record_event(self.world, self.autoscaler, &event, self.now);
        self.events.extend(write);
    }

    /// The status and its Events. A lasting failure is not reported again, so nothing is written unless the status has changed.
    pub fn into_draft(self) -> Option<Draft> {
        // The stored form omits an empty list of metrics, or has it as null.
        let comparable = |status: &Value| {
            let mut status = status.clone();
            ensure_map(&mut status).retain(|_, value| !value.is_null());
            status
        };
        let is_changed = comparable(&self.status) != comparable(&self.object["status"]);
        is_changed.then(|| self.into_draft_with(Intent::Status))
    }

    pub fn into_draft_with(mut self, intent: Intent) -> Draft {
        self.object["status"] = self.status;
        let mut writes = vec![update_status(self.autoscaler, self.object)];
        writes.extend(self.events);
        Draft {
            intent,
            expectations: vec![unchanged(self.autoscaler)],
            writes,
        }
    }
}
