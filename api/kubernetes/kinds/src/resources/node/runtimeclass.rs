//! RuntimeClass: a container runtime's handler, with the overhead and the scheduling constraints of the pods that use it.

use crate::kind::{Column, Hooks, KindRow};
use crate::resources::checks::Findings;
use crate::resources::core::node_labels;
use crate::resources::core::pod::validation;
use crate::resources::formats::indexed;
use crate::resources::metadata;
use crate::table::{AGE, NAME, age, column, name};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use types::error::FieldError;
use types::json::{entries, text};
use types::names;

/// The name in the store.
pub const RESOURCE: &str = "node.k8s.io/runtimeclasses";

pub static KIND: KindRow = KindRow {
    group: "node.k8s.io",
    kind: "RuntimeClass",
    plural: "runtimeclasses",
    singular: "runtimeclass",
    namespaced: false,
    schema: "io.k8s.api.node.v1.RuntimeClass",
    columns: COLUMNS,
    put_creates: true,
    unconditional_update: false,
    hooks: Hooks {
        validate,
        validate_update,
        warnings,
        cells,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[NAME, column("Handler", "string", 0, ""), AGE];

fn cells(class: &Value, now_ms: i64) -> Vec<Value> {
    vec![
        name(class),
        json!(text(&class["handler"])),
        age(class, now_ms),
    ]
}

fn validate(class: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    found.requires_format("handler", &class["handler"], names::label);
    validation::resources(
        &json!({"limits": class["overhead"]["podFixed"]}),
        "overhead",
        &mut found,
    );
    let scheduling = &class["scheduling"];
    metadata::validate_labels(
        &scheduling["nodeSelector"],
        "scheduling.nodeSelector",
        &mut found,
    );
    let mut seen = BTreeSet::new();
    for (at, toleration) in indexed(&scheduling["tolerations"], "scheduling.tolerations") {
        validation::toleration(toleration, &at, &mut found);
        if !seen.insert(["key", "operator", "value", "effect"].map(|key| text(&toleration[key]))) {
            found.duplicate(at, toleration.clone());
        }
    }
    found.0
}

fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    found.declared_immutable("handler", &old["handler"], &new["handler"]);
    found.0
}

fn warnings(_: Option<&Value>, class: &Value) -> Vec<String> {
    let deprecations = entries(&class["scheduling"]["nodeSelector"])
        .filter_map(|(key, _)| node_labels::deprecation(key));
    deprecations
        .map(|message| format!("scheduling.nodeSelector: {message}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::sample::Sample;

    #[test]
    fn classes_are_validated_and_printed() {
        let class = Sample::new(
            &KIND,
            "{handler: runsc, scheduling: {nodeSelector: {beta.kubernetes.io/os: linux}}}",
        );
        assert_eq!(class.row(), "a|runsc|5s");
        assert_eq!(
            class.warnings(),
            ["scheduling.nodeSelector: deprecated since v1.14; use \"kubernetes.io/os\" instead"]
        );
        class.check_creates(&[
            ("{handler: null}", &["handler: Required"]),
            ("{handler: A}", &["handler: RFC 1123"]),
            (
                "{overhead: {podFixed: {cpu: '-1'}}}",
                &["overhead.limits[cpu]: greater than or equal to 0"],
            ),
            (
                "{scheduling: {tolerations: [{key: a}, {key: a}]}}",
                &["scheduling.tolerations[1]: Duplicate"],
            ),
            (
                "{scheduling: {tolerations: [{}]}}",
                &["scheduling.tolerations[0].operator: must be Exists"],
            ),
        ]);
        class.check_updates(&[
            ("{overhead: {podFixed: {cpu: 1m}}}", &[]),
            ("{handler: runc}", &["handler: null: field is immutable"]),
        ]);
    }
}
