//! What an agent writes while it expands a volume: the capacity, the resize status and the conditions of its claim (KEP-1790).

use super::{ReportError, Writer};
use crate::volumes::CLAIMS;
use agent_protocol::proto::{Expansion, ExpansionStep};
use eventstore::{Intent, Key};
use serde_json::{Value, json};
use types::conditions;
use types::events::{InvolvedObject, Severity};
use types::json::{ensure_map, text};
use types::quantity::Quantity;
use types::write::Operation;

const STATUSES: &str = "allocatedResourceStatuses";
const ERROR: &str = "NodeResizeError";
const RESIZE_CONDITIONS: [&str; 4] = [
    "Resizing",
    "FileSystemResizePending",
    "ControllerResizeError",
    ERROR,
];
const MESSAGE_BYTES_MAX: usize = 1_024;

impl Writer {
    /// The caller has checked that a pod of this node uses the claim and its volume.
    pub(crate) async fn write_expansion(
        &self,
        claim: &Value,
        volume: &Value,
        report: &Expansion,
    ) -> Result<(), ReportError> {
        let capacity = bytes(&volume["spec"]["capacity"]["storage"]);
        if !(1..=capacity).contains(&bytes(&json!(report.size))) {
            let why = "a claim cannot be larger than its PersistentVolume";
            return Err(ReportError::Invalid(why.to_owned()));
        }
        let metadata = &claim["metadata"];
        let (namespace, name) = (text(&metadata["namespace"]), text(&metadata["name"]));
        let now = self.replica.now().to_string();
        self.change(&Key::new(CLAIMS, namespace, name), &|current| {
            let before = current?.to_value();
            let mut after = before.clone();
            record(&mut after["status"], report, capacity, &now);
            let is_changed = after != before && before["metadata"]["uid"] == metadata["uid"];
            is_changed.then(|| (Intent::Status, vec![Operation::Status(after)]))
        })
        .await?;
        if report.step() != ExpansionStep::Finished {
            return Ok(());
        }
        let involved = InvolvedObject {
            api_version: "v1",
            kind: "PersistentVolumeClaim",
            namespace,
            name,
            uid: text(&metadata["uid"]),
            ..InvolvedObject::default()
        };
        let reason = "FileSystemResizeSuccessful";
        self.write_event(&involved, Severity::Normal, reason, &report.message)
            .await
    }
}

fn bytes(quantity: &Value) -> i64 {
    Quantity::from_json(quantity).map_or(0, |quantity| quantity.value())
}

/// `capacity` is the PersistentVolume's. A further expansion that the resizer has begun meanwhile keeps its status.
fn record(status: &mut Value, report: &Expansion, capacity: i64, now: &str) {
    let state = text(&status[STATUSES]["storage"]).to_owned();
    let size = bytes(&json!(report.size));
    let is_latest = size == capacity && !state.starts_with("Controller");
    match report.step() {
        ExpansionStep::Started if state == "NodeResizePending" => {
            status[STATUSES]["storage"] = json!("NodeResizeInProgress");
        }
        ExpansionStep::Started => {}
        ExpansionStep::Finished => {
            if bytes(&status["capacity"]["storage"]) < size {
                status["capacity"]["storage"] = json!(report.size);
            }
            if !is_latest {
                return;
            }
            let statuses = ensure_map(&mut status[STATUSES]);
            statuses.shift_remove("storage");
            if statuses.is_empty() {
                ensure_map(status).shift_remove(STATUSES);
            }
            for name in RESIZE_CONDITIONS {
                conditions::remove(status, name);
            }
        }
        step @ (ExpansionStep::Failed | ExpansionStep::Infeasible) => {
            if step == ExpansionStep::Infeasible && is_latest {
                status[STATUSES]["storage"] = json!("NodeResizeInfeasible");
            }
            if conditions::find(status, ERROR).is_none() {
                let cause =
                    &report.message[..report.message.floor_char_boundary(MESSAGE_BYTES_MAX)];
                let condition = json!({
                    "type": ERROR, "status": "True", "lastProbeTime": null, "lastTransitionTime": now,
                    "message": format!("failed to expand pvc with {cause}"),
                });
                conditions::put(status, ERROR, condition);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ExpansionStep::{Failed, Finished, Infeasible, Started};
    use types::json::items;

    #[test]
    fn steps_change_the_status_of_the_claim() {
        let (pending, running) = ("NodeResizePending", "NodeResizeInProgress");
        let (waits, failed) = (
            "FileSystemResizePending",
            "FileSystemResizePending NodeResizeError",
        );
        for (before, step, capacity, expected) in [
            (pending, Started, 2, ("1", running, waits)),
            (running, Finished, 2, ("2", "", "")),
            (running, Failed, 2, ("1", running, failed)),
            (
                running,
                Infeasible,
                2,
                ("1", "NodeResizeInfeasible", failed),
            ),
            (pending, Finished, 3, ("2", pending, waits)),
            (
                "ControllerResizeInProgress",
                Finished,
                2,
                ("2", "ControllerResizeInProgress", waits),
            ),
        ] {
            let mut status = json!({"capacity": {"storage": "1"}, STATUSES: {"storage": before}, "conditions": [{"type": waits}]});
            let report = Expansion {
                step: step.into(),
                size: "2".to_owned(),
                ..Expansion::default()
            };
            record(&mut status, &report, capacity, "now");
            let conditions = items(&status["conditions"]).iter();
            let conditions: Vec<&str> = conditions.map(|it| text(&it["type"])).collect();
            let size = text(&status["capacity"]["storage"]);
            let state = text(&status[STATUSES]["storage"]);
            assert_eq!((size, state, &*conditions.join(" ")), expected, "{step:?}");
        }
    }
}
