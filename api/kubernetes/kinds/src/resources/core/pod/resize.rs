//! The `resize` subresource: changes the CPU and memory of a pod within its QoS class, and the sizes of its volumes in memory.

use super::pod_level;
use super::update::{is_static, with_spec};
use crate::kind::{Checked, Context, Kind};
use crate::resources::checks::Findings;
use crate::resources::strategy::{added_client_errors, refuse};
use serde_json::Value;
use types::json::{entries, items, object_at, take_from};
use types::pod::QosClass;
use types::quantity::Quantity;

const LISTS: [&str; 2] = ["containers", "initContainers"];

pub(super) fn update(
    kind: &Kind,
    old: &Value,
    new: &mut Value,
    context: &Context,
) -> Checked<Vec<String>> {
    refuse(kind, old, check_order(&old["spec"], &new["spec"]).0)?;
    let mut spec = resized(&old["spec"], &new["spec"]);
    pod_level::complete_resized(&old["spec"], &mut spec, context);
    let mut found = with_spec(old, new, spec);
    found.extend(added_client_errors(kind, old, new, context));
    let (before, after) = (&old["spec"], &new["spec"]);
    if is_static(old) {
        found.forbidden("[]", "static pods cannot be resized");
    }
    if before["os"]["name"] == "windows" {
        found.forbidden("[]", "windows pods cannot be resized");
    }
    if QosClass::of_spec(before).as_str() != QosClass::of_spec(after).as_str() {
        found.invalid(
            "spec",
            old["status"]["qosClass"].clone(),
            "Pod QOS Class may not change as a result of resizing",
        );
    }
    validate_pod_level(&before["resources"], &after["resources"], &mut found);
    for list in LISTS {
        for (index, (old, new)) in items(&before[list])
            .iter()
            .zip(items(&after[list]))
            .enumerate()
        {
            validate_container(
                old,
                new,
                list == "initContainers",
                &format!("spec.{list}[{index}]"),
                &mut found,
            );
        }
    }
    let (stored, sent) = (items(&before["volumes"]), items(&after["volumes"]));
    validate_size_limits(stored, sent, &mut found);
    // As in Kubernetes, other changes of the volumes are reported only if nothing else is wrong.
    if found.0.is_empty() {
        validate_volumes(stored, sent, &mut found);
    }
    refuse(kind, new, found.0)?;
    Ok(Vec::new())
}

fn check_order(old: &Value, new: &Value) -> Findings {
    let mut found = Findings::new();
    for list in LISTS {
        let (old, new) = (items(&old[list]), items(&new[list]));
        if old.len() != new.len() {
            found.forbidden(
                format!("spec.{list}"),
                format!("{list} may not be added or removed on resize"),
            );
            continue;
        }
        for index in (0..old.len()).filter(|index| old[*index]["name"] != new[*index]["name"]) {
            found.forbidden(
                format!("spec.{list}[{index}].name"),
                format!("{list} may not be renamed or reordered on resize"),
            );
        }
    }
    found
}

/// The stored spec with the resources, resize policies and volumes that were sent.
fn resized(stored: &Value, sent: &Value) -> Value {
    let mut spec = stored.clone();
    // A client that does not know pod-level resources leaves them out.
    if !sent["resources"].is_null() {
        take_from(sent, &mut spec, "resources");
    }
    take_from(sent, &mut spec, "volumes");
    for list in LISTS {
        let containers = spec.get_mut(list).and_then(Value::as_array_mut);
        for (container, sent) in containers.into_iter().flatten().zip(items(&sent[list])) {
            take_from(sent, container, "resources");
            take_from(sent, container, "resizePolicy");
        }
    }
    spec
}

/// Those of `requests` and `limits` that have lost a resource.
fn shrunk<'a>(old: &'a Value, new: &'a Value) -> impl Iterator<Item = &'static str> + 'a {
    let has_lost =
        move |list: &&str| entries(&old[*list]).any(|(name, _)| new[*list][name].is_null());
    ["requests", "limits"].into_iter().filter(has_lost)
}

/// True if anything but CPU and memory differs.
fn changes_others(old: &Value, new: &Value) -> bool {
    let differs = |list: &str| {
        let mut names = entries(&old[list])
            .chain(entries(&new[list]))
            .map(|(name, _)| name.as_str());
        names.any(|name| !matches!(name, "cpu" | "memory") && old[list][name] != new[list][name])
    };
    differs("requests") || differs("limits") || old["claims"] != new["claims"]
}

fn validate_pod_level(old: &Value, new: &Value, found: &mut Findings) {
    for list in shrunk(old, new) {
        found.forbidden(
            format!("spec.resources.{list}"),
            format!("pod-level resource {list} cannot be removed"),
        );
    }
    if changes_others(old, new) {
        found.forbidden(
            "spec",
            "only cpu and memory resources are mutable at pod-level",
        );
    }
}

fn validate_container(old: &Value, new: &Value, is_init: bool, path: &str, found: &mut Findings) {
    for list in shrunk(&old["resources"], &new["resources"]) {
        found.forbidden(
            format!("{path}.resources.{list}"),
            format!("resource {list} cannot be removed"),
        );
    }
    if changes_others(&old["resources"], &new["resources"])
        || old["resizePolicy"] != new["resizePolicy"]
    {
        if is_init {
            found.forbidden(
                path,
                "only cpu and memory resources for init or sidecar containers are mutable",
            )
        } else {
            found.forbidden("spec", "only cpu and memory resources are mutable")
        }
    }
    let restarts = items(&new["resizePolicy"])
        .iter()
        .any(|policy| policy["restartPolicy"] == "RestartContainer");
    if is_init && restarts && new["restartPolicy"] != "Always" && old != new {
        found.forbidden(path, "non-sidecar init containers with a resize policy of RestartContainer cannot be resized");
    }
}

fn validate_size_limits(old: &[Value], new: &[Value], found: &mut Findings) {
    if old.len() != new.len() {
        return;
    }

    let limit = |dir: &Value| Quantity::from_json(&dir["sizeLimit"]);
    for (index, (old, new)) in old.iter().zip(new).enumerate() {
        let (before, after) = (&old["emptyDir"], &new["emptyDir"]);
        let is_same_volume = old["name"] == new["name"] && before.is_object() && after.is_object();
        if is_same_volume && after["medium"] != "Memory" && limit(before) != limit(after) {
            found.forbidden(
                format!("spec.volumes[{index}].emptyDir.sizeLimit"),
                "sizeLimit is only mutable for memory-backed emptyDir volumes",
            );
        }
    }
}

/// Refuses every change but that of a `sizeLimit`.
fn validate_volumes(old: &[Value], new: &[Value], found: &mut Findings) {
    if old.len() != new.len() {
        return found.forbidden(
            "spec.volumes",
            "volumes may not be added or removed on resize",
        );
    }

    let without_limit = |volume: &Value| {
        let mut volume = volume.clone();
        if let Some(dir) = object_at(&mut volume, "emptyDir") {
            dir.shift_remove("sizeLimit");
        }
        volume
    };
    for (index, (old, new)) in old.iter().zip(new).enumerate() {
        if old["name"] != new["name"] {
            found.forbidden(
                format!("spec.volumes[{index}].name"),
                "volumes may not be renamed or reordered on resize",
            );
        } else if without_limit(old) != without_limit(new) {
            found.forbidden(
                format!("spec.volumes[{index}]"),
                "only sizeLimit of memory-backed emptyDir volumes is mutable on resize",
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::cases::{Cases, patched};
    use crate::resources::core::pod::KIND;
    use crate::testing::template;
    use serde_json::json;

    fn by_client(
        kind: &Kind,
        old: &Value,
        new: &mut Value,
        context: &Context,
    ) -> Checked<Vec<String>> {
        let context = Context {
            client_rules: Some(crate::resources::client_rules::validate),
            ..context.clone()
        };
        update(kind, old, new, &context)
    }

    #[test]
    fn only_cpu_and_memory_change_within_the_class() {
        let cases = Cases::new(&KIND, template("Always"));
        let with = |resources: Value| {
            json!({"spec": {"containers": [{"name": "c", "image": "i:1", "resources": resources}]}})
                .to_string()
        };
        let old = cases.created(&with(json!({"requests": {"cpu": "1", "memory": "1Gi"}})));
        let larger = with(json!({"requests": {"cpu": "2", "memory": "1Gi"}}));
        let resized = cases.updated(update, &old, &larger.replace("i:1", "i:2"));
        let container = &resized["spec"]["containers"][0];
        assert_eq!(
            [
                &container["image"],
                &container["resources"]["requests"]["cpu"]
            ],
            ["i:1", "2"]
        );
        cases.check_updates(update, &old, &[
            (&with(json!({"requests": {"cpu": "1"}})), &["spec.containers[0].resources.requests: Forbidden"]),
            (&with(json!({"limits": {"cpu": "1", "memory": "1Gi"}})), &["spec: Invalid value: \"Burstable\": Pod QOS Class may not change"]),
            (&with(json!({"requests": {"cpu": "1", "memory": "1Gi", "ephemeral-storage": "1"}})), &["spec: Forbidden: only cpu and memory"]),
            (&larger.replace("\"c\"", "\"d\""), &["spec.containers[0].name: Forbidden"]),
        ]);
        let running = patched(
            &old,
            r#"{"status": {"containerStatuses": [{"name": "c", "state": {"running": {}}}]}}"#,
        );
        cases.check_updates(update, &running, &[(&larger, &[])]);
    }

    #[test]
    fn pod_level_resources_that_are_left_out_stay() {
        let cases = Cases::new(&KIND, template("Always"));
        let old = cases.created(r#"{"spec": {"resources": {"requests": {"cpu": "1"}}}}"#);
        let resized = cases.updated(update, &old, r#"{"spec": {"resources": null}}"#);
        assert_eq!(resized["spec"], old["spec"]);
    }

    #[test]
    fn of_the_volumes_only_the_size_limit_in_memory_changes() {
        let cases = Cases::new(&KIND, template("Always"));
        let with = |memory: Value, disk: &str| {
            let disk = json!({"name": "disk", "emptyDir": {"sizeLimit": disk}});
            json!({"spec": {"volumes": [{"name": "fast", "emptyDir": memory}, disk]}}).to_string()
        };
        let memory = |limit: Value| json!({"medium": "Memory", "sizeLimit": limit});
        let old = cases.created(&with(memory(json!("1Mi")), "1Ki"));

        let larger = with(memory(json!("2Mi")), "1Ki");
        let resized = cases.updated(update, &old, &larger);
        assert_eq!(
            resized["spec"]["volumes"][0]["emptyDir"]["sizeLimit"],
            "2Mi"
        );
        assert_eq!(resized["metadata"]["generation"], 2);

        cases.check_updates(
            by_client,
            &old,
            &[
                (&with(json!({"medium": "Memory"}), "1Ki"), &[]),
                (&with(memory(json!("0")), "1024"), &[]),
                (
                    &with(memory(json!("-1")), "1Ki"),
                    &["spec.volumes[0].emptyDir.sizeLimit: "],
                ),
                (
                    &with(memory(json!("1Mi")), "2Ki"),
                    &["spec.volumes[1].emptyDir.sizeLimit: Forbidden: sizeLimit is only mutable"],
                ),
                (
                    &with(json!({"sizeLimit": "1Mi"}), "1Ki"),
                    &["spec.volumes[0]: Forbidden: only sizeLimit"],
                ),
                (
                    &larger.replace("fast", "other"),
                    &["spec.volumes[0].name: Forbidden"],
                ),
                (
                    r#"{"spec": {"volumes": null}}"#,
                    &["spec.volumes: Forbidden: volumes may not be added or removed"],
                ),
            ],
        );
    }
}
