//! What may change in a Job's spec. The template is immutable, except for placement and resources while the Job is suspended.

use super::{is, is_indexed};
use crate::resources::checks::{Findings, IMMUTABLE};
use crate::resources::core::pod::workload::count;
use serde_json::{Map, Value};
use types::error::FieldError;
use types::json::{items, object_at, take_from};

const IMMUTABLE_FIELDS: [&str; 6] = [
    "selector",
    "completionMode",
    "podFailurePolicy",
    "backoffLimitPerIndex",
    "managedBy",
    "successPolicy",
];

pub(super) fn validate(old_job: &Value, new_job: &Value) -> Vec<FieldError> {
    let (old, new) = (&old_job["spec"], &new_job["spec"]);
    let mut found = Findings::new();
    let completions = &new["completions"];
    if !is_indexed(new) {
        found.immutable("spec.completions", &old["completions"], completions);
    } else if !completions.is_null()
        && *completions != old["completions"]
        && *completions != new["parallelism"]
    {
        found.invalid(
            "spec.completions",
            completions.clone(),
            "can only be modified in tandem with spec.parallelism",
        );
    }
    for field in IMMUTABLE_FIELDS {
        found.immutable(format!("spec.{field}"), &old[field], &new[field]);
    }
    let pod = &new["template"]["spec"];
    if !is_idle(old_job) {
        found.immutable("spec.template", &old["template"], &new["template"]);
    } else if fixed_part(&old["template"]["spec"]) != fixed_part(pod) {
        found.invalid("spec.template.spec", pod.clone(), IMMUTABLE);
    }
    found.0
}

/// Suspended, and without a pod that runs.
fn is_idle(job: &Value) -> bool {
    let status = &job["status"];
    job["spec"]["suspend"] == true
        && (status["startTime"].is_null() || is(job, "Suspended"))
        && count(&status["active"]) == 0
}

/// A pod spec without the fields that an idle Job may change.
fn fixed_part(pod: &Value) -> Value {
    let mut fixed = pod.clone();
    for field in ["nodeSelector", "tolerations", "schedulingGates"] {
        take_from(&Value::Null, &mut fixed, field);
    }
    if let Some(affinity) = object_at(&mut fixed, "affinity") {
        affinity.shift_remove("nodeAffinity");
    }
    for list in ["containers", "initContainers"] {
        let without_resources =
            items(&pod[list])
                .iter()
                .filter_map(Value::as_object)
                .map(|container| {
                    let mut container: Map<String, Value> = container.clone();
                    container.shift_remove("resources");
                    Value::Object(container)
                });
        fixed[list] = without_resources.collect();
    }
    fixed
}
