//! HorizontalPodAutoscaler, stored in `v2`. Each hook converts a `v1` object first, so the rules are written for `v2` alone.

mod cells;
mod conversion;
#[cfg(test)]
mod tests;
mod validation;

use crate::kind::{Column, Context, Hooks, KindRow, Subresource, keep_all_but_status};
use crate::resources::checks::Findings;
use crate::resources::core::pod::workload;
use crate::resources::strategy::{count_generation, keep_status};
use crate::table::{AGE, NAME, column};
use eventstore::VERSION_KUBERNETES_1_38;
use serde_json::{Value, json};
use std::borrow::Cow;
use types::error::FieldError;
use types::json::{items, map_at, object_at, set_default};

pub static KIND: KindRow = KindRow {
    group: "autoscaling",
    version: "v2",
    other_versions: &["v1"],
    convert: Some(|object, wanted| match wanted {
        "v1" => conversion::to_v1(object),
        _ => conversion::to_v2(object),
    }),
    kind: "HorizontalPodAutoscaler",
    plural: "horizontalpodautoscalers",
    singular: "horizontalpodautoscaler",
    short_names: &["hpa"],
    categories: &["all"],
    subresources: &[Subresource::Status],
    schema: "io.k8s.api.autoscaling.v2.HorizontalPodAutoscaler",
    columns: COLUMNS,
    hooks: Hooks {
        default,
        prepare_create,
        prepare_update,
        prepare_status: |old, new, _| edit_in_v2(new, |new| keep_all_but_status(&in_v2(old), new)),
        keep_unconverted: conversion::keep_unconverted,
        validate: |object| validation::validate(&in_v2(object)["spec"]),
        validate_status,
        cells: |object, now_ms| cells::cells(&in_v2(object), now_ms),
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "Reference",
        "string",
        0,
        "scaleTargetRef points to the target resource to scale, and is used to the pods for which metrics should be collected, as well as to actually change the replica count.",
    ),
    column(
        "Targets",
        "string",
        0,
        "metrics contains the specifications for which to use to calculate the desired replica count (the maximum replica count across all metrics will be used).  The desired replica count is calculated multiplying the ratio between the target value and the current value by the current number of pods.  Ergo, metrics used must decrease as the pod count is increased, and vice-versa.  See the individual metric source types for more information about how each type of metric must respond. If not set, the default metric will be set to 80% average CPU utilization.",
    ),
    column(
        "MinPods",
        "string",
        0,
        "minReplicas is the lower limit for the number of replicas to which the autoscaler can scale down.  It defaults to 1 pod.  minReplicas is allowed to be 0 if the alpha feature gate HPAScaleToZero is enabled and at least one Object or External metric is configured.  Scaling is active as long as at least one metric value is available.",
    ),
    column(
        "MaxPods",
        "string",
        0,
        "maxReplicas is the upper limit for the number of replicas to which the autoscaler can scale up. It cannot be less that minReplicas.",
    ),
    column(
        "Replicas",
        "string",
        0,
        "currentReplicas is current number of replicas of pods managed by this autoscaler, as last seen by the autoscaler.",
    ),
    AGE,
];

const DEFAULT_CPU_PERCENT: i64 = 80;

/// Each `type` of metric, with the field that holds its source. Of several sources, only the first in this order is validated.
const SOURCES: [(&str, &str); 5] = [
    ("Object", "object"),
    ("External", "external"),
    ("Pods", "pods"),
    ("Resource", "resource"),
    ("ContainerResource", "containerResource"),
];

fn source_field(metric: &Value) -> Option<&'static str> {
    let source = SOURCES.iter().find(|(name, _)| metric["type"] == *name);
    source.map(|(_, field)| *field)
}

fn is_v1(object: &Value) -> bool {
    object["apiVersion"] == conversion::V1
}

fn in_v2(object: &Value) -> Cow<'_, Value> {
    if is_v1(object) {
        Cow::Owned(conversion::to_v2(object.clone()))
    } else {
        Cow::Borrowed(object)
    }
}

fn edit_in_v2(object: &mut Value, edit: impl Fn(&mut Value)) {
    if !is_v1(object) {
        return edit(object);
    }
    let mut converted = conversion::to_v2(object.take());
    edit(&mut converted);
    *object = conversion::to_v1(converted);
}

fn cpu_target(percent: i64) -> Value {
    json!({"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": percent}}})
}

fn default(object: &mut Value) {
    if let Some(spec) = object_at(object, "spec") {
        set_default(spec, "minReplicas", 1);
    }
    if is_v1(object) {
        return;
    }
    conversion::drop_annotations(object);
    if items(&object["spec"]["metrics"]).is_empty() {
        object["spec"]["metrics"] = json!([cpu_target(DEFAULT_CPU_PERCENT)]);
    }
    let Some(Value::Object(behavior)) = object.pointer_mut("/spec/behavior") else {
        return;
    };
    let policy =
        |unit: &str, value: i64| json!({"type": unit, "value": value, "periodSeconds": 15});
    if let Some(up) = map_at(behavior, "scaleUp") {
        set_default(up, "stabilizationWindowSeconds", 0);
        set_default(up, "selectPolicy", "Max");
        set_default(up, "policies", [policy("Pods", 4), policy("Percent", 100)]);
    }
    if let Some(down) = map_at(behavior, "scaleDown") {
        set_default(down, "selectPolicy", "Max");
        set_default(down, "policies", [policy("Percent", 100)]);
    }
}

/// Release 0.6 does not raise an autoscaler's generation, so the count begins when the upgrade is finished.
fn counts_generations(context: &Context) -> bool {
    context.level >= VERSION_KUBERNETES_1_38
}

fn prepare_create(object: &mut Value, context: &Context) {
    edit_in_v2(object, |object| {
        object["status"] = json!({"desiredReplicas": 0, "currentMetrics": null})
    });
    if counts_generations(context) {
        object["metadata"]["generation"] = json!(1);
    }
}

/// An autoscaler without a generation gets the generation 1 when its spec changes. In `v1`, annotations hold parts of the spec.
fn prepare_update(old: &Value, new: &mut Value, context: &Context) {
    let old = in_v2(old);
    edit_in_v2(new, |new| {
        keep_status(&old, new);
        let changed = old["spec"] != new["spec"];
        count_generation(&old, new, changed && counts_generations(context));
    });
}

fn validate_status(_: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    let in_v2 = in_v2(new);
    for (index, condition) in items(&in_v2["status"]["conditions"]).iter().enumerate() {
        found.not_negative(
            format!("status.conditions[{index}].observedGeneration"),
            &condition["observedGeneration"],
        );
    }
    workload::validate_counters(new, &["currentReplicas", "desiredReplicas"], &mut found);
    found.0
}
