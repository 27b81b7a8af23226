//! Removes the start times of grace periods, so that the downtime neither evicts a pod nor detaches a volume by force.
//! The controllers set them again.

use super::{ATTACHMENTS, NODES};
use eventstore::Key;
use serde_json::Value;

/// The resources that have such times.
pub const RESOURCES: [&str; 2] = [NODES, ATTACHMENTS];

pub fn restart(key: &Key, object: &mut Value) {
    if key.resource == ATTACHMENTS {
        if let Some(Value::Object(annotations)) = object.pointer_mut("/metadata/annotations") {
            annotations.shift_remove("reckon.dev/detach-requested");
        }
        return;
    }
    let taints = object.pointer_mut("/spec/taints");
    for taint in taints.and_then(Value::as_array_mut).into_iter().flatten() {
        if taint["effect"] == "NoExecute"
            && let Some(taint) = taint.as_object_mut()
        {
            taint.shift_remove("timeAdded");
        }
    }
}
