//! Validates the spec of a `v2` HorizontalPodAutoscaler.

use super::{SOURCES, source_field};
use crate::resources::checks::{Findings, NOT_NEGATIVE, POSITIVE};
use crate::resources::core::pod::workload::count;
use crate::resources::core::resource_names;
use serde_json::Value;
use types::error::FieldError;
use types::json::{items, text};
use types::names;
use types::quantity::Quantity;

const PERIOD_S_MAX: i64 = 1800;
const STABILIZATION_S_MAX: i64 = 3600;
const AT_LEAST_ONE: &str = "must be greater than or equal to 1";

pub(super) fn validate(spec: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    let (min, max) = (count(&spec["minReplicas"]), count(&spec["maxReplicas"]));
    found.not_negative("spec.minReplicas", &spec["minReplicas"]);

    match max {
        0 => found.required("spec.maxReplicas", ""),
        ..0 => found.invalid("spec.maxReplicas", max, AT_LEAST_ONE),
        _ => {}
    }
    if max < min {
        found.invalid(
            "spec.maxReplicas",
            max,
            "must be greater than or equal to `minReplicas`",
        );
    }
    let target = &spec["scaleTargetRef"];
    reference(
        target,
        target["kind"] != "ReplicationController",
        "spec.scaleTargetRef",
        &mut found,
    );
    let metrics = items(&spec["metrics"]);
    for (index, one) in metrics.iter().enumerate() {
        metric(one, &format!("spec.metrics[{index}]"), &mut found);
    }
    if min == 0
        && !metrics
            .iter()
            .any(|one| matches!(text(&one["type"]), "Object" | "External"))
    {
        found.forbidden("spec.metrics", "must specify at least one Object or External metric to support scaling to zero replicas");
    }
    for direction in ["scaleUp", "scaleDown"] {
        if let rules @ Value::Object(_) = &spec["behavior"][direction] {
            scaling_rules(rules, &format!("spec.behavior.{direction}"), &mut found);
        }
    }
    found.0
}

fn path_segment(value: &Value, path: String, if_missing: &str, found: &mut Findings) {
    match text(value) {
        "" => found.required(path, if_missing),
        name => found.all(&path, name, names::path_segment(name, false)),
    }
}

fn reference(reference: &Value, needs_group: bool, path: &str, found: &mut Findings) {
    for field in ["kind", "name"] {
        path_segment(&reference[field], format!("{path}.{field}"), "", found);
    }
    let (version, path) = (text(&reference["apiVersion"]), format!("{path}.apiVersion"));
    match version.split_once('/') {
        Some((_, rest)) if rest.contains('/') => found.invalid(
            path,
            version,
            format!("unexpected GroupVersion string: {version}"),
        ),
        None | Some(("", _)) if needs_group => {
            found.invalid(path, version, "apiVersion must specify API group")
        }
        _ => {}
    }
}

fn metric(metric: &Value, path: &str, found: &mut Findings) {
    let (kind, expected) = (text(&metric["type"]), source_field(metric));
    if kind.is_empty() {
        found.required(format!("{path}.type"), "must specify a metric source type");
    }
    let present = SOURCES.iter().map(|(_, field)| *field);
    let present = Vec::from_iter(present.filter(|field| !metric[*field].is_null()));
    if let Some(field) = present.first() {
        source(field, &metric[*field], &format!("{path}.{field}"), found);
    }
    match expected {
        None => found.not_supported(
            format!("{path}.type"),
            kind,
            &[
                "ContainerResource",
                "External",
                "Object",
                "Pods",
                "Resource",
            ],
        ),
        Some(field) if metric[field].is_null() => found.required(
            format!("{path}.{field}"),
            "must populate information for the given metric source",
        ),
        Some(_) => {}
    }
    for field in present
        .iter()
        .filter(|field| present.len() > 1 && Some(**field) != expected)
    {
        found.forbidden(
            format!("{path}.{field}"),
            "must populate the given metric source only",
        );
    }
}

fn source(field: &str, source: &Value, path: &str, found: &mut Findings) {
    let is_resource = matches!(field, "resource" | "containerResource");
    let (name, name_path) = (text(&source["name"]), format!("{path}.name"));
    if !is_resource {
        path_segment(
            &source["metric"]["name"],
            format!("{path}.metric.name"),
            "must specify a metric name",
            found,
        );
    } else if name.is_empty() {
        found.required(name_path, "must specify a resource name");
    } else if field == "containerResource" {
        resource_names::validate_for_container(name, &name_path, found);
    }
    match (field, text(&source["container"])) {
        ("object", _) => reference(
            &source["describedObject"],
            false,
            &format!("{path}.describedObject"),
            found,
        ),
        ("containerResource", "") => {
            found.required(format!("{path}.container"), "must specify a container")
        }
        ("containerResource", name) => {
            found.all(&format!("{path}.container"), name, names::label(name))
        }
        _ => {}
    }
    let (amounts, at) = (&source["target"], |field: &str| {
        format!("{path}.target.{field}")
    });
    target(amounts, &format!("{path}.target"), found);
    let [value, average, utilization] =
        ["value", "averageValue", "averageUtilization"].map(|field| !amounts[field].is_null());
    match field {
        "object" if !value && !average => found.required(
            at("averageValue"),
            "must set either a target value or averageValue",
        ),
        "external" if !value && !average => found.required(
            at("averageValue"),
            "must set either a target value for metric or a per-pod target",
        ),
        "external" if value && average => found.forbidden(
            at("value"),
            "may not set both a target value for metric and a per-pod target",
        ),
        "pods" if !average => found.required(
            at("averageValue"),
            "must specify a positive target averageValue",
        ),
        _ if is_resource && !utilization && !average => found.required(
            at("averageUtilization"),
            "must set either a target raw value or a target utilization",
        ),
        _ if is_resource && utilization && average => found.forbidden(
            at("averageValue"),
            "may not set both a target raw value and a target utilization",
        ),
        _ => {}
    }
}

fn target(target: &Value, path: &str, found: &mut Findings) {
    let kind = text(&target["type"]);
    if kind.is_empty() {
        found.required(format!("{path}.type"), "must specify a metric target type");
    }
    if !matches!(kind, "Utilization" | "Value" | "AverageValue") {
        found.invalid(
            format!("{path}.type"),
            kind,
            "must be either Utilization, Value, or AverageValue",
        );
    }
    for field in ["value", "averageValue"] {
        if Quantity::from_json(&target[field]).is_some_and(|amount| amount.sign() < 1) {
            found.invalid(
                format!("{path}.{field}"),
                target[field].clone(),
                "must be positive",
            );
        }
    }
    if let Some(percent @ ..1) = target["averageUtilization"].as_i64() {
        found.invalid(format!("{path}.averageUtilization"), percent, POSITIVE);
    }
}

fn scaling_rules(rules: &Value, path: &str, found: &mut Findings) {
    let (window, at) = (
        count(&rules["stabilizationWindowSeconds"]),
        format!("{path}.stabilizationWindowSeconds"),
    );
    if window < 0 {
        found.invalid(at, window, "must be greater than or equal to zero");
    } else if window > STABILIZATION_S_MAX {
        found.invalid(
            at,
            window,
            format!("must be less than or equal to {STABILIZATION_S_MAX}"),
        );
    }
    found.one_of(
        format!("{path}.selectPolicy"),
        &rules["selectPolicy"],
        &["Disabled", "Max", "Min"],
    );
    if items(&rules["policies"]).is_empty() {
        found.required(
            format!("{path}.policies"),
            "must specify at least one Policy",
        );
    }
    for (index, policy) in items(&rules["policies"]).iter().enumerate() {
        let at = |field: &str| format!("{path}.policies[{index}].{field}");
        found.one_of(at("type"), &policy["type"], &["Percent", "Pods"]);
        for field in ["value", "periodSeconds"] {
            if count(&policy[field]) <= 0 {
                found.invalid(
                    at(field),
                    count(&policy[field]),
                    "must be greater than zero",
                );
            }
        }
        let period = count(&policy["periodSeconds"]);
        if period > PERIOD_S_MAX {
            found.invalid(
                at("periodSeconds"),
                period,
                format!("must be less than or equal to {PERIOD_S_MAX}"),
            );
        }
    }
    if Quantity::from_json(&rules["tolerance"]).is_some_and(|tolerance| tolerance.sign() < 0) {
        found.invalid(
            format!("{path}.tolerance"),
            rules["tolerance"].clone(),
            NOT_NEGATIVE,
        );
    }
}
