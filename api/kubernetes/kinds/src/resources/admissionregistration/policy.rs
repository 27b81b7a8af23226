//! MutatingAdmissionPolicy and ValidatingAdmissionPolicy. Validation compiles their CEL expressions.

use super::matching::{
    self, FAILURE_POLICIES, HOOKS, REINVOCATION_POLICIES, ROW, expression, supported,
};
use crate::kind::{Hooks, KindRow, Subresource};
use crate::resources::checks::Findings;
use crate::resources::conditions;
use crate::resources::status::keep_all_but_status_and_managers;
use crate::resources::strategy::keep_status;
use crate::table::{AGE, NAME, age, column, name};
use cel::admission::{Compiler, Role, is_identifier};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use types::error::FieldError;
use types::json::{items, object_at, set_default, text};
use types::names;

const MAX_AUDIT_ANNOTATIONS: usize = 20;
const MAX_AUDIT_EXPRESSION_BYTES: usize = 5 << 10;
const PARAM_KIND: &str =
    "ParamKind specifies the kind of resources used to parameterize this policy";
const NOT_SPECIFIED: &str = "expression is not specified";

pub static MUTATING: KindRow = KindRow {
    kind: "MutatingAdmissionPolicy",
    plural: "mutatingadmissionpolicies",
    singular: "mutatingadmissionpolicy",
    schema: "io.k8s.api.admissionregistration.v1.MutatingAdmissionPolicy",
    columns: &[
        NAME,
        column(
            "Mutations",
            "integer",
            0,
            "Mutation indicates the number of mutations rules defined in this configuration",
        ),
        column("ParamKind", "string", 0, PARAM_KIND),
        AGE,
    ],
    hooks: Hooks {
        default,
        validate: validate_mutating,
        cells: |object, now_ms| cells(object, "mutations", now_ms),
        ..HOOKS
    },
    ..ROW
};

pub static VALIDATING: KindRow = KindRow {
    kind: "ValidatingAdmissionPolicy",
    plural: "validatingadmissionpolicies",
    singular: "validatingadmissionpolicy",
    schema: "io.k8s.api.admissionregistration.v1.ValidatingAdmissionPolicy",
    subresources: &[Subresource::Status],
    columns: &[
        NAME,
        column(
            "Validations",
            "integer",
            0,
            "Validations indicates the number of validation rules defined in this configuration",
        ),
        column("ParamKind", "string", 0, PARAM_KIND),
        AGE,
    ],
    hooks: Hooks {
        default,
        prepare_create: |object, _| object["status"] = json!({}),
        prepare_update: |old, new, context| {
            keep_status(old, new);
            matching::prepare_update(old, new, context);
        },
        prepare_status: |old, new, _| keep_all_but_status_and_managers(old, new),
        validate: validate_validating,
        validate_status,
        cells: |object, now_ms| cells(object, "validations", now_ms),
        ..HOOKS
    },
    ..ROW
};

fn cells(object: &Value, counted: &str, now_ms: i64) -> Vec<Value> {
    let params = match &object["spec"]["paramKind"] {
        Value::Null => "<unset>".to_owned(),
        params => format!("{}/{}", text(&params["apiVersion"]), text(&params["kind"])),
    };
    let count = items(&object["spec"][counted]).len();
    vec![
        name(object),
        json!(count),
        json!(params),
        age(object, now_ms),
    ]
}

fn default(object: &mut Value) {
    if let Some(spec) = object_at(object, "spec") {
        set_default(spec, "failurePolicy", "Fail");
        if let Some(Value::Object(matcher)) = spec.get_mut("matchConstraints") {
            matching::default(matcher);
        }
    }
}

fn validate_validating(object: &Value) -> Vec<FieldError> {
    let (spec, mut found) = (&object["spec"], Findings::new());
    let compiler = validate_common(spec, false, &mut found);
    let validations = items(&spec["validations"]);
    if validations.is_empty() && items(&spec["auditAnnotations"]).is_empty() {
        for path in ["spec.validations", "spec.auditAnnotations"] {
            found.required(
                path,
                "validations or auditAnnotations must contain at least one item",
            );
        }
    }
    for (index, validation) in validations.iter().enumerate() {
        validate_validation(
            validation,
            &format!("spec.validations[{index}]"),
            &compiler,
            &mut found,
        );
    }
    validate_audit_annotations(object, &compiler, &mut found);
    found.0
}

fn validate_mutating(object: &Value) -> Vec<FieldError> {
    let (spec, mut found) = (&object["spec"], Findings::new());
    let compiler = validate_common(spec, true, &mut found);
    if items(&spec["mutations"]).is_empty() {
        found.required("spec.mutations", "mutations must contain at least one item");
    }
    for (index, mutation) in items(&spec["mutations"]).iter().enumerate() {
        validate_mutation(
            mutation,
            &format!("spec.mutations[{index}]"),
            &compiler,
            &mut found,
        );
    }
    found.one_of(
        "spec.reinvocationPolicy",
        &spec["reinvocationPolicy"],
        REINVOCATION_POLICIES,
    );
    found.0
}

/// Returns a compiler that knows the policy's variables.
fn validate_common(spec: &Value, is_mutating: bool, found: &mut Findings) -> Compiler {
    supported(
        &spec["failurePolicy"],
        "spec.failurePolicy".to_owned(),
        FAILURE_POLICIES,
        found,
    );
    let has_params = !spec["paramKind"].is_null();
    if has_params {
        validate_param_kind(&spec["paramKind"], found);
    }
    let (path, constraints) = ("spec.matchConstraints", &spec["matchConstraints"]);
    matching::match_resources(constraints, path, found);
    if constraints.is_null() {
        found.required(path, "");
    } else if items(&constraints["resourceRules"]).is_empty() {
        found.required(format!("{path}.resourceRules"), "");
    } else if is_mutating {
        matching::mutating_operations(constraints, path, found);
    }
    matching::match_conditions(
        &spec["matchConditions"],
        "spec.matchConditions",
        has_params,
        found,
    );
    let variables = items(&spec["variables"]);
    let mut compiler = Compiler::new(has_params, is_mutating || !variables.is_empty());
    for (index, variable) in variables.iter().enumerate() {
        let at = |field: &str| format!("spec.variables[{index}].{field}");
        let (name, source) = (text(&variable["name"]), text(&variable["expression"]));
        if name.trim().is_empty() {
            found.required(at("name"), "name is not specified");
        } else if !is_identifier(name) {
            found.invalid(at("name"), name, "must be a valid CEL identifier");
        }
        if source.trim().is_empty() {
            found.required(at("expression"), NOT_SPECIFIED);
        } else if let Err(detail) = compiler.add_variable(name, source) {
            found.invalid(at("expression"), source, detail);
        }
    }
    compiler
}

fn validate_param_kind(params: &Value, found: &mut Findings) {
    let (path, api_version) = ("spec.paramKind.apiVersion", text(&params["apiVersion"]));
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    if api_version.is_empty() {
        found.required(path, "");
    } else if version.contains('/') {
        found.invalid(
            path,
            api_version,
            format!("unexpected GroupVersion string: {api_version}"),
        );
    } else {
        for (part, messages) in [
            (group, names::subdomain(group)),
            (version, names::rfc1035_label(version)),
        ] {
            if !part.is_empty() && !messages.is_empty() {
                found.invalid(path, part, messages.join(","));
            }
        }
        if version.is_empty() {
            found.invalid(path, api_version, "version must be specified");
        }
    }
    let kind = text(&params["kind"]);
    let messages = names::rfc1035_label(&kind.to_lowercase()).join(",");
    if kind.is_empty() {
        found.required("spec.paramKind.kind", "");
    } else if !messages.is_empty() {
        found.invalid(
            "spec.paramKind.kind",
            kind,
            format!("may have mixed case, but should otherwise match: {messages}"),
        );
    }
}

fn validate_validation(validation: &Value, path: &str, compiler: &Compiler, found: &mut Findings) {
    let at = |field: &str| format!("{path}.{field}");
    let source = text(&validation["expression"]);
    expression(
        compiler,
        source,
        Role::Condition,
        at("expression"),
        NOT_SPECIFIED,
        found,
    );
    for field in ["messageExpression", "message"] {
        match (field, text(&validation[field])) {
            (_, "") => {}
            (_, blank) if blank.trim().is_empty() => {
                found.invalid(at(field), blank, "must be non-empty if specified")
            }
            ("messageExpression", source) => {
                expression(compiler, source, Role::Message, at(field), "", found)
            }
            (_, message) if message.trim().contains(['\n', '\r']) => {
                found.invalid(at(field), message, "must not contain line breaks");
            }
            _ => {}
        }
    }
    supported(
        &validation["reason"],
        at("reason"),
        &["Forbidden", "Invalid", "RequestEntityTooLarge"],
        found,
    );
}

fn validate_audit_annotations(object: &Value, compiler: &Compiler, found: &mut Findings) {
    let (path, annotations) = (
        "spec.auditAnnotations",
        items(&object["spec"]["auditAnnotations"]),
    );
    if annotations.len() > MAX_AUDIT_ANNOTATIONS {
        let detail = format!("must not have more than {MAX_AUDIT_ANNOTATIONS} auditAnnotations");
        return found.invalid(path, annotations, detail);
    }
    let mut seen = BTreeSet::new();
    for (index, annotation) in annotations.iter().enumerate() {
        let at = |field: &str| format!("{path}[{index}].{field}");
        let (key, source) = (
            text(&annotation["key"]),
            text(&annotation["valueExpression"]).trim(),
        );
        match text(&object["metadata"]["name"]) {
            "" => found.invalid(at("key"), key, "requires metadata.name be non-empty"),
            policy => {
                let qualified = format!("{policy}/{key}");
                found.all(&at("key"), &qualified, names::qualified_name(&qualified));
            }
        }
        if source.len() > MAX_AUDIT_EXPRESSION_BYTES {
            let detail = format!("must not exceed {MAX_AUDIT_EXPRESSION_BYTES} bytes in length");
            found.required(at("valueExpression"), detail);
        } else {
            let missing = "valueExpression is not specified";
            expression(
                compiler,
                source,
                Role::AuditAnnotation,
                at("valueExpression"),
                missing,
                found,
            );
        }
        if !seen.insert(key) {
            found.duplicate(at("key"), key);
        }
    }
}

fn validate_mutation(mutation: &Value, path: &str, compiler: &Compiler, found: &mut Findings) {
    let patch_type = &mutation["patchType"];
    let (own, other, role) = match text(patch_type) {
        "ApplyConfiguration" => ("applyConfiguration", "jsonPatch", Role::ApplyConfiguration),
        "JSONPatch" => ("jsonPatch", "applyConfiguration", Role::JsonPatch),
        _ => {
            return found.one_of(
                format!("{path}.patchType"),
                patch_type,
                &["ApplyConfiguration", "JSONPatch"],
            );
        }
    };
    let when = format!("specified when patchType is {}", text(patch_type));
    if mutation[own].is_null() {
        found.required(format!("{path}.{own}"), format!("must be {when}"));
    } else {
        let source = text(&mutation[own]["expression"]).trim();
        expression(
            compiler,
            source,
            role,
            format!("{path}.{own}.expression"),
            "",
            found,
        );
    }
    if !mutation[other].is_null() {
        found.invalid(
            format!("{path}.{other}"),
            format!("{{{other}}}"),
            format!("must not be {when}"),
        );
    }
}

fn validate_status(_: &Value, object: &Value) -> Vec<FieldError> {
    let (status, mut found) = (&object["status"], Findings::new());
    for (index, warning) in items(&status["typeChecking"]["expressionWarnings"])
        .iter()
        .enumerate()
    {
        for field in ["warning", "fieldRef"] {
            if text(&warning[field]).trim().is_empty() {
                found.required(
                    format!("status.typeChecking.expressionWarnings[{index}].{field}"),
                    "",
                );
            }
        }
    }
    conditions::validate(&status["conditions"], "status.conditions", &mut found);
    found.0
}
