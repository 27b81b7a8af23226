//! Admission's answers to a decision: reporting a refused write, and confirming a decision that a webhook delayed.

use super::events::record_event;
use super::{Draft, Reconcilers, RoundState};
use crate::world::{World, resource};
use eventstore::{Intent, Key, Time};
use std::panic::{AssertUnwindSafe, catch_unwind};
use types::events::{EventSpec, Severity};
use types::write::Operation;

/// The longest message of an Event, as in Kubernetes. A panic or a webhook may print a whole object.
const MAX_MESSAGE_BYTES: usize = 1_024;

/// A write that admission or validation refused. A conflict is no refusal: its key is simply decided again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The object that was to be written.
    pub key: Key,
    pub verb: Verb,
    pub message: String,
    /// The quota, policy or other object that refused.
    pub by: Option<Box<Key>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Create,
    /// Of the object or of a subresource.
    Update,
    Delete,
}

impl Verb {
    pub fn of(operation: &Operation) -> Self {
        match operation {
            Operation::Create(_) | Operation::Record(_) => Self::Create,
            Operation::Delete(_) => Self::Delete,
            Operation::Update(_)
            | Operation::Status(_)
            | Operation::Scale(_)
            | Operation::Bind(_)
            | Operation::Finalize(_)
            | Operation::Migrate => Self::Update,
        }
    }

    /// The reason of the Event or the condition that reports a refusal.
    pub fn failure_reason(self) -> &'static str {
        match self {
            Self::Create => "FailedCreate",
            Self::Update => "FailedUpdate",
            Self::Delete => "FailedDelete",
        }
    }
}

impl Refusal {
    /// The usual report: one Warning Event about the object of the decided key.
    pub fn warning(&self, component: &str, world: &World, decided: &Key, now: Time) -> Vec<Draft> {
        let verb = match self.verb {
            Verb::Create => "create",
            Verb::Update => "update",
            Verb::Delete => "delete",
        };
        let message = format!("failed to {verb} {}: {}", self.key, self.message);
        Vec::from_iter(self.warning_with(component, world, decided, message, now))
    }

    /// Like `warning`, with another message. None for an Event, because the report would be refused and reported in turn.
    pub fn warning_with(
        &self,
        component: &str,
        world: &World,
        decided: &Key,
        message: String,
        now: Time,
    ) -> Option<Draft> {
        let about = world
            .get(decided)
            .filter(|_| decided.resource != resource::EVENTS)?;
        let reason = self.verb.failure_reason();
        let event = EventSpec {
            component,
            severity: Severity::Warning,
            reason,
            message: truncated(message),
        };
        Some(Draft {
            intent: Intent::Reconcile {
                what: format!("report {reason}").into(),
            },
            expectations: Vec::new(),
            writes: vec![record_event(world, about, &event, now)?],
        })
    }
}

pub fn truncated(mut message: String) -> String {
    message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
    message
}

/// Asks the named reconciler for the drafts that report a refusal of its decision for `key`. If it panics, the usual Event is returned.
pub fn report_refusal(
    reconcilers: &Reconcilers,
    name: &str,
    world: &World,
    key: &Key,
    refusal: &Refusal,
    now: Time,
) -> Vec<Draft> {
    let Some(reconciler) = reconcilers.iter().find(|each| each.name() == name) else {
        return Vec::new();
    };
    catch_unwind(AssertUnwindSafe(|| {
        reconciler.refused(world, key, refusal, now)
    }))
    .unwrap_or_else(|_| refusal.warning(name, world, key, now))
}

/// Asks the named reconciler whether drafts that it decided over an older world may still be proposed. A panic counts as no.
pub fn confirm(
    reconcilers: &Reconcilers,
    name: &str,
    world: &World,
    key: &Key,
    drafts: &[Draft],
    round: &mut RoundState,
    now: Time,
) -> bool {
    let Some(reconciler) = reconcilers.iter().find(|each| each.name() == name) else {
        return false;
    };
    catch_unwind(AssertUnwindSafe(|| {
        reconciler.confirm(world, key, drafts, round, now)
    }))
    .unwrap_or(false)
}
