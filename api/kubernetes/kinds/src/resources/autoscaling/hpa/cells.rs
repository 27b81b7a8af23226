//! The table row of a `v2` HorizontalPodAutoscaler.

use super::source_field;
use crate::resources::core::pod::workload::count;
use crate::table::{age, name, or_none};
use serde_json::{Value, json};
use types::json::{items, text};

const SHOWN_MAX: usize = 2;

pub(super) fn cells(object: &Value, now_ms: i64) -> Vec<Value> {
    let (spec, status) = (&object["spec"], &object["status"]);
    let (target, metrics) = (&spec["scaleTargetRef"], items(&spec["metrics"]));
    let shown = metrics.iter().take(SHOWN_MAX).enumerate();
    let mut targets =
        Vec::from_iter(shown.map(|(index, one)| metric(one, &status["currentMetrics"][index])))
            .join(", ");
    if metrics.len() > SHOWN_MAX {
        targets += &format!(" + {} more...", metrics.len() - SHOWN_MAX);
    }
    vec![
        name(object),
        json!(format!(
            "{}/{}",
            text(&target["kind"]),
            text(&target["name"])
        )),
        or_none(&targets),
        json!(count(&spec["minReplicas"]).to_string()),
        json!(count(&spec["maxReplicas"])),
        json!(count(&status["currentReplicas"])),
        age(object, now_ms),
    ]
}

/// `cpu: 40%/80%`, `3/10 (avg)`
fn metric(spec: &Value, status: &Value) -> String {
    let Some(field) = source_field(spec) else {
        return "<unknown type>".to_owned();
    };
    let (target, current) = (&spec[field]["target"], &status[field]["current"]);
    let measure = match field {
        _ if !target["averageValue"].is_null() => "averageValue",
        "resource" | "containerResource" => "averageUtilization",
        _ => "value",
    };
    let [current, target] = [current, target].map(|amounts| match &amounts[measure] {
        Value::Null => "<unknown>".to_owned(),
        Value::Number(percent) => format!("{percent}%"),
        quantity => text(quantity).to_owned(),
    });
    match (field, measure) {
        ("resource" | "containerResource", _) => {
            format!("{}: {current}/{target}", text(&spec[field]["name"]))
        }
        ("object" | "external", "averageValue") => format!("{current}/{target} (avg)"),
        _ => format!("{current}/{target}"),
    }
}
