//! Converts a HorizontalPodAutoscaler between `v1` and `v2`.
//!
//! `v1` has fields only for a CPU target. Everything else travels as JSON in annotations, in Kubernetes' formats.

use super::{KIND, cpu_target, default};
use schema::{SchemaSet, decode};
use serde_json::{Value, json};
use types::json::{entries, items, take_from, text};

pub(super) const V1: &str = "autoscaling/v1";
const V1_SCHEMA: &str = "io.k8s.api.autoscaling.v1.HorizontalPodAutoscaler";

const PREFIX: &str = "autoscaling.alpha.kubernetes.io/";
/// Each annotation's name after the prefix, and the `v2` field that it carries.
const CARRIED: [(&str, &str, &str); 4] = [
    ("metrics", "spec", "metrics"),
    ("behavior", "spec", "behavior"),
    ("current-metrics", "status", "currentMetrics"),
    ("conditions", "status", "conditions"),
];

/// Where the `v1` form writes "0" for a missing quantity.
#[derive(Clone, Copy, PartialEq)]
enum Zero {
    Never,
    InStatus,
    Always,
}

/// A metric source, the name of one of its fields in `v1`, and the path in `v2`. `*` is `target` in a spec and `current` in a status.
const METRIC_FIELDS: [(&str, &str, &str, Zero); 19] = [
    ("object", "target", "describedObject", Zero::Never),
    ("object", "metricName", "metric.name", Zero::Never),
    ("object", "*Value", "*.value", Zero::Always),
    ("object", "selector", "metric.selector", Zero::Never),
    ("object", "averageValue", "*.averageValue", Zero::Never),
    ("pods", "metricName", "metric.name", Zero::Never),
    ("pods", "*AverageValue", "*.averageValue", Zero::Always),
    ("pods", "selector", "metric.selector", Zero::Never),
    ("resource", "name", "name", Zero::Never),
    (
        "resource",
        "*AverageUtilization",
        "*.averageUtilization",
        Zero::Never,
    ),
    (
        "resource",
        "*AverageValue",
        "*.averageValue",
        Zero::InStatus,
    ),
    ("containerResource", "name", "name", Zero::Never),
    (
        "containerResource",
        "*AverageUtilization",
        "*.averageUtilization",
        Zero::Never,
    ),
    (
        "containerResource",
        "*AverageValue",
        "*.averageValue",
        Zero::InStatus,
    ),
    ("containerResource", "container", "container", Zero::Never),
    ("external", "metricName", "metric.name", Zero::Never),
    ("external", "metricSelector", "metric.selector", Zero::Never),
    ("external", "*Value", "*.value", Zero::InStatus),
    ("external", "*AverageValue", "*.averageValue", Zero::Never),
];

pub(super) fn drop_annotations(object: &mut Value) {
    if let Some(Value::Object(annotations)) = object.pointer_mut("/metadata/annotations") {
        for (name, ..) in CARRIED {
            annotations.shift_remove(&format!("{PREFIX}{name}"));
        }
    }
}

pub(super) fn to_v1(mut object: Value) -> Value {
    drop_annotations(&mut object);
    let (metrics, current) = (
        items(&object["spec"]["metrics"]),
        items(&object["status"]["currentMetrics"]),
    );
    let target_cpu = metrics
        .iter()
        .find_map(|metric| cpu_percent(metric, "target"));
    let current_cpu = current
        .iter()
        .rev()
        .find_map(|metric| cpu_percent(metric, "current"));
    let others = metrics
        .iter()
        .filter(|metric| cpu_percent(metric, "target").is_none());
    // In the order of `CARRIED`.
    let mut carried: [Value; 4] = [
        others
            .map(|metric| metric_to_v1(metric, "target"))
            .collect(),
        with_initials(&object["spec"]["behavior"], char::to_ascii_uppercase),
        current
            .iter()
            .map(|metric| metric_to_v1(metric, "current"))
            .collect(),
        object["status"]["conditions"].clone(),
    ];
    // The text must not depend on the order in which a client wrote these fields.
    carried[1].sort_all_objects();
    carried[3].sort_all_objects();
    for ((name, ..), value) in CARRIED.into_iter().zip(carried) {
        if value.is_object() || !items(&value).is_empty() {
            object["metadata"]["annotations"][format!("{PREFIX}{name}")] = json!(value.to_string());
        }
    }
    object["apiVersion"] = json!(V1);
    object["spec"]["targetCPUUtilizationPercentage"] = json!(target_cpu);
    object["status"]["currentCPUUtilizationPercentage"] = json!(current_cpu);
    canonical(V1_SCHEMA, &object).unwrap_or(object)
}

/// A malformed annotation is ignored, as in Kubernetes.
pub(super) fn to_v2(mut object: Value) -> Value {
    let target_cpu = object["spec"]["targetCPUUtilizationPercentage"]
        .as_i64()
        .map(cpu_target);
    let current_cpu = object["status"]["currentCPUUtilizationPercentage"].as_i64();
    let current_cpu = current_cpu.map(|percent| json!({"type": "Resource", "resource": {"name": "cpu", "current": {"averageUtilization": percent}}}));
    object["apiVersion"] = json!("autoscaling/v2");
    object["spec"]["metrics"] = target_cpu.iter().cloned().collect();
    object["status"]["currentMetrics"] = current_cpu.map_or(Value::Null, |metric| json!([metric]));
    for (name, part, field) in CARRIED {
        let annotation = text(&object["metadata"]["annotations"][format!("{PREFIX}{name}")]);
        let metrics = |list: &Value, amounts| {
            Vec::from_iter(
                items(list)
                    .iter()
                    .map(|metric| metric_to_v2(metric, amounts)),
            )
        };
        let value = match (
            field,
            serde_json::from_str::<Value>(annotation).unwrap_or_default(),
        ) {
            ("metrics", list @ Value::Array(_)) => metrics(&list, "target")
                .into_iter()
                .chain(target_cpu.clone())
                .collect(),
            ("currentMetrics", list @ Value::Array(_)) => metrics(&list, "current").into(),
            ("conditions", list @ Value::Array(_)) => list,
            ("behavior", rules) if entries(&rules).next().is_some() => {
                with_initials(&rules, char::to_ascii_lowercase)
            }
            _ => continue,
        };
        if canonical(KIND.schema, &json!({part: {field: value}})).is_some() {
            object[part][field] = value;
        }
    }
    default(&mut object);
    canonical(KIND.schema, &object).unwrap_or(object)
}

/// The annotations keep neither the order of the metrics nor a second CPU target. A list that a `v1` client did not change stays exact.
pub(super) fn keep_unconverted(stored: &Value, converted: &mut Value) {
    let unchanged = to_v2(to_v1(stored.clone()));
    for (_, part, field) in CARRIED {
        if converted[part][field] == unchanged[part][field] {
            take_from(&stored[part], &mut converted[part], field);
        }
    }
}

/// Also removes the fields of the other version. None if the object has a value of the wrong type.
fn canonical(schema: &str, object: &Value) -> Option<Value> {
    let converted = decode::convert(SchemaSet::builtin().get(schema)?, object.clone());
    converted.ok().map(|converted| converted.value)
}

fn cpu_percent(metric: &Value, amounts: &str) -> Option<i64> {
    let is_cpu = metric["type"] == "Resource" && metric["resource"]["name"] == "cpu";
    metric["resource"][amounts]["averageUtilization"]
        .as_i64()
        .filter(|_| is_cpu)
}

/// The behavior's annotation has Go's field names, which start with a capital.
fn with_initials(value: &Value, change: fn(&char) -> char) -> Value {
    let renamed = |key: &str| {
        let mut letters = key.chars();
        letters
            .next()
            .iter()
            .map(change)
            .chain(letters)
            .collect::<String>()
    };
    match value {
        Value::Object(map) => map
            .iter()
            .map(|(key, value)| (renamed(key), with_initials(value, change)))
            .collect(),
        Value::Array(list) => list
            .iter()
            .map(|item| with_initials(item, change))
            .collect(),
        other => other.clone(),
    }
}

/// `amounts` is `target` or `current`.
fn metric_to_v1(metric: &Value, amounts: &str) -> Value {
    let mut converted = json!({"type": metric["type"]});
    for (source, name, path, zero) in METRIC_FIELDS {
        let path = path.replace('*', amounts);
        let value = match path
            .split('.')
            .fold(&metric[source], |value, key| &value[key])
        {
            _ if metric[source].is_null() => continue,
            Value::Null
                if zero == Zero::Always || (zero == Zero::InStatus && amounts == "current") =>
            {
                json!("0")
            }
            Value::Null => continue,
            value => value.clone(),
        };
        converted[source][name.replace('*', amounts)] = value;
    }
    converted
}

fn metric_to_v2(metric: &Value, amounts: &str) -> Value {
    let mut converted = json!({"type": metric["type"]});
    for (source, name, path, _) in METRIC_FIELDS {
        let value = &metric[source][name.replace('*', amounts)];
        if !value.is_null() {
            let path = path.replace('*', amounts);
            *path
                .split('.')
                .fold(&mut converted[source], |place, key| &mut place[key]) = value.clone();
        }
    }
    for source in super::SOURCES.map(|(_, field)| field) {
        if let Some(Value::Object(target)) = converted.pointer_mut(&format!("/{source}/target")) {
            let has_average = target.contains_key("averageValue");
            if source == "object"
                && has_average
                && target.get("value").is_some_and(|value| value == "0")
            {
                target.shift_remove("value");
            }
            let kind = match source {
                "object" if !has_average => "Value",
                "external" if target.contains_key("value") => "Value",
                _ if target.contains_key("averageUtilization") => "Utilization",
                _ => "AverageValue",
            };
            target.insert("type".into(), json!(kind));
        }
    }
    converted
}
