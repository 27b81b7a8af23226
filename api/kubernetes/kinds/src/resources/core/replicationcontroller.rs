//! ReplicationController: the predecessor of ReplicaSet, whose selector is a plain map of labels.

use super::pod::workload::{self, CONTAINERS, IMAGES, count};
use crate::kind::{Column, Context, Hooks, KindRow, Propagation, Subresource};
use crate::resources::checks::Findings;
use crate::table::{AGE, NAME, age, column, containers_and_images, labels, name};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{entries, object_at, set_default};

pub static KIND: KindRow = KindRow {
    kind: "ReplicationController",
    plural: "replicationcontrollers",
    singular: "replicationcontroller",
    short_names: &["rc"],
    categories: &["all"],
    subresources: &[Subresource::Scale, Subresource::Status],
    schema: "io.k8s.api.core.v1.ReplicationController",
    columns: COLUMNS,
    selectable: &["status.replicas"],
    default_propagation: Propagation::Orphan,
    generation: true,
    hooks: Hooks {
        default,
        prepare_create,
        prepare_update: workload::prepare_update,
        validate,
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
        "replicas is the number of desired replicas. This is a pointer to distinguish between explicit zero and unspecified. Defaults to 1. More info: https://kubernetes.io/docs/concepts/workloads/controllers/replicationcontroller#what-is-a-replicationcontroller",
    ),
    column(
        "Current",
        "integer",
        0,
        "Replicas is the most recently observed number of replicas. More info: https://kubernetes.io/docs/concepts/workloads/controllers/replicationcontroller#what-is-a-replicationcontroller",
    ),
    column(
        "Ready",
        "integer",
        0,
        "The number of ready replicas for this replication controller.",
    ),
    AGE,
    CONTAINERS,
    IMAGES,
    column(
        "Selector",
        "string",
        1,
        "selector is a label query over pods that should match the Replicas count. If Selector is empty, it is defaulted to the labels present on the Pod template. Label keys and values that must match in order to be controlled by this replication controller, if empty defaulted to labels on Pod template. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/labels/#label-selectors",
    ),
];

fn cells(object: &Value, now_ms: i64) -> Vec<Value> {
    let (spec, status) = (&object["spec"], &object["status"]);
    let mut cells = vec![name(object)];
    cells.extend(
        [
            &spec["replicas"],
            &status["replicas"],
            &status["readyReplicas"],
        ]
        .map(|value| json!(count(value))),
    );
    cells.push(age(object, now_ms));
    cells.extend(containers_and_images(&spec["template"]));
    cells.push(labels(&spec["selector"]));
    cells
}

fn default(object: &mut Value) {
    let labels = object["spec"]["template"]["metadata"]["labels"].clone();
    for (holder, field) in [("spec", "selector"), ("metadata", "labels")] {
        if labels.is_object()
            && entries(&object[holder][field]).next().is_none()
            && let Some(holder) = object_at(object, holder)
        {
            holder.insert(field.into(), labels.clone());
        }
    }
    if let Some(spec) = object_at(object, "spec") {
        set_default(spec, "replicas", 1);
        if spec.get("template").is_some_and(Value::is_object) {
            workload::default_template(spec);
        }
    }
}

fn prepare_create(object: &mut Value, _: &Context) {
    object["status"] = json!({"replicas": 0});
}

fn validate(object: &Value) -> Vec<FieldError> {
    let spec = &object["spec"];
    let mut found = Findings::new();
    found.not_negative("spec.minReadySeconds", &spec["minReadySeconds"]);
    if entries(&spec["selector"]).next().is_none() {
        found.required("spec.selector", "");
    }
    found.not_negative("spec.replicas", &spec["replicas"]);
    let selector = json!({"matchLabels": spec["selector"]});
    workload::validate_template(
        &selector,
        &spec["template"],
        "ReplicationController",
        &mut found,
    );
    found.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::cases::Cases;
    use crate::testing::template;

    #[test]
    fn selector_and_labels_default_to_the_templates() {
        let cases = Cases::new(&KIND, json!({"spec": {"template": template("Always")}}));
        let created = cases.created("{}");
        assert_eq!(created["metadata"]["labels"], json!({"app": "a"}));
        assert_eq!(cases.cells(&created), "a|1|0|0|<unknown>|c|i:1|app=a");
        assert!(
            cases.warnings(r#"{"metadata": {"name": "a.b"}}"#)[0]
                .ends_with("recommended: [must not contain dots]")
        );
        cases.check_creates(&[
            (
                r#"{"spec": {"template": {"spec": {"volumes": [{"name": "a", "image": {}}]}}}}"#,
                &[],
            ),
            (
                r#"{"spec": {"template": null}}"#,
                &["spec.selector: Required", "spec.template: Required"],
            ),
            (
                r#"{"spec": {"selector": {"app": "b"}}}"#,
                &["spec.template.metadata.labels: Invalid"],
            ),
            (
                r#"{"spec": {"template": {"spec": {"restartPolicy": "Never"}}}}"#,
                &["spec.template.spec.restartPolicy: Unsupported"],
            ),
        ]);
    }
}
