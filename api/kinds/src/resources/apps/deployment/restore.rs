//! How a Deployment is restored: as one more rollout, so its revision counter is not rolled back.

use crate::restore::RestoreHooks;
use serde_json::Value;
use types::json::{map_at, object_at};

/// The deployment controller's count of rollouts.
const REVISION: &str = "deployment.kubernetes.io/revision";

#[derive(Debug)]
pub(super) struct DeploymentRestore;

impl RestoreHooks for DeploymentRestore {
    fn keep_assigned(&self, current: &Value, restored: &mut Value) {
        let Some(metadata) = object_at(restored, "metadata") else {
            return;
        };
        if let Some(revision) = current["metadata"]["annotations"].get(REVISION) {
            if let Some(annotations) = map_at(metadata, "annotations") {
                annotations.insert(REVISION.to_owned(), revision.clone());
            }
        } else if let Some(Value::Object(annotations)) = metadata.get_mut("annotations") {
            annotations.shift_remove(REVISION);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn live_deployment_keeps_its_revision() {
        // Annotations: current, past, restored.
        let rows = [
            (
                json!({REVISION: "5", "a": "new"}),
                json!({REVISION: "2", "a": "old"}),
                json!({REVISION: "5", "a": "old"}),
            ),
            (json!({REVISION: "5"}), Value::Null, json!({REVISION: "5"})),
            (
                Value::Null,
                json!({REVISION: "2", "a": "old"}),
                json!({"a": "old"}),
            ),
            (Value::Null, Value::Null, Value::Null),
        ];
        let deployment = |annotations: &Value| json!({"metadata": {"annotations": annotations}});
        for (current, past, expected) in rows {
            let mut restored = deployment(&past);
            DeploymentRestore.keep_assigned(&deployment(&current), &mut restored);
            assert_eq!(restored, deployment(&expected), "{current} {past}");
        }
    }
}
