//! What a pod gets once, when it is created: its probes' protocol, its merged label keys and its pod-level defaults.
//!
//! A stored pod never gets them later. Whether it has them makes no difference to an update or a restore.

use super::update::is_static;
use super::{label_keys, pod_level};
use crate::kind::Context;
use crate::resources::formats::items_mut;
use eventstore::VERSION_KUBERNETES_1_38;
use serde_json::Value;
use types::json::{equal, items, set_default, take_from};

const HTTP1: &str = "HTTP1";
const CONTAINER_LISTS: [&str; 2] = ["/containers", "/initContainers"];
/// Relative to a container.
const HTTP_ACTIONS: [&str; 5] = [
    "/livenessProbe/httpGet",
    "/readinessProbe/httpGet",
    "/startupProbe/httpGet",
    "/lifecycle/postStart/httpGet",
    "/lifecycle/preStop/httpGet",
];

/// Completes a new pod, after admission has added its containers and labels.
pub(super) fn complete(pod: &mut Value, context: &Context) {
    if context.is_restore {
        return;
    }

    let is_finished = context.level >= VERSION_KUBERNETES_1_38;
    // A mirror pod shows the resources that its node has given to the static pod.
    let follows_containers = is_finished && !is_static(pod);
    let labels = pod["metadata"]["labels"].clone();
    let Some(spec) = pod.get_mut("spec") else {
        return;
    };

    if is_finished {
        default_protocols(spec);
        label_keys::merge(spec, &labels);
    }
    if follows_containers {
        pod_level::default_new(spec, context);
    } else {
        pod_level::default_to_limits(spec);
    }
}

fn default_protocols(spec: &mut Value) {
    for list in CONTAINER_LISTS {
        for container in items_mut(spec, list) {
            for pointer in HTTP_ACTIONS {
                if let Some(Value::Object(action)) = container.pointer_mut(pointer) {
                    set_default(action, "protocol", HTTP1);
                }
            }
        }
    }
}

/// Gives `pod` the stored spec's form of each part in which the two differ only by what a creation adds.
pub(super) fn keep_completed(stored: &Value, pod: &mut Value) {
    if equal(stored, &pod["spec"]) {
        return;
    }

    let mut completed = pod["spec"].clone();
    label_keys::merge(&mut completed, &pod["metadata"]["labels"]);
    let Some(spec) = pod.get_mut("spec") else {
        return;
    };
    for field in ["affinity", "topologySpreadConstraints"] {
        if completed[field] == stored[field] {
            take_from(stored, spec, field);
        }
    }

    if pod_level::could_default_to(spec, &stored["resources"]) {
        take_from(stored, spec, "resources");
    }
    keep_protocols(stored, spec);
}

fn keep_protocols(stored: &Value, spec: &mut Value) {
    let is_default = |action: &Value| action["protocol"].is_null() || action["protocol"] == HTTP1;
    for list in CONTAINER_LISTS {
        let before = stored.pointer(list).map_or_default(items);
        for (before, container) in before.iter().zip(items_mut(spec, list)) {
            for pointer in HTTP_ACTIONS {
                if let (Some(old), Some(new)) =
                    (before.pointer(pointer), container.pointer_mut(pointer))
                    && is_default(old)
                    && is_default(new)
                {
                    take_from(old, new, "protocol");
                }
            }
        }
    }
}
