//! Validates a Job's spec, and the template of a CronJob.

use super::{
    GENERATED_LABELS, LIMIT_WITH_MANY_COMPLETIONS, MANY_COMPLETIONS, is_indexed, policies,
};
use crate::resources::checks::Findings;
use crate::resources::core::pod::validation;
use crate::resources::core::pod::workload::{self, count};
use crate::resources::selector::label_selector;
use serde_json::Value;
use types::error::FieldError;
use types::json::text;
use types::names;
use types::selector::LabelSelector;

/// The limit on an Indexed Job's parallelism and on its failed indexes.
const INDEXED_MAX: i64 = 100_000;
const MANAGED_BY_BYTES_MAX: usize = 63;
const COUNTS: [&str; 7] = [
    "parallelism",
    "completions",
    "activeDeadlineSeconds",
    "backoffLimit",
    "ttlSecondsAfterFinished",
    "backoffLimitPerIndex",
    "maxFailedIndexes",
];

pub(super) fn job(job: &Value) -> Vec<FieldError> {
    let spec = &job["spec"];
    let mut found = Findings::new();
    spec_with_selector(spec, &mut found);
    let (name, completions) = (text(&job["metadata"]["name"]), count(&spec["completions"]));
    let last_hostname = format!("{name}-{}", completions - 1);
    if is_indexed(spec) && completions > 0 && !names::label(&last_hostname).is_empty() {
        found.invalid(
            "metadata.name",
            name,
            format!("will not able to create pod with invalid DNS label: {last_hostname}"),
        );
    }
    found.0
}

/// Only a create is checked for this. An update cannot change the selector.
pub(super) fn new_job(job: &Value) -> Vec<FieldError> {
    let spec = &job["spec"];
    let mut found = Findings::new();
    if spec["manualSelector"] != true && !spec["selector"].is_null() {
        generated_selector(job, &mut found);
    }
    found.0
}

fn generated_selector(job: &Value, found: &mut Findings) {
    let (selector, labels) = (
        &job["spec"]["selector"],
        &job["spec"]["template"]["metadata"]["labels"],
    );
    let mut generated = Value::Null;
    for (label, field) in GENERATED_LABELS {
        let wanted = text(&job["metadata"][field]);
        let (path, why) = (
            format!("spec.template.metadata.labels[{label}]"),
            format!("must be '{wanted}'"),
        );
        match labels[label].as_str() {
            None => found.required(path, why),
            Some(value) if value != wanted => found.invalid(path, labels.clone(), why),
            Some(_) => {}
        }
        generated[label] = wanted.into();
    }
    if LabelSelector::from_object(Some(selector))
        .is_ok_and(|selector| !selector.matches(&generated))
    {
        found.invalid(
            "spec.selector",
            selector.clone(),
            "`selector` not auto-generated",
        );
    }
}

fn spec_with_selector(job_spec: &Value, found: &mut Findings) {
    spec(job_spec, "spec", found);
    match &job_spec["selector"] {
        Value::Null => found.required("spec.selector", ""),
        selector => label_selector(selector, "spec.selector", found),
    }
    workload::validate_selects(&job_spec["selector"], &job_spec["template"], found);
}

/// Everything but the selector.
pub fn spec(spec: &Value, path: &str, found: &mut Findings) {
    for field in COUNTS {
        found.not_negative(format!("{path}.{field}"), &spec[field]);
    }
    if !spec["maxFailedIndexes"].is_null() && spec["backoffLimitPerIndex"].is_null() {
        found.required(
            format!("{path}.backoffLimitPerIndex"),
            "must be set when maxFailedIndexes is set",
        );
    }
    if let Some(manager) = spec["managedBy"].as_str() {
        managed_by(manager, &format!("{path}.managedBy"), found);
    }
    match spec["completionMode"].as_str() {
        Some("Indexed") => indexed(spec, path, found),
        None | Some("NonIndexed") => {
            for field in ["backoffLimitPerIndex", "maxFailedIndexes"] {
                if let Some(value) = spec[field].as_i64() {
                    found.invalid(
                        format!("{path}.{field}"),
                        value,
                        "requires indexed completion mode",
                    );
                }
            }
        }
        Some(other) => found.not_supported(
            format!("{path}.completionMode"),
            other,
            &["NonIndexed", "Indexed"],
        ),
    }
    policies::validate(spec, path, found);
    found.extend(validation::template(
        &spec["template"],
        &format!("{path}.template"),
    ));
    let path = format!("{path}.template.spec.restartPolicy");
    match text(&spec["template"]["spec"]["restartPolicy"]) {
        "Always" | "" => found.required(path, r#"valid values: "OnFailure", "Never""#),
        "OnFailure" if !spec["podFailurePolicy"].is_null() => {
            found.invalid(
                path,
                "OnFailure",
                r#"only "Never" is supported when podFailurePolicy is specified"#,
            );
        }
        "OnFailure" | "Never" => {}
        other => found.not_supported(path, other, &["OnFailure", "Never"]),
    }
}

fn managed_by(manager: &str, path: &str, found: &mut Findings) {
    match manager {
        "" => found.required(path, ""),
        _ => found.all(path, manager, names::domain_prefixed_path(manager)),
    }
    if manager.len() > MANAGED_BY_BYTES_MAX {
        found.too_long(path, MANAGED_BY_BYTES_MAX);
    }
}

fn indexed(spec: &Value, path: &str, found: &mut Findings) {
    let at_most = |field: &str, limit: i64, limit_text: String, found: &mut Findings| {
        if let Some(value) = spec[field].as_i64().filter(|value| *value > limit) {
            found.invalid(
                format!("{path}.{field}"),
                value,
                format!("must be less than or equal to {limit_text}"),
            );
        }
    };
    match spec["completions"].as_i64() {
        None => found.required(
            format!("{path}.completions"),
            "when completion mode is Indexed",
        ),
        Some(completions) => at_most("maxFailedIndexes", completions, "completions".into(), found),
    }
    at_most(
        "parallelism",
        INDEXED_MAX,
        format!("{INDEXED_MAX} when completion mode is Indexed"),
        found,
    );
    at_most(
        "maxFailedIndexes",
        INDEXED_MAX,
        INDEXED_MAX.to_string(),
        found,
    );
    if count(&spec["completions"]) > MANY_COMPLETIONS && !spec["backoffLimitPerIndex"].is_null() {
        if spec["maxFailedIndexes"].is_null() {
            found.required(
                format!("{path}.maxFailedIndexes"),
                format!("must be specified when completions is above {MANY_COMPLETIONS}"),
            );
        }
        let limit = LIMIT_WITH_MANY_COMPLETIONS;
        for field in ["parallelism", "maxFailedIndexes"] {
            let text = format!(
                "{limit} when completions are above {MANY_COMPLETIONS} and used with backoff limit per index"
            );
            at_most(field, limit, text, found);
        }
    }
}
