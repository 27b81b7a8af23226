//! The Events that an agent causes: about its own pods, and about labels that its node was refused.

use super::{ReportError, Writer, create, put};
use agent_protocol::proto::PodEvent;
use eventstore::{Digest, Intent, Key};
use serde_json::{Value, json};

const EVENTS: &str = "events";
/// Kubernetes' limit for the note of an Event, and far more than a reason or a field path needs.
const TEXT_BYTES_MAX: usize = 1_024;

impl Writer {
    /// The queue has checked that the pod is this node's.
    pub(super) async fn write_pod_event(&self, report: &PodEvent) -> Result<(), ReportError> {
        if !matches!(report.r#type.as_str(), "Normal" | "Warning") {
            let reason = "the type of an Event must be Normal or Warning";
            return Err(ReportError::Invalid(reason.to_owned()));
        }
        let mut involved = json!({
            "kind": "Pod", "namespace": report.namespace, "name": report.name, "uid": report.uid, "apiVersion": "v1",
        });
        if !report.field_path.is_empty() {
            involved["fieldPath"] = json!(truncated(&report.field_path));
        }
        self.write_event(&involved, &report.r#type, &report.reason, &report.message)
            .await
    }

    /// Equal events are counted in one object.
    pub(super) async fn write_event(
        &self,
        involved: &Value,
        type_: &str,
        reason: &str,
        message: &str,
    ) -> Result<(), ReportError> {
        let text = |field: &str| involved[field].as_str().unwrap_or_default();
        let parts = [text("uid"), reason, message, text("fieldPath")].map(str::as_bytes);
        let hash = Digest::of(&parts).to_string();
        let namespace = involved["namespace"].as_str().unwrap_or("default");
        let name = format!("{}.{}", text("name"), &hash[..16]);
        let key = Key::new(EVENTS, namespace, name.as_str());
        let now = self.replica.now().to_string();
        self.change(&key, |current| match current {
            None => {
                let event = json!({
                    "kind": "Event", "apiVersion": "v1", "metadata": {"name": name, "namespace": namespace},
                    "involvedObject": involved, "reason": truncated(reason), "message": truncated(message),
                    "source": {"component": "kubelet", "host": self.node}, "firstTimestamp": now, "lastTimestamp": now, "count": 1,
                    "type": type_, "eventTime": null, "reportingComponent": "kubelet", "reportingInstance": self.node,
                });
                create(&key, &event)
            }
            Some(object) => {
                let mut event = object.to_value();
                event["count"] = json!(event["count"].as_i64().unwrap_or(1) + 1);
                event["lastTimestamp"] = json!(now);
                put(object, &event, Intent::Update)
            }
        })
        .await
    }
}

fn truncated(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}
