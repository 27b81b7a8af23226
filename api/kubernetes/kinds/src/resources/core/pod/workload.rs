//! What the kinds with a pod template share: selector and template checks, rollout limits, status counters, columns and warnings.

use super::{defaults, validation, warnings};
use crate::kind::{Column, Context};
use crate::resources::checks::Findings;
use crate::resources::selector::label_selector;
use crate::resources::strategy::{count_generation, keep_status};
use crate::restore::{Dependents, RestoreHooks};
use crate::table::column;
use serde_json::{Map, Value};
use types::error::FieldError;
use types::json::{entries, items, map_at, text};
use types::names;
use types::selector::LabelSelector;

pub use crate::resources::paths::template_path;

pub const CONTAINERS: Column = column(
    "Containers",
    "string",
    1,
    "Names of each container in the template.",
);
pub const IMAGES: Column = column(
    "Images",
    "string",
    1,
    "Images referenced by each container in the template.",
);

const DEFAULT_HISTORY_LIMIT: i64 = 10;

/// An integer field that is omitted when it is 0.
pub fn count(value: &Value) -> i64 {
    value.as_i64().unwrap_or_default()
}

/// Sets the defaults of `holder.template`.
pub fn default_template(holder: &mut Map<String, Value>) {
    if let Some(template) = map_at(holder, "template") {
        defaults::template(template);
    }
}

/// Keeps the status, and counts a change of the spec in the generation.
pub fn prepare_update(old: &Value, new: &mut Value, _: &Context) {
    keep_status(old, new);
    let changed = old["spec"] != new["spec"];
    count_generation(old, new, changed);
}

/// `spec.selector` must be present and well formed, and must not select everything. `of` names the kind in the error.
pub fn validate_selector(selector: &Value, of: &str, found: &mut Findings) {
    if selector.is_null() {
        return found.required("spec.selector", "");
    }
    let before = found.0.len();
    label_selector(selector, "spec.selector", found);
    if found.0.len() > before && of != "daemonset" {
        found.invalid("spec.selector", selector.clone(), "invalid label selector");
    }
    if entries(&selector["matchLabels"]).next().is_none()
        && items(&selector["matchExpressions"]).is_empty()
    {
        found.invalid(
            "spec.selector",
            selector.clone(),
            format!("empty selector is invalid for {of}"),
        );
    }
}

/// The selector must match the labels of `spec.template`.
///
/// As in Kubernetes, a malformed selector gets only its own error. `selector_tests` requires every kind to have that check.
pub fn validate_selects(selector: &Value, template: &Value, found: &mut Findings) {
    let labels = &template["metadata"]["labels"];
    if LabelSelector::from_object(Some(selector)).is_ok_and(|selector| !selector.matches(labels)) {
        found.invalid(
            "spec.template.metadata.labels",
            labels.clone(),
            "`selector` does not match template `labels`",
        );
    }
}

/// `spec.template` of a kind whose pods run until they are deleted. `of` names the kind in the error.
pub fn validate_template(selector: &Value, template: &Value, of: &str, found: &mut Findings) {
    if template.is_null() {
        return found.required("spec.template", "");
    }
    validate_selects(selector, template, found);
    found.extend(validation::template(template, "spec.template"));
    let restart = text(&template["spec"]["restartPolicy"]);
    if restart != "Always" && !restart.is_empty() {
        found.not_supported("spec.template.spec.restartPolicy", restart, &["Always"]);
    }
    if !template["spec"]["activeDeadlineSeconds"].is_null() {
        let why = format!("activeDeadlineSeconds in {of} is not Supported");
        found.forbidden("spec.template.spec.activeDeadlineSeconds", why);
    }
}

pub fn validate_selector_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    found.immutable(
        "spec.selector",
        &old["spec"]["selector"],
        &new["spec"]["selector"],
    );
    found.0
}

/// Checks a count or a percentage, and returns its number if it has one.
pub fn validate_share(value: &Value, path: &str, found: &mut Findings) -> Option<i64> {
    let Some(share) = value.as_str() else {
        found.not_negative(path, value);
        return value.as_i64();
    };
    let percent = percent(share);
    if percent.is_none() {
        found.invalid(
            path,
            share,
            "a valid percent string must be a numeric string followed by an ending '%' (e.g. '1%',  or '93%', regex used for \
             validation is '[0-9]+%')",
        );
    }
    percent
}

pub fn validate_at_most_all(value: &Value, path: &str, found: &mut Findings) {
    if percent(text(value)).is_some_and(|percent| percent > 100) {
        found.invalid(path, value.clone(), "must not be greater than 100%");
    }
}

fn percent(share: &str) -> Option<i64> {
    let digits = share.strip_suffix('%')?;
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| digits.parse().unwrap_or(i64::MAX))
}

/// These fields of the status must not be negative.
pub fn validate_counters(object: &Value, fields: &[&str], found: &mut Findings) {
    for field in fields {
        found.not_negative(format!("status.{field}"), &object["status"][*field]);
    }
}

/// These fields of the status must not exceed `limit`, another of its fields, which is written as the error names it.
pub fn validate_at_most(object: &Value, fields: &[&str], limit: &str, found: &mut Findings) {
    let status = &object["status"];
    for field in fields {
        let value = count(&status[*field]);
        if value > count(&status[limit.trim_start_matches("status.")]) {
            found.invalid(
                format!("status.{field}"),
                value,
                format!("cannot be greater than {limit}"),
            );
        }
    }
}

pub fn validate_collision_count(old: &Value, new: &Value, found: &mut Findings) {
    let [before, after] = [old, new].map(|object| &object["status"]["collisionCount"]);
    found.not_negative("status.collisionCount", after);
    if !before.is_null() && (after.is_null() || count(after) < count(before)) {
        found.invalid(
            "status.collisionCount",
            count(after),
            "cannot be decremented",
        );
    }
}

/// The status of a ReplicaSet or a ReplicationController.
pub fn validate_replica_status(_: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    let subsets = ["fullyLabeledReplicas", "readyReplicas", "availableReplicas"];
    validate_counters(new, &["replicas"], &mut found);
    validate_counters(new, &subsets, &mut found);
    validate_counters(
        new,
        &["observedGeneration", "terminatingReplicas"],
        &mut found,
    );
    validate_at_most(new, &subsets, "status.replicas", &mut found);
    validate_at_most(new, &["availableReplicas"], "readyReplicas", &mut found);
    found.0
}

/// The selectable field of a ReplicaSet or a ReplicationController.
pub fn replicas_field(object: &Value, path: &str) -> Option<String> {
    (path == "status.replicas").then(|| count(&object["status"]["replicas"]).to_string())
}

pub fn template_warnings(old: Option<&Value>, new: &Value) -> Vec<String> {
    let old = old.map(|old| &old["spec"]["template"]);
    warnings::of_template(old, &new["spec"]["template"], "spec.template")
}

/// The warning for a new object whose name is not a DNS label.
pub fn name_warnings(old: Option<&Value>, new: &Value) -> Vec<String> {
    let problems = names::label(text(&new["metadata"]["name"]));
    if old.is_some() || problems.is_empty() {
        return Vec::new();
    }
    vec![format!(
        "metadata.name: this is used in Pod names and hostnames, which can result in surprising behavior; a DNS label is recommended: [{}]",
        problems.join(" ")
    )]
}

pub fn name_and_template_warnings(old: Option<&Value>, new: &Value) -> Vec<String> {
    let mut warnings = [name_warnings(old, new), template_warnings(old, new)].concat();
    warnings.extend(replicas_warning(new));
    warnings
}

/// The warning for an implausible `spec.replicas`.
pub fn replicas_warning(object: &Value) -> Option<String> {
    types::replicas::warning(count(&object["spec"]["replicas"]))
}

/// How a workload that owns pods is restored. Its pods are left to its controller, and its ControllerRevisions are its rollout history.
#[derive(Debug)]
pub struct WorkloadRestore;

impl RestoreHooks for WorkloadRestore {
    fn dependents(&self, resource: &str) -> Dependents {
        match resource {
            "pods" => Dependents::Managed,
            "apps/controllerrevisions" => Dependents::ManagedWithHistory,
            _ => Dependents::Restored,
        }
    }

    /// A negative limit keeps every revision.
    fn is_history(&self, owner: &Value, _: &Value, present: usize) -> bool {
        let limit = owner["spec"]["revisionHistoryLimit"].as_i64();
        usize::try_from(limit.unwrap_or(DEFAULT_HISTORY_LIMIT))
            .ok()
            .is_none_or(|limit| present <= limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn revisions_are_restored_up_to_the_history_limit() {
        for (limit, present, expected) in [(2, 2, true), (2, 3, false), (-1, 99, true)] {
            let owner = json!({"spec": {"revisionHistoryLimit": limit}});
            assert_eq!(
                WorkloadRestore.is_history(&owner, &Value::Null, present),
                expected,
                "{limit} {present}"
            );
        }
    }
}
