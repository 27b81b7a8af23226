//! ResourceClaim, a request for devices, and ResourceClaimTemplate, from which each pod gets a claim of its own.

mod restore;
mod spec;
mod status;
#[cfg(test)]
mod tests;

use super::ROW;
use crate::kind::{Column, Hooks, KindRow, Subresource};
use crate::resources::checks::Findings;
use crate::resources::metadata;
use crate::resources::strategy::{keep_status, validate_fixed_spec};
use crate::table::{AGE, NAME, age, column, name};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{entries, items};

pub static KIND: KindRow = KindRow {
    kind: "ResourceClaim",
    plural: "resourceclaims",
    singular: "resourceclaim",
    subresources: &[Subresource::Status],
    schema: "io.k8s.api.resource.v1.ResourceClaim",
    columns: COLUMNS,
    hooks: Hooks {
        default: |claim| spec::default(&mut claim["spec"]),
        prepare_create: |claim, _| claim["status"] = json!({}),
        prepare_update: |old, new, _| keep_status(old, new),
        prepare_status: status::prepare,
        validate,
        validate_update,
        validate_status: status::validate,
        restore: &restore::ClaimRestore,
        cells,
        ..Hooks::NONE
    },
    ..ROW
};

pub static TEMPLATE_KIND: KindRow = KindRow {
    kind: "ResourceClaimTemplate",
    plural: "resourceclaimtemplates",
    singular: "resourceclaimtemplate",
    schema: "io.k8s.api.resource.v1.ResourceClaimTemplate",
    hooks: Hooks {
        default: |template| spec::default(&mut template["spec"]["spec"]),
        validate: validate_template,
        validate_update: validate_fixed_spec,
        ..Hooks::NONE
    },
    ..ROW
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "State",
        "string",
        0,
        "A summary of the current state (allocated, pending, reserved, etc.).",
    ),
    AGE,
];

fn cells(claim: &Value, now_ms: i64) -> Vec<Value> {
    let is_deleted = !claim["metadata"]["deletionTimestamp"].is_null();
    let is_allocated = !claim["status"]["allocation"].is_null();
    let states = [
        ("deleted", is_deleted),
        ("pending", !is_deleted && !is_allocated),
        ("allocated", is_allocated),
        (
            "reserved",
            !items(&claim["status"]["reservedFor"]).is_empty(),
        ),
    ];
    let states: Vec<&str> = states
        .into_iter()
        .filter_map(|(state, holds)| holds.then_some(state))
        .collect();
    vec![name(claim), json!(states.join(",")), age(claim, now_ms)]
}

fn validate(claim: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    spec::validate(&claim["spec"], "spec", &mut found);
    found.0
}

fn validate_template(template: &Value) -> Vec<FieldError> {
    let (claim, mut found) = (&template["spec"], Findings::new());
    metadata::validate_annotations(
        &claim["metadata"]["annotations"],
        "spec.metadata.annotations",
        &mut found,
    );
    metadata::validate_labels(
        &claim["metadata"]["labels"],
        "spec.metadata.labels",
        &mut found,
    );
    for (key, value) in entries(&claim["metadata"]) {
        if !value.is_null() && key != "annotations" && key != "labels" {
            found.forbidden(format!("spec.metadata.{key}"), "cannot be set");
        }
    }
    spec::validate(&claim["spec"], "spec.spec", &mut found);
    found.0
}

fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    found.declared_immutable("spec", &old["spec"], &new["spec"]);
    found.0
}
