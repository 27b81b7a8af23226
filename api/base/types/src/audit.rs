//! The `audit.k8s.io/v1` Event, as the audit log and `reckon export` write it.

use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Level {
    None,
    #[default]
    Metadata,
    Request,
    RequestResponse,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    RequestReceived,
    /// Only for a long-running request.
    ResponseStarted,
    #[default]
    ResponseComplete,
    Panic,
}

/// A field that is null or an empty string is left out.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Event {
    pub level: Level,
    #[serde(rename = "auditID")]
    pub audit_id: String,
    pub stage: Stage,
    #[serde(rename = "requestURI")]
    pub request_uri: String,
    pub verb: String,
    /// Who authenticated.
    pub user: Value,
    pub impersonated_user: Value,
    pub authentication_metadata: Value,
    #[serde(rename = "sourceIPs")]
    pub source_ips: Option<Vec<String>>,
    pub user_agent: String,
    pub object_ref: Value,
    pub response_status: Value,
    pub request_object: Value,
    pub response_object: Value,
    pub request_received_timestamp: String,
    pub stage_timestamp: String,
    pub annotations: Value,
}

impl Event {
    pub fn to_value(&self) -> Value {
        let mut event = serde_json::json!({"kind": "Event", "apiVersion": "audit.k8s.io/v1"});
        if let (Some(event), Ok(Value::Object(fields))) =
            (event.as_object_mut(), serde_json::to_value(self))
        {
            event.extend(fields);
        }
        for field in ["objectRef", "annotations"] {
            drop_empty(&mut event[field]);
        }
        drop_empty(&mut event);
        event
    }
}

fn drop_empty(object: &mut Value) {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| !value.is_null() && *value != "");
    }
}
