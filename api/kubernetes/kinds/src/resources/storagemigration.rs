//! The group `storagemigration.k8s.io`. A StorageVersionMigration asks to store all objects of a resource in its storage version (KEP-4192).

use super::checks::Findings;
use super::conditions;
use super::strategy::{keep_metadata_and_spec, keep_status, validate_fixed_spec};
use crate::kind::{Hooks, KindRow, Subresource};
use crate::table::{NAME, column, name};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::text;
use types::names;

pub(super) static ROWS: &[&KindRow] = &[&KIND];

pub static KIND: KindRow = KindRow {
    group: "storagemigration.k8s.io",
    kind: "StorageVersionMigration",
    plural: "storageversionmigrations",
    singular: "storageversionmigration",
    namespaced: false,
    subresources: &[Subresource::Status],
    schema: "io.k8s.api.storagemigration.v1.StorageVersionMigration",
    columns: &[
        NAME,
        column("Resource", "string", 0, "The resource to migrate."),
        column("Status", "string", 0, "How far the migration is."),
    ],
    unconditional_update: false,
    hooks: Hooks {
        prepare_create: |migration, _| migration["status"] = json!({}),
        prepare_update: |old, new, _| keep_status(old, new),
        prepare_status: |old, new, _| keep_metadata_and_spec(old, new),
        validate,
        validate_update: validate_fixed_spec,
        validate_status,
        cells,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

fn is(migration: &Value, state: &str) -> bool {
    types::conditions::find(&migration["status"], state).is_some_and(|it| it["status"] == "True")
}

fn cells(migration: &Value, _: i64) -> Vec<Value> {
    let resource = ["resource", "group"]
        .map(|it| text(&migration["spec"]["resource"][it]))
        .join(".");
    let state = ["Failed", "Succeeded", "Running"]
        .into_iter()
        .find(|it| is(migration, it));
    vec![
        name(migration),
        json!(resource.trim_end_matches('.')),
        json!(state.unwrap_or("Unknown")),
    ]
}

fn validate(migration: &Value) -> Vec<FieldError> {
    let (named, mut found) = (&migration["spec"]["resource"], Findings::new());
    found.requires_format(
        "spec.resource.resource",
        &named["resource"],
        names::rfc1035_label,
    );
    found.format_unless_empty("spec.resource.group", &named["group"], names::subdomain);
    found.0
}

fn validate_status(old: &Value, new: &Value) -> Vec<FieldError> {
    let (version, mut found) = (&new["status"]["resourceVersion"], Findings::new());
    conditions::validate(
        &new["status"]["conditions"],
        "status.conditions",
        &mut found,
    );
    if let Some(before) = old["status"].get("resourceVersion") {
        found.immutable("status.resourceVersion", before, version);
    } else if !text(version).bytes().all(|it| it.is_ascii_digit()) {
        found.invalid(
            "status.resourceVersion",
            version.clone(),
            "must be a number",
        );
    }
    let ends = ["Succeeded", "Failed"];
    if ends.iter().all(|it| is(new, it)) || ends.iter().any(|it| is(old, it) && !is(new, it)) {
        found.invalid_without_value(
            "status.conditions",
            "only one of Succeeded and Failed may be true, and it must stay true",
        );
    }
    found.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::sample::Sample;

    #[test]
    fn a_migration_keeps_its_resource_and_its_result() {
        let migration = Sample::new(
            &KIND,
            "{spec: {resource: {group: a.io, resource: widgets}}}",
        );
        migration.check_creates(&[(
            "{spec: {resource: {resource: null}}}",
            &["spec.resource.resource: Required"],
        )]);
        migration.check_updates(&[("{spec: {resource: {group: b.io}}}", &["spec: immutable"])]);
        let done = migration.with_status("{status: {resourceVersion: '7', conditions: [{type: Succeeded, status: 'True', reason: A, lastTransitionTime: '2026-01-02T03:00:00Z'}]}}");
        done.check_status_updates(&[(
            "{status: {resourceVersion: '8', conditions: null}}",
            &[
                "status.resourceVersion: immutable",
                "status.conditions: stay true",
            ],
        )]);
        assert_eq!(
            [migration.row(), done.row()],
            ["a|widgets.a.io|Unknown", "a|widgets.a.io|Succeeded"]
        );
    }
}
