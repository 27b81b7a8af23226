//! Compares a pod's stored status with the agent's report of it, in the fields that the agent owns.

use serde_json::Value;
use types::json::{ensure_map, equal, text};
use types::pod::merged_status;

/// The conditions that only the agent writes. A report carries the others over from the stored pod.
pub const OWN_CONDITIONS: [&str; 7] = [
    "PodReadyToStartContainers",
    "Initialized",
    "ContainersReady",
    "Ready",
    "PodResizePending",
    "PodResizeInProgress",
    "AllContainersRestarting",
];

/// A report without what it has carried over, which may have changed since. The server keeps those fields as they are.
pub(super) fn own_part(reported: &[u8]) -> Value {
    let mut status = serde_json::from_slice(reported).unwrap_or_default();
    ensure_map(&mut status)
        .retain(|field, _| !types::pod::FOREIGN_STATUS_FIELDS.contains(&field.as_str()));
    if let Some(Value::Array(conditions)) = status.get_mut("conditions") {
        conditions.retain(|condition| OWN_CONDITIONS.contains(&text(&condition["type"])));
    }
    status
}

/// What the agent knows about the stored status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Delivery {
    /// No version of the pod has arrived since the report. A report that changes nothing has no answer.
    Unconfirmed,
    /// The last version of the pod has the reported status.
    Stored,
    /// It differs only in the condition Ready, which the node controller owns while the node is not ready.
    OtherReadiness,
    OtherStatus,
}

impl Delivery {
    pub fn of(stored: &Value, reported: &[u8]) -> Self {
        let mut wanted = merged_status(stored, &own_part(reported));
        let mut stored = stored.clone();
        drop_zero_values(&mut wanted);
        drop_zero_values(&mut stored);

        let wanted_ready = sort_and_take_ready(&mut wanted);
        let stored_ready = sort_and_take_ready(&mut stored);
        if !equal(&wanted, &stored) {
            Self::OtherStatus
        } else if !equal(&wanted_ready, &stored_ready) {
            Self::OtherReadiness
        } else {
            Self::Stored
        }
    }

    /// Whether the stored status differs in a field that the agent owns.
    pub fn needs_repair(self, is_node_ready: bool) -> bool {
        match self {
            Self::Unconfirmed | Self::Stored => false,
            Self::OtherReadiness => is_node_ready,
            Self::OtherStatus => true,
        }
    }
}

/// The API omits most fields that have their zero values.
fn drop_zero_values(value: &mut Value) {
    let is_zero = |value: &Value| match value {
        Value::Null => true,
        Value::Bool(is_set) => !is_set,
        Value::Number(number) => number.as_i64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    };
    match value {
        Value::Array(items) => items.iter_mut().for_each(drop_zero_values),
        Value::Object(fields) => {
            fields.values_mut().for_each(drop_zero_values);
            fields.retain(|_, field| !is_zero(field));
        }
        _ => {}
    }
}

/// Sorts the conditions, because each writer has its own order. Returns null if there is no condition Ready.
fn sort_and_take_ready(status: &mut Value) -> Value {
    let Some(Value::Array(conditions)) = status.get_mut("conditions") else {
        return Value::Null;
    };
    conditions.sort_by(|a, b| text(&a["type"]).cmp(text(&b["type"])));

    let ready = conditions.iter().position(|it| it["type"] == "Ready");
    ready.map_or_default(|at| conditions.remove(at))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn status(phase: &str, conditions: &[(&str, &str)]) -> Value {
        let conditions = conditions.iter();
        let conditions = conditions.map(|(name, is)| json!({"type": name, "status": is}));
        json!({"phase": phase, "conditions": Vec::from_iter(conditions)})
    }

    #[test]
    fn only_the_agents_own_fields_count() {
        let (ready, initialized) = (("Ready", "True"), ("Initialized", "True"));
        let mut reported = status(
            "Running",
            &[("example.com/gate", "True"), ready, initialized],
        );
        reported["message"] = json!("");
        let reported = reported.to_string();
        let gate = ("example.com/gate", "False");

        for (phase, conditions, expected) in [
            ("Running", vec![ready, initialized], Delivery::Stored),
            ("Running", vec![gate, initialized, ready], Delivery::Stored),
            (
                "Running",
                vec![("Ready", "False"), initialized],
                Delivery::OtherReadiness,
            ),
            ("Running", vec![initialized], Delivery::OtherReadiness),
            ("Running", vec![ready], Delivery::OtherStatus),
            ("Pending", vec![ready, initialized], Delivery::OtherStatus),
        ] {
            let stored = status(phase, &conditions);
            let delivery = Delivery::of(&stored, reported.as_bytes());
            assert_eq!(delivery, expected, "{stored}");
        }
    }
}
