//! Compares a pod's stored status with the agent's report of it.

use serde_json::Value;
use types::json::{equal, text};
use types::pod::merged_status;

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
        let Ok(reported) = serde_json::from_slice(reported) else {
            return Self::OtherStatus;
        };
        let mut wanted = merged_status(stored, &reported);
        if equal(&wanted, stored) {
            return Self::Stored;
        }

        // Another writer's patch may reorder the conditions.
        let mut stored = stored.clone();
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

/// Returns null if there is no condition Ready.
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
        let reported = status("Running", &[ready, initialized]).to_string();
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
