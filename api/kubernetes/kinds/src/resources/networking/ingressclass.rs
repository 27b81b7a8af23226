//! IngressClass: the controller that serves the Ingresses which name it.

use super::GROUP;
use crate::kind::{Column, Hooks, KindRow};
use crate::resources::checks::Findings;
use crate::resources::formats::path_segment;
use crate::resources::strategy::count_generation;
use crate::table::{AGE, NAME, age, column};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{set_default, text};
use types::names;

/// The name in the store.
pub const RESOURCE: &str = "networking.k8s.io/ingressclasses";
const CONTROLLER_MAX: usize = 250;

pub static KIND: KindRow = KindRow {
    group: GROUP,
    kind: "IngressClass",
    plural: "ingressclasses",
    singular: "ingressclass",
    namespaced: false,
    schema: "io.k8s.api.networking.v1.IngressClass",
    columns: COLUMNS,
    generation: true,
    hooks: Hooks {
        default,
        prepare_update: |old, new, _| count_generation(old, new, old["spec"] != new["spec"]),
        validate,
        validate_update,
        cells,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "Controller",
        "string",
        0,
        "Controller that is responsible for handling this class",
    ),
    column(
        "Parameters",
        "string",
        0,
        "A reference to a resource with additional parameters",
    ),
    AGE,
];

/// Whether Ingresses that name no class get this one.
pub fn is_default(class: &Value) -> bool {
    class["metadata"]["annotations"]["ingressclass.kubernetes.io/is-default-class"] == "true"
}

fn cells(class: &Value, now_ms: i64) -> Vec<Value> {
    let mark = if is_default(class) { " (default)" } else { "" };
    let parameters = &class["spec"]["parameters"];
    let (kind, name) = (text(&parameters["kind"]), text(&parameters["name"]));
    let parameters = match parameters["apiGroup"].as_str() {
        _ if parameters.is_null() => "<none>".to_owned(),
        Some(group) => format!("{kind}.{group}/{name}"),
        None => format!("{kind}/{name}"),
    };
    vec![
        json!(format!("{}{mark}", text(&class["metadata"]["name"]))),
        json!(text(&class["spec"]["controller"])),
        json!(parameters),
        age(class, now_ms),
    ]
}

fn default(class: &mut Value) {
    if let Some(Value::Object(parameters)) = class.pointer_mut("/spec/parameters") {
        set_default(parameters, "scope", "Cluster");
    }
}

fn validate(class: &Value) -> Vec<FieldError> {
    let (spec, mut found) = (&class["spec"], Findings::new());
    found.at_most_bytes("spec.controller", &spec["controller"], CONTROLLER_MAX);
    found.requires_format(
        "spec.controller",
        &spec["controller"],
        names::domain_prefixed_path,
    );
    let parameters = &spec["parameters"];
    if !parameters.is_null() {
        validate_reference(parameters, "spec.parameters", &mut found);
        let (namespace, at) = (&parameters["namespace"], "spec.parameters.namespace");
        match (text(&parameters["scope"]), namespace.is_null()) {
            ("Cluster", true) => {}
            ("Cluster", false) => found.forbidden(at, "`parameters.scope` is set to 'Cluster'"),
            ("Namespace", true) => found.required(at, "`parameters.scope` is set to 'Namespace'"),
            ("Namespace", false) => found.has_format(at, namespace, names::label),
            (other, _) => {
                found.not_supported("spec.parameters.scope", other, &["Cluster", "Namespace"])
            }
        }
    }
    found.0
}

/// A reference by API group, kind and name.
pub(super) fn validate_reference(reference: &Value, path: &str, found: &mut Findings) {
    found.format_if_set(
        format!("{path}.apiGroup"),
        &reference["apiGroup"],
        names::subdomain,
    );
    for key in ["kind", "name"] {
        found.requires_format(format!("{path}.{key}"), &reference[key], path_segment);
    }
}

fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    found.immutable(
        "spec.controller",
        &old["spec"]["controller"],
        &new["spec"]["controller"],
    );
    found.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::sample::Sample;

    #[test]
    fn classes_are_defaulted_validated_and_printed() {
        let class = Sample::new(
            &KIND,
            "{spec: {controller: a.io/c, parameters: {apiGroup: a.io, kind: Config, name: main}}}",
        );
        assert_eq!(class.row(), "a|a.io/c|Config.a.io/main|5s");
        assert_eq!(class.stored["spec"]["parameters"]["scope"], "Cluster");
        class.check_creates(&[
            (
                "{spec: {controller: c}}",
                &["spec.controller: domain-prefixed path"],
            ),
            (
                "{spec: {parameters: {kind: '', scope: Namespace}}}",
                &[
                    "spec.parameters.kind: Required",
                    "spec.parameters.namespace: Required",
                ],
            ),
            (
                "{spec: {parameters: {namespace: a}}}",
                &["spec.parameters.namespace: Forbidden"],
            ),
        ]);
        class.check_updates(&[(
            "{spec: {controller: a.io/d}}",
            &["spec.controller: immutable"],
        )]);
        assert_eq!(
            class.updated("{spec: {parameters: null}}").stored["metadata"]["generation"],
            2
        );
    }
}
