//! MutatingAdmissionPolicyBinding and ValidatingAdmissionPolicyBinding: they apply a policy to some requests, with parameters.

use super::matching::{self, HOOKS, ROW, supported};
use crate::kind::{Column, Hooks, KindRow};
use crate::resources::checks::Findings;
use crate::resources::selector::label_selector;
use crate::table::{self, AGE, NAME, age, column, name};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use types::error::FieldError;
use types::json::{items, text};
use types::names;

pub static MUTATING: KindRow = KindRow {
    kind: "MutatingAdmissionPolicyBinding",
    plural: "mutatingadmissionpolicybindings",
    singular: "mutatingadmissionpolicybinding",
    schema: "io.k8s.api.admissionregistration.v1.MutatingAdmissionPolicyBinding",
    columns: COLUMNS,
    hooks: Hooks {
        default,
        validate: validate_mutating,
        cells,
        ..HOOKS
    },
    ..ROW
};

pub static VALIDATING: KindRow = KindRow {
    kind: "ValidatingAdmissionPolicyBinding",
    plural: "validatingadmissionpolicybindings",
    singular: "validatingadmissionpolicybinding",
    schema: "io.k8s.api.admissionregistration.v1.ValidatingAdmissionPolicyBinding",
    columns: COLUMNS,
    hooks: Hooks {
        default,
        validate: validate_validating,
        cells,
        ..HOOKS
    },
    ..ROW
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "PolicyName",
        "string",
        0,
        "PolicyName indicates the policy definition which the policy binding binded to",
    ),
    column(
        "ParamRef",
        "string",
        0,
        "ParamRef indicates the param resource which sets the configuration param",
    ),
    AGE,
];

fn cells(object: &Value, now_ms: i64) -> Vec<Value> {
    let reference = &object["spec"]["paramRef"];
    let params = match (text(&reference["namespace"]), text(&reference["name"])) {
        (_, "") if reference["selector"].is_null() => json!("<unset>"),
        (_, "") => table::selector(&reference["selector"]),
        ("", name) => json!(format!("*/{name}")),
        (namespace, name) => json!(format!("{namespace}/{name}")),
    };
    let policy = json!(text(&object["spec"]["policyName"]));
    vec![name(object), policy, params, age(object, now_ms)]
}

fn default(object: &mut Value) {
    if let Some(Value::Object(matcher)) = object.pointer_mut("/spec/matchResources") {
        matching::default(matcher);
    }
}

fn validate_mutating(object: &Value) -> Vec<FieldError> {
    let mut found = validate_common(&object["spec"]);
    matching::mutating_operations(
        &object["spec"]["matchResources"],
        "spec.matchResources",
        &mut found,
    );
    found.0
}

fn validate_validating(object: &Value) -> Vec<FieldError> {
    let mut found = validate_common(&object["spec"]);
    let (path, actions) = (
        "spec.validationActions",
        items(&object["spec"]["validationActions"]),
    );
    let mut seen = BTreeSet::new();
    for (index, action) in actions.iter().enumerate() {
        supported(
            action,
            format!("{path}[{index}]"),
            &["Audit", "Deny", "Warn"],
            &mut found,
        );
        if !seen.insert(text(action)) {
            found.duplicate(format!("{path}[{index}]"), action.clone());
        }
    }
    if seen.contains("Deny") && seen.contains("Warn") {
        let detail = "must not contain both Deny and Warn (repeating the same validation failure information in the API response \
            and headers serves no purpose)";
        found.invalid(path, actions, detail);
    }
    if actions.is_empty() {
        found.required(path, "");
    }
    found.0
}

fn validate_common(spec: &Value) -> Findings {
    let mut found = Findings::new();
    match text(&spec["policyName"]) {
        "" => found.required("spec.policyName", ""),
        name => found.all("spec.policyName", name, names::subdomain(name)),
    }
    if !spec["paramRef"].is_null() {
        validate_param_ref(&spec["paramRef"], &mut found);
    }
    matching::match_resources(&spec["matchResources"], "spec.matchResources", &mut found);
    found
}

fn validate_param_ref(reference: &Value, found: &mut Findings) {
    let (name, selector) = (text(&reference["name"]), &reference["selector"]);
    found.all("spec.paramRef.name", name, names::path_segment(name, false));
    label_selector(selector, "spec.paramRef.selector", found);
    match (name.is_empty(), selector.is_null()) {
        (true, true) => {
            found.required("spec.paramRef", "one of name or selector must be specified")
        }
        (false, false) => {
            for path in ["spec.paramRef.name", "spec.paramRef.selector"] {
                found.forbidden(path, "name and selector are mutually exclusive");
            }
        }
        _ => {}
    }
    let action = &reference["parameterNotFoundAction"];
    found.one_of(
        "spec.paramRef.parameterNotFoundAction",
        action,
        &["Deny", "Allow"],
    );
}
