//! Repeats an agent's last report of its Node while the stored status differs from it, as after a late write of the node controller.
//!
//! The session does this in the agent's name, because the agent is not sent its Node's status.

use super::cloud::merge_status;
use super::{validate, without_times};
use agent_protocol::proto::NodeStatus;
use agent_protocol::repeat::RepeatBackoff;
use eventstore::Object;
use serde_json::{Value, json};
use tokio::time::Instant;
use types::json::{entries, equal, text};

pub(crate) struct NodeRepair {
    report: NodeStatus,
    backoff: RepeatBackoff,
    /// The Node's last revision that had the reported status. It is parsed only after a change.
    matching_revision: u64,
}

impl NodeRepair {
    pub fn new(report: NodeStatus) -> Self {
        Self {
            report,
            backoff: RepeatBackoff::new(Instant::now()),
            matching_revision: 0,
        }
    }

    /// The report, if the Node differs from it and the back-off has passed.
    pub fn due_report(&mut self, node: &Object) -> Option<NodeStatus> {
        let now = Instant::now();
        if node.revision() == self.matching_revision || !self.backoff.is_due(now) {
            return None;
        }

        // An invalid report has been rejected, and would be again.
        let reported = validate::parse("NodeStatus", &self.report.status);
        let reported = reported.and_then(validate::node_status);
        if !reported.is_ok_and(|reported| differs(&node.to_value()["status"], &reported)) {
            self.matching_revision = node.revision();
            return None;
        }

        self.backoff.record_repeat(now);
        Some(self.report.clone())
    }
}

/// Compares only the fields that the agent reports.
fn differs(stored: &Value, reported: &Value) -> bool {
    let wanted = comparable(merge_status(stored, reported));
    let stored = comparable(stored.clone());
    entries(reported).any(|(field, _)| !equal(&wanted[field], &stored[field]))
}

/// Another writer's patch may reorder the conditions.
fn comparable(status: Value) -> Value {
    let mut status = without_times(json!({"status": status}))["status"].take();
    if let Some(Value::Array(conditions)) = status.get_mut("conditions") {
        conditions.sort_by(|a, b| text(&a["type"]).cmp(text(&b["type"])));
    }
    status
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_agents_own_fields_count() {
        let ready = json!({"type": "Ready", "status": "True"});
        let later =
            json!({"type": "Ready", "status": "True", "lastHeartbeatTime": "2026-01-01T00:00:00Z"});
        let unknown = json!({"type": "Ready", "status": "Unknown"});
        let problem = json!({"type": "KernelDeadlock", "status": "False"});
        let reported =
            json!({"capacity": {"cpu": "2"}, "allocatable": {"cpu": "2"}, "conditions": [ready]});

        for (field, value, expected) in [
            ("conditions", json!([later]), false),
            ("conditions", json!([problem, ready]), false),
            ("volumesAttached", json!([{"name": "v"}]), false),
            ("addresses", json!([{"type": "ExternalIP"}]), false),
            ("conditions", json!([unknown]), true),
            ("conditions", json!([problem]), true),
            ("allocatable", json!({"cpu": "9"}), true),
        ] {
            let mut stored = reported.clone();
            stored[field] = value;
            assert_eq!(differs(&stored, &reported), expected, "{stored}");
        }
    }
}
