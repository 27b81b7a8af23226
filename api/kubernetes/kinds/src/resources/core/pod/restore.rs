//! How a Pod is restored: a live pod stays on its node, a re-created pod is scheduled again, and a finished pod does not run twice.

use super::TOKEN_VOLUME_PREFIX;
use super::completion::keep_completed;
use crate::restore::{Dependents, RestoreHooks};
use serde_json::{Value, json};
use types::json::{items, take_from, text};

#[derive(Debug)]
pub(super) struct PodRestore;

impl RestoreHooks for PodRestore {
    fn keep_assigned(&self, current: &Value, restored: &mut Value) {
        let Some(spec) = restored.get_mut("spec") else {
            return;
        };
        take_from(&current["spec"], spec, "nodeName");
        take_from(&current["spec"], spec, "ephemeralContainers");
        keep_token_volume_name(&current["spec"], spec);
        keep_completed(&current["spec"], restored);
    }

    fn prepare_recreate(&self, pod: &mut Value) {
        if let Some(spec) = pod.get_mut("spec").and_then(Value::as_object_mut) {
            spec.shift_remove("nodeName");
            spec.shift_remove("ephemeralContainers");
        }
    }

    /// The claim of a generic ephemeral volume, or from a ResourceClaimTemplate, lives and dies with its pod.
    fn dependents(&self, resource: &str) -> Dependents {
        match resource {
            "persistentvolumeclaims" | types::quota::RESOURCE_CLAIMS => Dependents::Managed,
            _ => Dependents::Restored,
        }
    }

    fn has_completed(&self, pod: &Value) -> bool {
        matches!(text(&pod["status"]["phase"]), "Succeeded" | "Failed")
    }
}

/// Two pods created from one manifest differ only in the random name of this volume, which is not a change to restore.
fn keep_token_volume_name(current: &Value, restored: &mut Value) {
    let (Some(past_name), Some(current_name)) = (token_volume(restored), token_volume(current))
    else {
        return;
    };
    let rename = |named: &mut Value| {
        if named["name"] == past_name {
            named["name"] = json!(current_name);
        }
    };
    items_mut(restored, "volumes").for_each(rename);
    for list in ["initContainers", "containers"] {
        for container in items_mut(restored, list) {
            items_mut(container, "volumeMounts").for_each(rename);
        }
    }
}

fn token_volume(spec: &Value) -> Option<String> {
    let volumes = items(&spec["volumes"]).iter();
    let mut names = volumes.map(|volume| text(&volume["name"]));
    let name = names.find(|name| name.starts_with(TOKEN_VOLUME_PREFIX))?;
    Some(name.to_owned())
}

fn items_mut<'a>(object: &'a mut Value, list: &str) -> impl Iterator<Item = &'a mut Value> {
    let list = object.get_mut(list).and_then(Value::as_array_mut);
    list.into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_token(suffix: &str, image: &str) -> Value {
        let name = format!("{TOKEN_VOLUME_PREFIX}{suffix}");
        let container = json!({"image": image, "volumeMounts": [{"name": "data"}, {"name": name}]});
        json!({"spec": {
            "volumes": [{"name": "data"}, {"name": name}],
            "initContainers": [container], "containers": [container],
        }})
    }

    #[test]
    fn live_pod_keeps_its_node_and_token_volume_name() {
        let on = |node: &str| json!({"spec": {"nodeName": node}});
        let unbound = json!({"spec": {}});
        // Current, past, restored.
        let rows = [
            (on("n2"), on("n1"), on("n2")),
            (on("n2"), unbound.clone(), on("n2")),
            (unbound.clone(), on("n1"), unbound.clone()),
            (
                with_token("bbbbb", "new"),
                with_token("aaaaa", "old"),
                with_token("bbbbb", "old"),
            ),
            (
                unbound,
                with_token("aaaaa", "old"),
                with_token("aaaaa", "old"),
            ),
        ];
        for (current, mut past, expected) in rows {
            PodRestore.keep_assigned(&current, &mut past);
            assert_eq!(past, expected, "{current}");
        }
    }

    #[test]
    fn recreated_pod_is_unbound() {
        let mut pod =
            json!({"spec": {"nodeName": "n1", "hostname": "a", "ephemeralContainers": [{}]}});
        PodRestore.prepare_recreate(&mut pod);
        assert_eq!(pod, json!({"spec": {"hostname": "a"}}));
    }

    #[test]
    fn only_terminal_phases_count_as_completed() {
        let rows = [
            (json!("Succeeded"), true),
            (json!("Failed"), true),
            (json!("Running"), false),
            (json!("Pending"), false),
            (Value::Null, false),
        ];
        for (phase, expected) in rows {
            let pod = json!({"status": {"phase": phase}});
            assert_eq!(PodRestore.has_completed(&pod), expected, "{pod}");
        }
    }
}
