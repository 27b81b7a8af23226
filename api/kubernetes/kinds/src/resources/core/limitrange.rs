//! LimitRange: the bounds and default requests of containers, pods and claims in a namespace.

use super::resource_names;
use crate::kind::column::CREATION_TIMESTAMP;
use crate::kind::{Column, Hooks, KindRow};
use crate::resources::checks::Findings;
use crate::table::{NAME, column, name};
use serde_json::{Map, Value};
use std::collections::BTreeSet;
use types::error::FieldError;
use types::json::{entries, items, map_at, set_default, text};
use types::names;
use types::quantity::Quantity;

pub static KIND: KindRow = KindRow {
    kind: "LimitRange",
    plural: "limitranges",
    singular: "limitrange",
    short_names: &["limits"],
    schema: "io.k8s.api.core.v1.LimitRange",
    columns: COLUMNS,
    put_creates: true,
    hooks: Hooks {
        default,
        validate,
        cells: |object, _| {
            vec![
                name(object),
                object["metadata"]["creationTimestamp"].clone(),
            ]
        },
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[NAME, column("Created At", "date", 0, CREATION_TIMESTAMP)];

const RATIO: &str = "maxLimitRequestRatio";
const LISTS: [&str; 5] = ["max", "min", "default", "defaultRequest", RATIO];

/// A list, and its name in errors.
type Bound = (&'static str, &'static str);
const MIN: Bound = ("min", "min");
const MAX: Bound = ("max", "max");
const DEFAULT: Bound = ("default", "default");
const REQUEST: Bound = ("defaultRequest", "default request");

/// The first must not exceed the second. The error is at the third list, and shows the value of the fourth.
const ORDER: [(Bound, Bound, Bound, Bound); 6] = [
    (MIN, MAX, MIN, MIN),
    (MIN, REQUEST, REQUEST, REQUEST),
    (REQUEST, MAX, REQUEST, REQUEST),
    (REQUEST, ("default", "default limit"), REQUEST, REQUEST),
    (MIN, DEFAULT, DEFAULT, MIN),
    (DEFAULT, MAX, DEFAULT, MAX),
];

fn default(object: &mut Value) {
    let limits = object
        .pointer_mut("/spec/limits")
        .and_then(Value::as_array_mut);
    for limit in limits
        .into_iter()
        .flatten()
        .filter_map(Value::as_object_mut)
    {
        if limit.get("type").is_some_and(|kind| kind == "Container") {
            fill(limit, "default", "max");
            fill(limit, "defaultRequest", "default");
            fill(limit, "defaultRequest", "min");
        }
        for list in LISTS {
            resource_names::round_up(limit.get_mut(list));
        }
    }
}

/// Copies the resources that `list` lacks from another list.
fn fill(limit: &mut Map<String, Value>, list: &str, from: &str) {
    let source = limit.get(from).cloned().unwrap_or_default();
    for (resource, amount) in entries(&source) {
        if let Some(list) = map_at(limit, list) {
            set_default(list, resource, amount.clone());
        }
    }
}

fn validate(object: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    let mut seen = BTreeSet::new();
    for (index, limit) in items(&object["spec"]["limits"]).iter().enumerate() {
        let (path, kind) = (format!("spec.limits[{index}]"), text(&limit["type"]));
        let mut problems = names::qualified_name(kind);
        if problems.is_empty()
            && !kind.contains('/')
            && !matches!(kind, "Pod" | "Container" | "PersistentVolumeClaim")
        {
            problems.push("must be a standard limit type or fully qualified".into());
        }
        found.all(&format!("{path}.type"), kind, problems);
        if !seen.insert(kind) {
            found.duplicate(format!("{path}.type"), kind);
        }
        validate_limit(limit, kind, &path, &mut found);
    }
    found.0
}

fn validate_limit(limit: &Value, kind: &str, path: &str, found: &mut Findings) {
    let mut resources = BTreeSet::new();
    for list in LISTS {
        if kind == "Pod" && list.starts_with("default") && !limit[list].is_null() {
            found.forbidden(
                format!("{path}.{list}"),
                "may not be specified when `type` is 'Pod'",
            );
            continue;
        }
        for (resource, _) in entries(&limit[list]) {
            let path = format!("{path}.{list}[{resource}]");
            match kind {
                "Pod" | "Container" => {
                    resource_names::validate_for_container(resource, &path, found)
                }
                _ => resource_names::validate(resource, &path, found),
            }
            resources.insert(resource);
        }
    }
    if kind == "PersistentVolumeClaim"
        && limit["min"]["storage"].is_null()
        && limit["max"]["storage"].is_null()
    {
        found.required(
            format!("{path}.limits"),
            "either minimum or maximum storage value is required, but neither was provided",
        );
    }
    for resource in resources {
        validate_amounts(limit, resource, path, found);
    }
}

fn validate_amounts(limit: &Value, resource: &str, path: &str, found: &mut Findings) {
    let amount = |list: &str| Quantity::from_json(&limit[list][resource]);
    let mut invalid = |at: &str, shown: &str, why: String| {
        found.invalid(
            format!("{path}.{at}[{resource}]"),
            limit[shown][resource].clone(),
            why,
        );
    };
    for ((low_list, low_name), (high_list, high_name), (at, _), (shown, _)) in ORDER {
        if let (Some(low), Some(high)) = (amount(low_list), amount(high_list))
            && low > high
        {
            invalid(
                at,
                shown,
                format!("{low_name} value {low} is greater than {high_name} value {high}"),
            );
        }
    }
    if let Some(ratio) = amount(RATIO) {
        if ratio < Quantity::units(1) {
            invalid(RATIO, RATIO, format!("ratio {ratio} is less than 1"));
        }
        if let (Some(min), Some(max)) = (amount("min"), amount("max")) {
            let widest = approximate(&max) / approximate(&min);
            if approximate(&ratio) > widest {
                invalid(
                    RATIO,
                    RATIO,
                    format!("ratio {ratio} is greater than max/min = {widest:.6}"),
                );
            }
        }
    }
    if let (Some(default), Some(request)) = (amount("default"), amount(REQUEST.0))
        && default != request
        && !resource_names::allows_overcommit(resource)
    {
        invalid(
            REQUEST.0,
            REQUEST.0,
            format!(
                "default value {default} must equal to defaultRequest value {request} in {resource}"
            ),
        );
    }
}

fn approximate(quantity: &Quantity) -> f64 {
    if quantity.value() < i64::MAX / 1000 {
        quantity.milli_value() as f64 / 1000.0
    } else {
        quantity.value() as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::cases::Cases;
    use serde_json::json;

    #[test]
    fn container_defaults_follow_the_bounds() {
        let limit = json!({"type": "Container", "max": {"cpu": "2"}, "min": {"cpu": "0.0001", "memory": "1Mi"}});
        let created = Cases::new(&KIND, json!({"spec": {"limits": [limit]}})).created("{}");
        let limit = &created["spec"]["limits"][0];
        assert_eq!(limit["default"], json!({"cpu": "2"}));
        assert_eq!(
            limit["defaultRequest"],
            json!({"cpu": "2", "memory": "1Mi"})
        );
        assert_eq!(limit["min"]["cpu"], "1m");
    }

    #[test]
    fn validation() {
        Cases::new(&KIND, json!({})).check_creates(&[
            (r#"{"spec": {"limits": [{"type": "Node"}, {"type": "Pod"}, {"type": "Pod"}]}}"#, &["spec.limits[0].type: Invalid", "spec.limits[2].type: Duplicate"]),
            (r#"{"spec": {"limits": [{"type": "Pod", "default": {"cpu": "1"}}]}}"#, &["spec.limits[0].default: Forbidden"]),
            (r#"{"spec": {"limits": [{"type": "Pod", "max": {"storage": "1"}}]}}"#, &["spec.limits[0].max[storage]: Invalid value: \"storage\": must be a standard resource for containers"]),
            (r#"{"spec": {"limits": [{"type": "PersistentVolumeClaim"}]}}"#, &["spec.limits[0].limits: Required"]),
            (r#"{"spec": {"limits": [{"type": "Pod", "min": {"cpu": "2"}, "max": {"cpu": "1"}}]}}"#, &["spec.limits[0].min[cpu]: Invalid value: \"2\": min value 2 is greater than max value 1"]),
            (r#"{"spec": {"limits": [{"type": "Pod", "min": {"cpu": "1"}, "max": {"cpu": "2"}, "maxLimitRequestRatio": {"cpu": "3"}}]}}"#, &["spec.limits[0].maxLimitRequestRatio[cpu]: Invalid value: \"3\": ratio 3 is greater than max/min = 2.000000"]),
            (r#"{"spec": {"limits": [{"type": "Container", "default": {"a.io/gpu": "2"}, "defaultRequest": {"a.io/gpu": "1"}}]}}"#, &["spec.limits[0].defaultRequest[a.io/gpu]: Invalid value: \"1\": default value 2 must equal"]),
        ]);
    }
}
