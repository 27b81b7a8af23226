//! PodDisruptionBudget: how many of the selected pods may be evicted at a time.

use crate::kind::{Column, Context, Hooks, KindRow, Subresource};
use crate::resources::checks::Findings;
use crate::resources::conditions;
use crate::resources::core::pod::workload::{self, count};
use crate::resources::selector::label_selector;
use crate::table::{AGE, NAME, age, column, name};
use serde_json::{Value, json};
use types::error::FieldError;

pub static KIND: KindRow = KindRow {
    group: "policy",
    kind: "PodDisruptionBudget",
    plural: "poddisruptionbudgets",
    singular: "poddisruptionbudget",
    short_names: &["pdb"],
    subresources: &[Subresource::Status],
    schema: "io.k8s.api.policy.v1.PodDisruptionBudget",
    columns: COLUMNS,
    unconditional_update: false,
    generation: true,
    hooks: Hooks {
        prepare_create,
        prepare_update: workload::prepare_update,
        validate,
        validate_status,
        cells,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "Min Available",
        "string",
        0,
        "The minimum number of pods that must be available.",
    ),
    column(
        "Max Unavailable",
        "string",
        0,
        "The maximum number of pods that may be unavailable.",
    ),
    column(
        "Allowed Disruptions",
        "integer",
        0,
        "Calculated number of pods that may be disrupted at this time.",
    ),
    AGE,
];

const BOUNDS: [&str; 2] = ["minAvailable", "maxUnavailable"];
const COUNTERS: [&str; 4] = [
    "disruptionsAllowed",
    "currentHealthy",
    "desiredHealthy",
    "expectedPods",
];

fn cells(object: &Value, now_ms: i64) -> Vec<Value> {
    let [min, max] = BOUNDS.map(|bound| match &object["spec"][bound] {
        Value::Null => json!("N/A"),
        Value::Number(number) => json!(number.to_string()),
        percent => percent.clone(),
    });
    let allowed = count(&object["status"]["disruptionsAllowed"]);
    vec![name(object), min, max, json!(allowed), age(object, now_ms)]
}

fn prepare_create(object: &mut Value, _: &Context) {
    object["status"] = COUNTERS.into_iter().map(|counter| (counter, 0)).collect();
}

fn validate(object: &Value) -> Vec<FieldError> {
    let spec = &object["spec"];
    let mut found = Findings::new();
    if BOUNDS.iter().all(|bound| !spec[*bound].is_null()) {
        found.invalid(
            "spec",
            spec.clone(),
            "minAvailable and maxUnavailable cannot be both set",
        );
    }
    for bound in BOUNDS {
        let path = format!("spec.{bound}");
        workload::validate_share(&spec[bound], &path, &mut found);
        workload::validate_at_most_all(&spec[bound], &path, &mut found);
    }
    label_selector(&spec["selector"], "spec.selector", &mut found);
    let supported = ["AlwaysAllow", "IfHealthyBudget"];
    if let Some(policy) = spec["unhealthyPodEvictionPolicy"].as_str()
        && !supported.contains(&policy)
    {
        found.not_supported("spec.unhealthyPodEvictionPolicy", policy, &supported);
    }
    found.0
}

fn validate_status(_: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    conditions::validate(
        &new["status"]["conditions"],
        "status.conditions",
        &mut found,
    );
    workload::validate_counters(new, &COUNTERS, &mut found);
    found.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::cases::Cases;
    use crate::resources::strategy::update_status;

    #[test]
    fn validation() {
        let cases = Cases::new(&KIND, json!({"spec": {"minAvailable": 1}}));
        cases.check_creates(&[
            (
                r#"{"spec": {"maxUnavailable": "101%"}}"#,
                &[
                    "spec: Invalid",
                    "spec.maxUnavailable: Invalid value: \"101%\": must not be greater",
                ],
            ),
            (
                r#"{"spec": {"minAvailable": "1", "unhealthyPodEvictionPolicy": "Never"}}"#,
                &[
                    "spec.minAvailable: Invalid",
                    "spec.unhealthyPodEvictionPolicy: Unsupported",
                ],
            ),
        ]);
        cases.check_updates(update_status, &cases.created("{}"), &[
            (r#"{"status": {"disruptionsAllowed": -1}}"#, &["status.disruptionsAllowed: Invalid"]),
            (r#"{"status": {"conditions": [{"type": "A", "status": "Yes", "reason": "a b"}]}}"#, &["status.conditions[0].status: Unsupported", "status.conditions[0].lastTransitionTime: Required", "status.conditions[0].reason: Invalid"]),
        ]);
    }
}
