//! Finds the workload that controls an object, and reads its selector.

use crate::Overlay;
use eventstore::{Key, Object};
use serde_json::Value;
use std::sync::Arc;
use types::json::{items, text};
use types::selector::LabelSelector;

/// The stored workload that `object` names as its controller. None for any other kind of controller.
pub(crate) fn workload_of<'a>(
    object: &Value,
    namespace: &str,
    cluster: &'a Overlay,
) -> Option<&'a Arc<Object>> {
    let references = items(&object["metadata"]["ownerReferences"]);
    let reference = references.iter().find(|it| it["controller"] == true)?;
    let resource = match (text(&reference["apiVersion"]), text(&reference["kind"])) {
        ("v1", "ReplicationController") => "replicationcontrollers",
        ("apps/v1", "ReplicaSet") => "apps/replicasets",
        ("apps/v1", "Deployment") => "apps/deployments",
        ("apps/v1", "StatefulSet") => "apps/statefulsets",
        ("apps/v1", "DaemonSet") => "apps/daemonsets",
        ("batch/v1", "Job") => "batch/jobs",
        _ => return None,
    };

    let workload = cluster.get(&Key::new(resource, namespace, text(&reference["name"])))?;
    (reference["uid"] == workload.uid().to_string()).then_some(workload)
}

/// None if it cannot be read. The workload's controller then does nothing.
pub(crate) fn selector_of(workload: &Object) -> Option<LabelSelector> {
    LabelSelector::of_workload(&workload.key.resource, &workload.bytes).ok()
}
