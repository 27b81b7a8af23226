//! How a Deployment is restored: its old ReplicaSets are its rollout history, and come back with it.

use crate::restore::{Dependents, RestoreHooks};
use serde_json::Value;

/// The label that the controller adds to a ReplicaSet's copy of the template.
const HASH_LABEL: &str = "pod-template-hash";
const DEFAULT_HISTORY_LIMIT: u64 = 10;

#[derive(Debug)]
pub(super) struct DeploymentRestore;

impl RestoreHooks for DeploymentRestore {
    fn dependents(&self, resource: &str) -> Dependents {
        match resource {
            "apps/replicasets" => Dependents::ManagedWithHistory,
            _ => Dependents::Restored,
        }
    }

    /// The controller creates only the ReplicaSet of the current template, and not even that while the Deployment is paused. It would
    /// delete again what exceeds the history limit.
    fn is_history(&self, deployment: &Value, replica_set: &Value, present: usize) -> bool {
        let spec = &deployment["spec"];
        let limit = spec["revisionHistoryLimit"].as_u64();
        let has_room = present as u64 <= limit.unwrap_or(DEFAULT_HISTORY_LIMIT);
        has_room && (spec["paused"] == true || template(deployment) != template(replica_set))
    }
}

/// The pod template without the hash label.
fn template(object: &Value) -> Value {
    let mut template = object["spec"]["template"].clone();
    if let Some(Value::Object(labels)) = template.pointer_mut("/metadata/labels") {
        labels.shift_remove(HASH_LABEL);
    }
    template
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn history_is_what_the_controller_neither_creates_nor_prunes() {
        let template = |image: &str, labels: Value| json!({"metadata": {"labels": labels}, "spec": {"containers": [{"image": image}]}});
        // The ReplicaSet's image, paused, ReplicaSets present, expected.
        let rows = [
            ("old", false, 0, true),
            ("old", false, 2, true),
            ("old", false, 3, false),
            ("current", false, 0, false),
            ("current", true, 0, true),
        ];
        for (image, paused, present, expected) in rows {
            let current = template("current", json!({"app": "a"}));
            let deployment =
                json!({"spec": {"paused": paused, "revisionHistoryLimit": 2, "template": current}});
            let set = json!({"spec": {"template": template(image, json!({"app": "a", HASH_LABEL: "x"}))}});
            let found = DeploymentRestore.is_history(&deployment, &set, present);
            assert_eq!(found, expected, "{image} {paused} {present}");
        }
    }
}
