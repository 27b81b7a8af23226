//! The `ephemeralcontainers` subresource: containers can be added to a pod for debugging, and never changed or removed.

use super::update::{difference, is_static, with_spec};
use crate::kind::{Checked, Context, Kind};
use crate::resources::checks::Findings;
use crate::resources::strategy::{drop_disabled, refuse};
use encoding::go::go_quote;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use types::json::{items, take_from, text};

const LIST: &str = "ephemeralContainers";
const PATH: &str = "spec.ephemeralContainers";
const NOT_ALLOWED: &str = "cannot be set for an Ephemeral Container";
const FORBIDDEN_FIELDS: [&str; 9] = [
    "ports",
    "resources",
    "resizePolicy",
    "restartPolicy",
    "restartPolicyRules",
    "livenessProbe",
    "readinessProbe",
    "startupProbe",
    "lifecycle",
];

pub(super) fn update(
    kind: &Kind,
    old: &Value,
    new: &mut Value,
    context: &Context,
) -> Checked<Vec<String>> {
    let dropped = drop_disabled(kind, old, new, context);
    let mut spec = old["spec"].clone();
    take_from(&new["spec"], &mut spec, LIST);
    let mut found = with_spec(old, new, spec);
    if is_static(old) {
        found.forbidden("[]", "static pods do not support ephemeral containers");
    }
    validate(&new["spec"], &mut found);
    let (before, after) = (items(&old["spec"][LIST]), items(&new["spec"][LIST]));
    let by_name: BTreeMap<&str, &Value> =
        after.iter().map(|one| (text(&one["name"]), one)).collect();
    for container in before {
        let name = text(&container["name"]);
        let problem = match by_name.get(name) {
            None => "removed\n".to_owned(),
            Some(&changed) if changed != container => {
                format!("changed\n{}", difference(container, changed))
            }
            Some(_) => continue,
        };
        found.forbidden(
            PATH,
            format!(
                "existing ephemeral containers {} may not be {problem}",
                go_quote(name)
            ),
        );
    }
    refuse(kind, new, found.0)?;
    Ok(dropped)
}

/// The rules beyond those of every container.
fn validate(spec: &Value, found: &mut Findings) {
    let others = items(&spec["containers"])
        .iter()
        .chain(items(&spec["initContainers"]));
    let others: BTreeSet<&str> = others.map(|container| text(&container["name"])).collect();
    let mut taken = others.clone();
    for (index, container) in items(&spec[LIST]).iter().enumerate() {
        let at = |field: &str| format!("{PATH}[{index}].{field}");
        let (name, target) = (
            text(&container["name"]),
            text(&container["targetContainerName"]),
        );
        if !taken.insert(name) {
            found.duplicate(at("name"), name);
        }
        if !target.is_empty() && !others.contains(target) {
            found.not_found(at("targetContainerName"), target);
        }
        for field in FORBIDDEN_FIELDS {
            let value = &container[field];
            let is_default =
                field == "resources" && value.as_object().is_some_and(|map| map.is_empty());
            if !value.is_null() && !is_default {
                found.forbidden(at(field), NOT_ALLOWED);
            }
        }
        for (index, mount) in items(&container["volumeMounts"]).iter().enumerate() {
            for field in ["subPath", "subPathExpr"] {
                if !text(&mount[field]).is_empty() {
                    found.forbidden(at(&format!("volumeMounts[{index}].{field}")), NOT_ALLOWED);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::cases::{Cases, patched};
    use crate::resources::core::pod::KIND;
    use crate::resources::strategy;
    use crate::testing::template;

    #[test]
    fn containers_are_only_added_and_only_through_the_subresource() {
        let cases = Cases::new(&KIND, template("Always"));
        let debug = r#"{"metadata": {"labels": {"a": "b"}}, "spec": {"hostname": "h", "ephemeralContainers": [{"name": "d", "image": "i:1", "targetContainerName": "c"}]}}"#;
        cases.check_creates(&[(
            debug,
            &["spec.ephemeralContainers: Forbidden: cannot be set on create"],
        )]);
        let old = patched(
            &cases.created("{}"),
            r#"{"metadata": {"creationTimestamp": "1970-01-01T00:00:10Z"}}"#,
        );
        cases.check_updates(strategy::update, &old, &[(debug, &["spec: Forbidden"])]);
        cases.check_updates(update, &old, &[(
            r#"{"spec": {"ephemeralContainers": [{"name": "c", "image": "i", "targetContainerName": "x", "ports": [{"containerPort": 1}]}]}}"#,
            &["spec.ephemeralContainers[0].name: Duplicate", "spec.ephemeralContainers[0].targetContainerName: Not found", "spec.ephemeralContainers[0].ports: Forbidden"],
        )]);
        let added = cases.updated(update, &old, debug);
        assert_eq!(added["spec"][LIST][0]["name"], "d");
        assert_eq!(added["metadata"]["generation"], 2);
        assert!(added["spec"]["hostname"].is_null() && added["metadata"]["labels"].is_null());
        cases.check_updates(update, &added, &[
            (r#"{"spec": {"ephemeralContainers": null}}"#, &["spec.ephemeralContainers: Forbidden: existing ephemeral containers \"d\" may not be removed"]),
            (r#"{"spec": {"ephemeralContainers": [{"name": "d", "image": "i:2"}]}}"#, &["spec.ephemeralContainers: Forbidden: existing ephemeral containers \"d\" may not be changed"]),
        ]);
    }
}
