//! ReplicaSet: so many pods of one template.

use crate::kind::{Column, Context, Hooks, KindRow, Subresource};
use crate::resources::checks::Findings;
use crate::resources::core::pod::workload::{self, CONTAINERS, IMAGES, validate_selector};
use crate::table::{AGE, NAME, age, column, containers_and_images, name, selector};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{object_at, set_default};

pub static KIND: KindRow = KindRow {
    group: "apps",
    kind: "ReplicaSet",
    plural: "replicasets",
    singular: "replicaset",
    short_names: &["rs"],
    categories: &["all"],
    subresources: &[Subresource::Scale, Subresource::Status],
    schema: "io.k8s.api.apps.v1.ReplicaSet",
    columns: COLUMNS,
    selectable: &["status.replicas"],
    generation: true,
    hooks: Hooks {
        default,
        prepare_create,
        prepare_update: workload::prepare_update,
        validate,
        validate_update: workload::validate_selector_update,
        validate_status: workload::validate_replica_status,
        warnings: workload::name_and_template_warnings,
        cells,
        field: workload::replicas_field,
        restore: &workload::WorkloadRestore,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "Desired",
        "integer",
        0,
        "replicas is the number of desired pods. This is a pointer to distinguish between explicit zero and unspecified. Defaults to 1. More info: https://kubernetes.io/docs/concepts/workloads/controllers/replicaset",
    ),
    column(
        "Current",
        "integer",
        0,
        "replicas is the most recently observed number of non-terminating pods. More info: https://kubernetes.io/docs/concepts/workloads/controllers/replicaset",
    ),
    column(
        "Ready",
        "integer",
        0,
        "readyReplicas is the number of non-terminating pods targeted by this ReplicaSet with a Ready Condition.",
    ),
    AGE,
    CONTAINERS,
    IMAGES,
    column(
        "Selector",
        "string",
        1,
        "selector is a label query over pods that should match the replica count. Label keys and values that must match in order to be controlled by this replica set. It must match the pod template's labels. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/labels/#label-selectors",
    ),
];

fn cells(object: &Value, now_ms: i64) -> Vec<Value> {
    let count = |value: &Value| json!(value.as_i64().unwrap_or_default());
    let [containers, images] = containers_and_images(&object["spec"]["template"]);
    vec![
        name(object),
        count(&object["spec"]["replicas"]),
        count(&object["status"]["replicas"]),
        count(&object["status"]["readyReplicas"]),
        age(object, now_ms),
        containers,
        images,
        selector(&object["spec"]["selector"]),
    ]
}

fn default(object: &mut Value) {
    if let Some(spec) = object_at(object, "spec") {
        set_default(spec, "replicas", 1);
        workload::default_template(spec);
    }
}

fn prepare_create(object: &mut Value, _: &Context) {
    object["status"] = json!({"replicas": 0});
}

fn validate(object: &Value) -> Vec<FieldError> {
    let spec = &object["spec"];
    let mut found = Findings::new();
    found.not_negative("spec.replicas", &spec["replicas"]);
    found.not_negative("spec.minReadySeconds", &spec["minReadySeconds"]);
    // Kubernetes names the wrong kind in this error.
    validate_selector(&spec["selector"], "deployment", &mut found);
    workload::validate_template(
        &spec["selector"],
        &spec["template"],
        "ReplicaSet",
        &mut found,
    );
    found.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::recorded::messages;

    #[test]
    fn selectors() {
        let rows: &[(&str, Value, &[&str])] = &[
            ("absent", json!(null), &["spec.selector "]),
            (
                "empty",
                json!({}),
                &["spec.selector empty selector is invalid for replica set"],
            ),
            ("labels", json!({"matchLabels": {"a": "b"}}), &[]),
            (
                "a bad value",
                json!({"matchLabels": {"a": "b c"}}),
                &[
                    "spec.selector.matchLabels a valid label must",
                    "spec.selector invalid label selector",
                ],
            ),
            (
                "In nothing",
                json!({"matchExpressions": [{"key": "a", "operator": "In"}]}),
                &[
                    "spec.selector.matchExpressions[0].values must be",
                    "spec.selector invalid label selector",
                ],
            ),
            (
                "Exists with values",
                json!({"matchExpressions": [{"key": "a", "operator": "Exists", "values": ["b"]}]}),
                &[
                    "spec.selector.matchExpressions[0].values may not be",
                    "spec.selector invalid label selector",
                ],
            ),
            (
                "operator",
                json!({"matchExpressions": [{"key": "a", "operator": "Near"}]}),
                &[
                    "spec.selector.matchExpressions[0].operator not a valid selector operator",
                    "spec.selector invalid label selector",
                ],
            ),
        ];
        for (what, selector, expected) in rows {
            let mut found = Findings::new();
            validate_selector(selector, "replica set", &mut found);
            messages(what, found.0, expected);
        }
    }
}
